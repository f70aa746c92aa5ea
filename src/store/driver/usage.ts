/**
 * Warns before the store is full, and names the objects that take the most space.
 *
 * Invariants:
 * - I1 The first warning comes at 80 % of the quota. It is repeated every 10 minutes, until the use
 *   has fallen below 75 %.
 * - I2 Finding the largest objects reads every key, in time slices and with bounded memory.
 */
import { printable, type Bytes } from "../../base/bytes.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { silentMeter, type Gauge, type Gauges } from "../../base/ports/meter.ts";
import { DEADLINE_PREFIX } from "../../contract/deadline.ts";
import type { Base } from "../keyspace/base.ts";
import { usedBytes, type QuotaOptions } from "../keyspace/quota.ts";
import type { DriverOptions } from "./driver.ts";
import { runInSlices } from "./slices.ts";

const WARN_SHARE = 0.8;
const CALM_SHARE = 0.75;
const REPEAT_MS = 600_000;
const NAMED_MAX = 5;
/** When this many prefixes are counted, all but the largest tenth are forgotten. */
const COUNTED_MAX = 10_000;
const NAME_BYTES_MAX = 200;
/** Matches the namespaces and the first segment of a key, and then the second segment, if any. */
const OBJECT = /^((?:ns\/[^/]*\/)*[^/]*\/?)([^/]*\/)?/;

type Sizes = readonly (readonly [prefix: string, bytes: number])[];

export class Usage {
  readonly #clock: Clock;
  readonly #quota: QuotaOptions;
  readonly #warn: DriverOptions["onNearlyFull"];
  readonly #used: Gauge;
  readonly #isNearlyFull: Gauge;
  readonly #largest: Gauges;
  #warnedAt = -Infinity;

  constructor(options: DriverOptions, quota: QuotaOptions) {
    const { clock, meter = silentMeter } = options;
    this.#clock = clock;
    this.#quota = quota;
    this.#warn = options.onNearlyFull;
    this.#used = meter.gauge("quorate_used_bytes", "Bytes that count against the quota.");
    this.#isNearlyFull = meter.gauge("quorate_nearly_full", "1 from 80 % of the quota on.");
    this.#largest = meter.gauges(
      "quorate_largest_object_bytes",
      "Bytes of the largest objects, while the store is nearly full.",
      "prefix",
    );
  }

  /** Updates the metrics, and warns if it is time. Called periodically. */
  measure(base: Base): void {
    const used = usedBytes(base, this.#quota);
    const share = used / this.#quota.quotaBytes;
    this.#used.set(used);
    this.#isNearlyFull.set(share >= WARN_SHARE ? 1 : 0);
    if (share < CALM_SHARE) {
      this.#warnedAt = -Infinity;
      this.#largest.set([]);
    }
    const nowMs = this.#clock.monotonicMs();
    if (share < WARN_SHARE || nowMs - this.#warnedAt < REPEAT_MS) return;
    this.#warnedAt = nowMs;
    // A broken logger must not stop the store.
    this.#report(base, share).catch(() => {});
  }

  async #report(base: Base, share: number): Promise<void> {
    const largest = await runInSlices(this.#clock, largestObjects(base));
    // Anyone may read the metrics, so they do not show keys that need a permission.
    const isSecret = base.users.state.enabled;
    this.#largest.set(largest.map(([name, bytes], at) => [isSecret ? `#${at + 1}` : name, bytes]));
    const { quotaBytes, keepsHistory } = this.#quota;
    const history = keepsHistory === true ? [["history", base.versions.historyBytes] as const] : [];
    const names = [...history, ...largest].map(([name, bytes]) => `${name} (${bytes} bytes)`);
    this.#warn?.(
      `the store uses ${Math.floor(100 * share)} % of its quota of ${quotaBytes} bytes, and refuses new data at 85 %; the largest objects are ${names.join(", ")}`,
    );
  }
}

/**
 * Returns the key prefixes that hold the most data, such as `q/emails/`. Objects with less than 1 %
 * of the data are counted together under their first segment, such as `schedule/`.
 */
function* largestObjects(base: Base): Generator<undefined, Sizes> {
  const { revision, versions } = base;
  const smallBytes = (versions.bytes - versions.historyBytes) / 100;
  let sizes = new Map<string, number>();
  const add = (prefix: string, bytes: number): void => {
    sizes.set(prefix, (sizes.get(prefix) ?? 0) + bytes);
    if (sizes.size === COUNTED_MAX) sizes = new Map(largestOf(sizes, COUNTED_MAX / 10));
  };
  let open = { object: "", group: "", bytes: 0 };
  const close = (): void => add(open.bytes < smallBytes ? open.group : open.object, open.bytes);
  const release = base.pin(revision);
  try {
    yield* versions.walk("" as Bytes, undefined, revision, ({ key, bytes }) => {
      const [whole = "", group = ""] = OBJECT.exec(key.slice(0, NAME_BYTES_MAX)) ?? [];
      const object = group === DEADLINE_PREFIX ? group : whole;
      if (object !== open.object) {
        if (open.bytes > 0) close();
        open = { object, group, bytes: 0 };
      }
      open.bytes += bytes;
      return 1;
    });
  } finally {
    release();
  }
  if (open.bytes > 0) close();
  return largestOf(sizes, NAMED_MAX).map(([prefix, bytes]) => [printable(prefix as Bytes), bytes]);
}

function largestOf(sizes: ReadonlyMap<string, number>, count: number): Sizes {
  return [...sizes].sort(([, a], [, b]) => b - a).slice(0, count);
}
