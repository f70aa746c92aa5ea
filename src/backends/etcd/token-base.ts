/**
 * Stores the token base, the offset of all fencing tokens, in an etcd key.
 *
 * A fencing token is the base plus a revision. The base is a timestamp, so a new store issues
 * higher tokens than an older store did. After a restore, an operator raises it. That is how the
 * epoch changes on etcd.
 *
 * Each revision takes an entry in etcd's log, so the log index minus the revision normally never
 * shrinks. A restore shrinks this difference, because it keeps the revision and starts a new log. A
 * raise stores the difference in the key, after the base and a space, so that `needsRaise` can
 * detect a later restore.
 */
import { utf8, type Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import type { KeyValue, Request } from "../../contract/requests.ts";

export const TOKEN_BASE_KEY: Bytes = utf8("quorate/token-base");

/** How long a client relies on the base that it has read. An operator may raise it at any time. */
const FRESH_MS = 5_000;

/** The token base as one connection knows it. */
export class TokenBase {
  /** 0 until it has been read. */
  value = 0;
  /** Counts the changes of `value`. */
  epoch = 0;
  /** True from a broken connection until the next read. etcd may have been restored meanwhile. */
  isInDoubt = false;
  /** The read in flight. */
  loading: Promise<void> | undefined;
  readonly #etcd: Pick<Keyspace, "call">;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  /** The monotonic time at which the last read began. */
  #askedAt = Infinity;

  constructor(etcd: Pick<Keyspace, "call">, clock: Clock, onChange: () => void) {
    this.#etcd = etcd;
    this.#clock = clock;
    this.#onChange = onChange;
  }

  get isFresh(): boolean {
    return this.value !== 0 && this.#ageMs <= FRESH_MS;
  }

  /** Reads the base, and creates it if it is missing. Concurrent calls share one attempt. */
  load(): Promise<void> {
    if (this.loading !== undefined) return this.loading;
    this.#askedAt = this.#clock.monotonicMs();
    this.loading = readTokenBase(this.#etcd, this.#clock.wallMs())
      .then((base) => this.#adopt(base))
      .finally(() => (this.loading = undefined));
    return this.loading;
  }

  /** A busy client calls this with each request, so that no procedure has to wait for `load`. */
  refreshEarly(): void {
    if (this.value !== 0 && this.#ageMs > FRESH_MS / 2) this.load().catch(() => {});
  }

  doubt(): void {
    this.isInDoubt = this.value !== 0;
  }

  get #ageMs(): number {
    return this.#clock.monotonicMs() - this.#askedAt;
  }

  #adopt(base: number): void {
    const before = this.value;
    // A user who may no longer read the key keeps the base that it knows.
    this.value = base || before;
    this.isInDoubt = false;
    if (before === 0 || before === this.value) return;
    this.epoch++;
    this.#onChange();
  }
}

/**
 * Returns the token base, the offset that is added to a revision to form a fencing token. The first
 * client of an etcd cluster sets the base to `wallMs`, converted to microseconds. Returns 0 if the
 * user lacks permission to read or create the key that stores the base.
 *
 * Cost: 1 round trip, or 2 for the first client.
 */
export async function readTokenBase(
  keyspace: Pick<Keyspace, "call">,
  wallMs: number,
): Promise<number> {
  const range = { kind: "range", key: TOKEN_BASE_KEY } as const;
  try {
    const stored = (await keyspace.call(range)).kvs[0];
    if (stored !== undefined) return parseBase(stored);
    const base = Math.round(wallMs * 1_000);
    const made = await keyspace.call({
      kind: "txn",
      compare: [{ key: TOKEN_BASE_KEY, result: "equal", target: { kind: "create", value: 0 } }],
      success: [{ kind: "put", key: TOKEN_BASE_KEY, value: utf8(String(base)) }],
      failure: [range],
    });
    const [other] = made.responses;
    return other?.kind === "range" ? parseBase(other.kvs[0]) : base;
  } catch (error) {
    // CONFIG means that permission was denied. Other errors are rethrown, because an offset of 0
    // could produce fencing tokens that are too low.
    if (QuorateError.is(error, "CONFIG")) return 0;
    throw error;
  }
}

/** Reports whether `readTokenBase` may have sent `request`. */
export function isAboutTokenBase(request: Request): boolean {
  const [first] = request.kind === "txn" ? request.compare : [request];
  return first !== undefined && "key" in first && first.key === TOKEN_BASE_KEY;
}

/** Makes new tokens start from `wallMs`. Connected clients take that as lost writes. */
export async function raiseTokenBase(keyspace: Keyspace, wallMs: number): Promise<void> {
  const base = Math.max(Math.round(wallMs * 1_000), (await readTokenBase(keyspace, wallMs)) + 1);
  const value = utf8(`${base} ${await logLead(keyspace)}`);
  await keyspace.call({ kind: "put", key: TOKEN_BASE_KEY, value });
}

/** Reports whether etcd was restored since the base was last raised. It can miss an old restore. */
export async function needsRaise(keyspace: Keyspace): Promise<boolean> {
  const [stored] = (await keyspace.call({ kind: "range", key: TOKEN_BASE_KEY })).kvs;
  return (await logLead(keyspace)) < Number(stored?.value.split(" ")[1] ?? 0);
}

async function logLead(keyspace: Keyspace): Promise<number> {
  const { commitIndex, revision } = await keyspace.call({ kind: "status" });
  return commitIndex - revision;
}

export function parseBase(kv: KeyValue | undefined): number {
  const base = Number(kv?.value.split(" ")[0]);
  return Number.isSafeInteger(base) ? base : 0;
}
