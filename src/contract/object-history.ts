/**
 * Drops the *history* of objects: their stored counts and last ends. It goes first when a store or a
 * tenant's quota is nearly full, so that an object that nobody uses cannot keep work out.
 *
 * Invariants:
 * - I1 Only keys with the exact form of a history key are deleted.
 * - I2 The search reads about two pages of each object, however many items the object has.
 */
import { after, type Bytes } from "../base/bytes.ts";
import type { Clock } from "../base/ports/clock.ts";
import type { Keyspace } from "./keyspace.ts";
import { OPEN_END } from "./requests.ts";

/** The keys that queues, outboxes, sagas, topics and schedules use for their history. */
const HISTORY_KEY =
  /^(?:ns\/[^/]*\/)*(?:(?:q|outbox|saga)\/[^/]*\/H(?:[ce][pw]|[mh]\d)|t\/[^/]*\/H:[^/]*\/[cmh]\d+|schedule\/[^/]*\/state\.[df]\d+)$/;
/** Matches the namespaces, and then either an object past its history, or a kind that has none. */
const WITHOUT_HISTORY =
  /^(?:ns\/[^/]*\/)*(?:(?:q|outbox|saga|t)\/[^/]*\/(?=[^\0-H])|(?!(?:ns|q|outbox|saga|t|schedule)\/)[^/]*\/)/;
/** Matches the namespaces and an object, in a key that sorts before the object's history. */
const BEFORE_HISTORY = /^(?:ns\/[^/]*\/)*(?:q|outbox|saga|t)\/[^/]*\/(?=[\0-G])/;
/** One transaction deletes the history keys of a page. */
const PAGE_KEYS = 128;
const REST_MS_MIN = 1_000;

export function isHistoryKey(key: string): boolean {
  return HISTORY_KEY.test(key);
}

/** Deletes the history of all objects in the namespace `prefix`. Cost: up to two round trips per page. */
export async function dropHistory(keyspace: Pick<Keyspace, "call">, prefix = ""): Promise<void> {
  const end = prefix === "" ? OPEN_END : afterAllIn(prefix);
  const page = { kind: "range", end, limit: PAGE_KEYS, keysOnly: true, skipCount: true } as const;
  for (let key = after(prefix as Bytes); end === OPEN_END || key < end;) {
    const { kvs, more } = await keyspace.call({ ...page, key });
    const success = kvs.flatMap((kv) =>
      isHistoryKey(kv.key) ? { kind: "deleteRange" as const, key: kv.key } : [],
    );
    if (success.length > 0) await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
    const last = kvs.at(-1)?.key;
    if (!more || last === undefined) return;
    const [skipped] = WITHOUT_HISTORY.exec(last) ?? [];
    const [object] = BEFORE_HISTORY.exec(last) ?? [];
    if (object !== undefined) key = `${object}H` as Bytes;
    else key = skipped === undefined ? after(last) : afterAllIn(skipped);
  }
}

/** Returns the first key after those that start with `folder`, which ends with a slash. */
function afterAllIn(folder: string): Bytes {
  return `${folder.slice(0, -1)}0` as Bytes;
}

/**
 * Drops all history of a store once for each shortage, because none is added meanwhile. It works for at
 * most a tenth of the time.
 */
export class HistoryDropper {
  readonly #keyspace: Pick<Keyspace, "call">;
  readonly #clock: Clock;
  #isDropped = false;
  #restsUntil = -Infinity;
  /** Undefined unless a drop is under way. It never rejects. */
  dropping: Promise<void> | undefined;

  constructor(keyspace: Pick<Keyspace, "call">, clock: Clock) {
    this.#keyspace = keyspace;
    this.#clock = clock;
  }

  /** The store calls this whenever it learns whether it lacks room. */
  onRoom(isScarce: boolean): void {
    if (!isScarce) return void (this.#isDropped = false);
    const beganAt = this.#clock.monotonicMs();
    if (this.#isDropped || this.dropping || beganAt < this.#restsUntil) return;
    this.#isDropped = true;
    this.dropping = dropHistory(this.#keyspace)
      .catch(() => (this.#isDropped = false))
      .then(() => {
        const now = this.#clock.monotonicMs();
        this.#restsUntil = now + Math.max(REST_MS_MIN, 9 * (now - beganAt));
        this.dropping = undefined;
      });
  }
}
