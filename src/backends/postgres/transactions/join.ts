/**
 * The statements that run inside a user's transaction. All parameters and results are text, and
 * each result begins with a word or a number. The user's SQL library therefore leaves them
 * unchanged, whatever type mappings and plugins it has.
 */
import { text, type Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { pageEnd } from "../../../base/page-end.ts";
import type * as joined from "../../../contract/sql.ts";
import { asciiJson, encodeArgs } from "../../../contract/json-data.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { REQUEST_BYTES_MAX } from "../../../contract/validate.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import { type Entropy, randomId } from "../../../base/ports/entropy.ts";
import { failureOf, notServing } from "../errors.ts";
import { LAYOUT, OTHER_LAYOUT } from "../layout.ts";
import type { Store } from "../install.ts";
import { NOT_SERVING } from "../move-sql.ts";
import { DIALECT } from "../rows.ts";
import { sqlStateOf } from "./libraries.ts";
import { type OpenTransaction, overtakenError } from "./open-transaction.ts";
import { ELSEWHERE, NAME_BYTES_MAX, OVERTAKEN } from "./sql.ts";
import { parseJsonAfterWord, PENDING, withPendingKey } from "./staged.ts";
import { untilStarved } from "./starved.ts";

/**
 * The minimum lock wait when claiming an idempotency key. With a shorter wait, PostgreSQL's brief
 * internal locks would be mistaken for a competing claim.
 */
const WAIT_MS_MIN = 20;
const WAIT_MS_MAX = 0x7fff_ffff;
/** The calls that one statement stages. */
const PAGE = { count: 1_000, size: 1 << 20 };
/**
 * These SQLSTATEs mean that the transaction is on the wrong database. That database has a different
 * Quorate store, or lacks Quorate's schema or function.
 */
const WRONG_DATABASE_STATES = [ELSEWHERE, "3F000", "42883"];

export interface JoinedBackend {
  readonly keyspace: Pick<Keyspace, "label" | "call" | "run">;
  readonly schema: string;
  readonly store: Pick<Store, "id" | "database">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly onStage: () => void;
}

/** Joins the user's transaction. */
export function join(
  backend: JoinedBackend,
  tx: OpenTransaction,
  options: joined.JoinOptions,
): joined.JoinedTransaction {
  const { object, prefix } = options;
  if (encodeURIComponent(text(prefix) + object).length > NAME_BYTES_MAX)
    throw tooLarge(`${object.slice(0, 60)}…`, "the name", NAME_BYTES_MAX);
  return new Transaction(backend, tx, options);
}

class Transaction implements joined.JoinedTransaction {
  readonly #backend: JoinedBackend;
  readonly #tx: OpenTransaction;
  readonly #prefix: Bytes;
  readonly #object: string;
  readonly #owner: string;

  constructor(backend: JoinedBackend, tx: OpenTransaction, of: joined.JoinOptions) {
    this.#backend = backend;
    this.#tx = tx;
    this.#prefix = of.prefix;
    this.#object = of.object;
    this.#owner = ownerText(of);
  }

  async stage(calls: readonly joined.DeferredCall[]): Promise<void> {
    const lines = calls.map((call) => this.#callText(call));
    for (let start = 0, end = 0; start < calls.length; start = end) {
      end = pageEnd(lines, start, PAGE, (line) => line.length);
      const [page, body] = [calls.slice(start, end), lines.slice(start, end).join("\n")];
      try {
        await this.#stage(page[0]?.procedure ?? "", body, null, page);
      } catch (error) {
        // After a timeout in the user's library, the transaction could commit some of the pages.
        if (page.length < calls.length && !QuorateError.is(error)) await this.abort();
        throw error;
      }
    }
  }

  async prepare<A, R>(
    procedure: Procedure<A, R>,
    args: (transactionId: string) => A,
    settle: (result: R, transactionId: string) => joined.Settlement | undefined,
    signal?: AbortSignal,
  ): Promise<R> {
    const { keyspace, entropy } = this.#backend;
    const key = PENDING + randomId(entropy);
    const transactionId = await this.#stage(procedure.name, "onCommit", key);
    const withKey = withPendingKey(procedure, { key, transactionId, prefix: this.#prefix }, settle);
    return (await keyspace.run(withKey, args(transactionId), { signal, priority: "finish" }))
      .result;
  }

  async outside<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const [{ keyspace, clock }, over] = [this.#backend, new AbortController()];
    void untilStarved(keyspace, clock, over.signal).then(() => over.abort());
    try {
      return await work(over.signal);
    } catch (error) {
      if (!over.signal.aborted || !QuorateError.is(error, "ABORTED")) throw error;
      // A request may still arrive. Its change is undone if the transaction cannot commit.
      await this.abort();
      const what = `must prepare outside the transaction, but gets no connection to ${keyspace.label}`;
      const remedy = "Roll back. Give Quorate a direct URL, or a pool of its own in the pooler.";
      throw fail("UNAVAILABLE", { object: this.#object, what, remedy, outcome: "definite" });
    } finally {
      over.abort();
    }
  }

  async read(keys: readonly Bytes[], mayBeStale = false): Promise<joined.Values> {
    const values = [keysText(this.#prefix, keys), `${mayBeStale}`];
    return parseValues(await this.#call("read_keys($1, $2, $3)", values), this.#backend.store);
  }

  async lock(
    keys: readonly Bytes[],
    waitMs: number,
    expected: Bytes | undefined,
  ): Promise<joined.Values | undefined> {
    const limit = waitMs > WAIT_MS_MAX ? null : `${Math.max(WAIT_MS_MIN, Math.ceil(waitMs))}`;
    const value = expected === undefined ? null : DIALECT.encode(expected);
    const values = [this.#owner, keysText(this.#prefix, keys), limit, value];
    const reply = await this.#call("lock_key($1, $2, $3, $4, $5)", values);
    return reply === LOCKED ? undefined : parseValues(reply, this.#backend.store);
  }

  async finish(key: Bytes, write?: joined.StagedWrite): Promise<void> {
    const escaped = (part: Bytes): string => DIALECT.encode((this.#prefix + part) as Bytes);
    const staged = write && [
      write.call.procedure,
      this.#callText(write.call),
      escaped(write.key),
      DIALECT.encode(write.value),
    ];
    this.#backend.onStage();
    const values = [this.#owner, escaped(key), ...(staged ?? [null, null, null, null])];
    await this.#call("finish_key($1, $2, $3, $4, $5, $6, $7)", values);
  }

  async remember(key: Bytes, keepMs: number): Promise<boolean> {
    const values = [this.#keyText(key), `${Math.ceil(keepMs)}`];
    return (await this.#call("remember($1, $2, $3)", values)) === "new";
  }

  async raise(key: Bytes, token: number, holder: string): Promise<joined.GuardState> {
    const values = [this.#keyText(key), `${token}`, asciiJson(holder)];
    const reply = await this.#call("raise_guard($1, $2, $3::text::bigint, $4)", values);
    return parseAdmitted(reply);
  }

  pin(): Promise<void> {
    return this.#tx.pin();
  }

  requireNoRollback(): void {
    this.#tx.requireNoRollback();
  }

  abort(): Promise<void> {
    return this.#tx.abort();
  }

  /**
   * Records each line of `call` in the table `staged`, to run after the user's transaction commits. Returns the
   * id of that transaction.
   */
  #stage(
    procedure: string,
    call: string,
    pending: string | null,
    page: readonly joined.DeferredCall[] = [],
  ): Promise<string> {
    this.#backend.onStage();
    const isUrgent = page.some((each) => each.isUrgent);
    const marks = page.map(({ scope }) => marksText(scope)).join("\n");
    const values = [this.#owner, procedure, call, pending, `${isUrgent}`, marks];
    return this.#call("stage($1, $2, $3, $4, $5, $6, $7)", values);
  }

  #callText({ procedure, args }: joined.DeferredCall): string {
    const call = asciiJson({ procedure, args, prefix: this.#prefix });
    // The escaped length is an upper bound, so most calls can skip computing the exact size.
    if (call.length > REQUEST_BYTES_MAX && encodeArgs(args, procedure).length > REQUEST_BYTES_MAX)
      throw tooLarge(this.#object, "the payload", REQUEST_BYTES_MAX);
    return call;
  }

  /** Calls a SQL function, passing the store's identity as `$1`. */
  async #call(call: string, values: readonly (string | null)[]): Promise<string> {
    const { store, keyspace, schema } = this.#backend;
    try {
      return await this.#tx.select(`${schema}.${call}`, [
        store.id + store.database + LAYOUT,
        ...values,
      ]);
    } catch (error) {
      if (sqlStateOf(error) === NOT_SERVING)
        throw new QuorateError(notServing(error, keyspace.label), error);
      if (sqlStateOf(error) === OTHER_LAYOUT)
        throw new QuorateError(failureOf(error, keyspace.label, "definite"), error);
      if (sqlStateOf(error) === OVERTAKEN) throw overtakenError(this.#object, error);
      if (!WRONG_DATABASE_STATES.includes(sqlStateOf(error) ?? "")) throw error;
      const what = `is stored in ${keyspace.label}, but tx belongs to a different database`;
      const remedy =
        "Roll back the transaction. Connect Quorate and your SQL library to the same database.";
      throw fail("TX_ELSEWHERE", { object: this.#object, what, remedy }, error);
    }
  }

  #keyText(key: Bytes): string {
    return keyText(this.#prefix + key);
  }
}

/** Returns the value of the column `object` for an object's staged calls. */
export function ownerText({ prefix, object }: joined.JoinOptions): string {
  return encodeURIComponent(text(prefix) + object).slice(0, NAME_BYTES_MAX);
}

export function keysText(prefix: Bytes, keys: readonly Bytes[]): string {
  return JSON.stringify(keys.map((key) => DIALECT.encode((prefix + key) as Bytes)));
}

export function marksText(scope: joined.Scope | undefined): string | undefined {
  return scope?.lane && keysText("" as Bytes, scope.marks as Bytes[]);
}

/** The reply of `lock_key` and `peek` if they have no values. */
export const LOCKED = "locked";

export function parseValues(reply: string, store: JoinedBackend["store"]): joined.Values {
  const shown = parseJsonAfterWord(reply) as readonly (string | null)[];
  const values = shown.map((each) => (each === null ? undefined : DIALECT.decode(each)));
  return { values, now: Number.parseInt(reply, 10), storeId: store.id };
}

export function keyText(key: string): string {
  return asciiJson(key).slice(1, -1);
}

export function parseAdmitted(reply: string): joined.GuardState {
  return { token: Number.parseInt(reply, 10), holder: parseJsonAfterWord(reply) as string };
}

export function tooLarge(object: string, part: string, bytesMax: number): QuorateError {
  const what = `${part} is longer than ${bytesMax} bytes`;
  return fail("TOO_LARGE", {
    object,
    what,
    remedy: "Make it shorter. Any open transaction is still usable.",
  });
}
