/**
 * Keeps the value of a config current in this process.
 *
 * Invariants:
 * - I1 `value` and `revision` change together, and only to a value that the schema accepts.
 * - I2 After the first read, no error ends the following. It sets `problem` and is logged once.
 * - I3 Following keeps the process alive only while a loop waits for a change.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { follow, keepingAlive } from "../../kit/object/follow.ts";
import { ConfigDocument, type ConfigValue } from "./document.ts";
import { currentKey, currentVersion, pastKey, pastVersion, VERSIONS_MAX } from "./procedures.ts";

/**
 * A config that stays current. Reading it does no I/O. It lags behind a write by one wake-up, also
 * behind a write of this process. During an outage it keeps the last value.
 *
 * A `for await` loop gets the current value and then each change, until following stops. It never
 * throws. It misses changes only during an outage, or if it falls 50 changes behind.
 */
export interface LiveConfig<T>
  extends ConfigValue<T>, AsyncIterable<ConfigValue<T>>, AsyncDisposable {
  /**
   * Set while `value` is out of date for a reason other than an outage. For example, the schema
   * refuses the stored value, or the permission to read it was revoked.
   */
  readonly problem: string | undefined;
  /** Stops following. `value` keeps its last value. Disposal does the same. */
  stop(): void;
}

/** Reads the config, and follows it until `options.signal` aborts or the connection closes. */
export async function followConfig<T>(
  document: ConfigDocument<T>,
  options?: CallOptions,
): Promise<LiveConfig<T>> {
  // An invalid default fails now, and not when somebody deletes the config.
  await document.parseDefault();
  const { kv, revision } = await document.read(currentKey(document.prefix), options);
  try {
    return new Follower(document, await document.parseCurrent(kv), revision, options?.signal);
  } catch (error) {
    const isRefused = kv !== undefined && QuorateError.is(error, "LAYOUT");
    const valid = isRefused ? await findLastValid(document, kv, options) : undefined;
    if (valid === undefined) throw error;
    return new Follower(document, valid, revision, options?.signal, error);
  }
}

/**
 * Returns the value that a follower would have kept, if it had been running. That is the default if no
 * version was ever valid, and undefined if that cannot be known any more.
 */
async function findLastValid<T>(
  document: ConfigDocument<T>,
  current: KeyValue,
  options: CallOptions | undefined,
): Promise<ConfigValue<T> | undefined> {
  const { past } = currentVersion.decode(current);
  for (const revision of past) {
    const { kv } = await document.read(pastKey(document.prefix, revision), options);
    const version = kv && pastVersion.read(kv);
    const parsed =
      version && (await document.parse({ ...version, revision }).catch(() => undefined));
    if (parsed !== undefined) return parsed;
  }
  return past.length < VERSIONS_MAX - 1 ? await document.parseCurrent(undefined) : undefined;
}

/** The changes that one loop has not taken yet. */
interface Reader<T> {
  readonly pending: ConfigValue<T>[];
  wake?: () => void;
}

class Follower<T> implements LiveConfig<T> {
  readonly #document: ConfigDocument<T>;
  readonly #stop = new AbortController();
  readonly #readers = new Set<Reader<T>>();
  readonly #signal: AbortSignal;
  value: T;
  revision: number;
  problem: string | undefined;

  constructor(
    { layer, definition }: ConfigDocument<T>,
    first: ConfigValue<T>,
    readAt: number,
    signal: AbortSignal | undefined,
    refusal?: unknown,
  ) {
    const commitment = { ...layer, clock: idle(layer.clock) };
    this.#document = new ConfigDocument({ commitment }, definition);
    this.value = first.value;
    this.revision = first.revision;
    const following = layer.anySignal([signal, layer.closing, this.#stop.signal]);
    this.#signal = following.signal;
    if (refusal !== undefined) this.#report(refusal);
    void this.#follow(readAt).finally(() => {
      following.stop();
      for (const reader of this.#readers) reader.wake?.();
    });
  }

  stop(): void {
    this.#stop.abort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stop();
  }

  [Symbol.asyncIterator](): AsyncIterator<ConfigValue<T>> {
    return keepingAlive(this.#document.layer, this.#changes());
  }

  async *#changes(): AsyncGenerator<ConfigValue<T>, void> {
    const reader: Reader<T> = { pending: [{ value: this.value, revision: this.revision }] };
    this.#readers.add(reader);
    try {
      while (!this.#signal.aborted) {
        const change = reader.pending.shift();
        if (change !== undefined) yield change;
        else await new Promise<void>((resolve) => (reader.wake = resolve));
      }
    } finally {
      this.#readers.delete(reader);
    }
  }

  async #follow(readAt: number): Promise<void> {
    const [document, signal] = [this.#document, this.#signal];
    const backoff = new Backoff(document.layer);
    for (let after: number | undefined = readAt; !signal.aborted; after = undefined)
      try {
        // `follow` waits out outages and compactions by itself.
        for await (const { kv } of follow(document, currentKey(document.prefix), { signal, after }))
          await this.#accept(kv).catch((error: unknown) => this.#report(error));
      } catch (error) {
        this.#report(error);
        await backoff.pause(signal);
      }
  }

  async #accept(kv: KeyValue | undefined): Promise<void> {
    const change = await this.#document.parseCurrent(kv);
    if (this.#signal.aborted) return;
    this.problem = undefined;
    if (change.revision === this.revision) return;
    this.value = change.value;
    this.revision = change.revision;
    for (const { pending, wake } of this.#readers) {
      if (pending.push(change) > VERSIONS_MAX) pending.shift();
      wake?.();
    }
  }

  #report(error: unknown): void {
    const problem = errorText(error);
    if (this.#signal.aborted || problem === this.problem) return;
    this.problem = problem;
    const { logger, standardError } = this.#document.layer;
    warn(this.#document, `keeps revision ${this.revision}`, problem, logger ?? standardError);
  }
}
