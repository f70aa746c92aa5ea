/**
 * Saves a client from uploading a refused round again. While a slow upload lasts, other clients
 * change what the round has read, and the commit lock expires. So the backend keeps the request of a
 * refused round, and the next attempt sends only a patch, which is quick enough for the lock.
 *
 * Invariants:
 * - I1 A patch gives exactly the request that it replaces. It names its base by a number that this
 *   client uses only once, so a late request cannot change its meaning.
 * - I2 The backend may lose a kept request at any time. It then runs nothing, and gets the whole one.
 * - I3 A client has one kept request. For `RETRY_MS`, a much smaller one does not replace it.
 *
 * Source: Tridgell and Mackerras, The rsync algorithm (1996).
 */
import type { Clock } from "../../base/ports/clock.ts";

/** Each piece is new text, or a part of the base. */
export type Patch = (string | readonly [offset: number, length: number])[];

/** A smaller request is quick even on the slowest link. */
const KEPT_BYTES_MIN = 4 << 10;
/** Twice such an upload still fits into the time of the commit lock. */
const SLOW_MS = 200;
const RETRY_MS = 5_000;
const BLOCK = 32;
const BASE_TIMES_MAX = 16;
/** A patch is given up once its new text exceeds this share of the request. */
const NEW_SHARE = 1 / 2;

interface Transport<R> {
  send(json: string): Promise<R>;
  hasCommitted(reply: R): boolean;
  /** Reports whether the error says that the backend lacks the base. */
  lacksBase(error: unknown): boolean;
}

export class KeptRound {
  readonly #clock: Clock;
  readonly #caller: string;
  #count = 0;
  #kept: { readonly number: number; readonly text: string; readonly at: number } | undefined;
  /** The largest quick upload since the last slow one. Rounds of up to twice its size are not kept. */
  #quickBytes = 0;

  constructor(clock: Clock, caller: string) {
    [this.#clock, this.#caller] = [clock, caller];
  }

  /** True if the next large round will probably be a patch. */
  get exists(): boolean {
    return this.#kept !== undefined && this.#clock.monotonicMs() < this.#kept.at + RETRY_MS;
  }

  /** Sends the round `json`, which is a JSON object with one byte for each character. */
  send<R>(json: string, transport: Transport<R>): Promise<R> {
    return json.length < KEPT_BYTES_MIN ? transport.send(json) : this.#sendLarge(json, transport);
  }

  async #sendLarge<R>(json: string, transport: Transport<R>): Promise<R> {
    const [kept, sentAt] = [this.#kept, this.#clock.monotonicMs()];
    const number = ++this.#count;
    const text = `{"keeps":${number},${json.slice(1)}`;
    // The search takes time in proportion to the base.
    const isAlike = kept !== undefined && kept.text.length < BASE_TIMES_MAX * text.length;
    const patch = isAlike ? patchFor(kept.text, text) : undefined;
    if (!this.exists) this.#kept = undefined;
    const sendWhole = (whole: string): Promise<R> =>
      transport.send(whole).finally(() => {
        const isQuick = this.#clock.monotonicMs() - sentAt < SLOW_MS;
        this.#quickBytes = isQuick ? Math.max(this.#quickBytes, whole.length) : 0;
      });
    const isAwaited = this.exists && 2 * text.length < (kept?.text.length ?? 0);
    if (patch === undefined && (isAwaited || text.length < 2 * this.#quickBytes))
      return await sendWhole(json);
    this.#kept = undefined;
    const reply = await (patch === undefined
      ? sendWhole(text)
      : transport
          .send(JSON.stringify({ caller: this.#caller, base: kept?.number, patch }))
          .catch((error: unknown) =>
            transport.lacksBase(error) ? sendWhole(text) : Promise.reject(error),
          ));
    if (!transport.hasCommitted(reply))
      this.#kept = { number, text, at: this.#clock.monotonicMs() };
    return reply;
  }
}

/** Returns a patch that turns `base` into `text`, unless they have too little in common. */
export function patchFor(base: string, text: string): Patch | undefined {
  const offsets = new Map<string, number>();
  // Of equal blocks, the first one begins the longest match.
  for (let at = base.length - BLOCK - (base.length % BLOCK); at >= 0; at -= BLOCK)
    offsets.set(base.slice(at, at + BLOCK), at);
  const patch: Patch = [];
  let [done, room] = [0, NEW_SHARE * text.length];
  for (let at = 0; at < text.length; at++) {
    let from = offsets.get(text.slice(at, at + BLOCK));
    if (from === undefined && --room < 0) return undefined;
    if (from === undefined) continue;
    let end = at + BLOCK;
    while (end < text.length && text[end] === base[from + end - at]) end++;
    while (at > done && text[at - 1] === base[from - 1]) [at, from] = [at - 1, from - 1];
    patch.push(text.slice(done, at), [from, end - at]);
    [done, at] = [end, end - 1];
  }
  return [...patch, text.slice(done)];
}
