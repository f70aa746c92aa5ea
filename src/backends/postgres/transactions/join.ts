/**
 * The statements that run inside a user's transaction. All parameters and results are text, and
 * each result begins with a word or a number. The user's SQL library therefore leaves them
 * unchanged, whatever type mappings and plugins it has.
 */
import { text, type Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import type * as joined from "../../../contract/sql.ts";
import { asciiJson, encodeArgs } from "../../../contract/json-data.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { REQUEST_BYTES_MAX } from "../../../contract/validate.ts";
import { type Entropy, randomId } from "../../../base/ports/entropy.ts";
import { notServing } from "../errors.ts";
import type { Store } from "../install.ts";
import { NOT_SERVING } from "../move-sql.ts";
import { type Execute, executeOn, requireTransaction, sqlStateOf } from "./libraries.ts";
import type { Mover, SqlKeyspace } from "./mover.ts";
import { ELSEWHERE } from "./sql.ts";
import { parseJsonAfterWord, PENDING, withPendingKey } from "./staged.ts";

/**
 * The maximum length of the percent-encoded namespace and name. It leaves room for an id within
 * PostgreSQL's size limit for index keys.
 */
const NAME_BYTES_MAX = 1_500;
/**
 * The minimum lock wait when claiming an idempotency key. With a shorter wait, PostgreSQL's brief
 * internal locks would be mistaken for a competing claim.
 */
const WAIT_MS_MIN = 20;
const WAIT_MS_MAX = 0x7fff_ffff;
/**
 * These SQLSTATEs mean that the transaction is on the wrong database. That database has a different
 * Quorate store, or lacks Quorate's schema or function.
 */
const WRONG_DATABASE_STATES = [ELSEWHERE, "3F000", "42883"];

interface Backend {
  readonly keyspace: SqlKeyspace;
  readonly store: Store;
  readonly mover: Mover;
  readonly entropy: Entropy;
}

/** Joins the user's transaction. Throws INVALID unless `tx` is an open transaction. */
export async function join(
  backend: Backend,
  tx: unknown,
  options: joined.JoinOptions,
): Promise<joined.JoinedTransaction> {
  const { object, prefix } = options;
  await requireTransaction(object, tx);
  if (encodeURIComponent(text(prefix) + object).length > NAME_BYTES_MAX)
    throw tooLarge(`${object.slice(0, 60)}…`, "the name", NAME_BYTES_MAX);
  return new Transaction(backend, executeOn(object, tx), options);
}

class Transaction implements joined.JoinedTransaction {
  readonly #backend: Backend;
  readonly #execute: Execute;
  readonly #schema: string;
  readonly #prefix: Bytes;
  readonly #object: string;

  constructor(backend: Backend, execute: Execute, { prefix, object }: joined.JoinOptions) {
    this.#backend = backend;
    this.#execute = execute;
    this.#schema = backend.keyspace.schema;
    this.#prefix = prefix;
    this.#object = object;
  }

  async stage({ procedure, args }: joined.DeferredCall): Promise<void> {
    const call = asciiJson({ procedure, args, prefix: this.#prefix });
    // The escaped length is an upper bound, so most calls can skip computing the exact size.
    if (call.length > REQUEST_BYTES_MAX && encodeArgs(args, procedure).length > REQUEST_BYTES_MAX)
      throw tooLarge(this.#object, "the payload", REQUEST_BYTES_MAX);
    await this.#stage(procedure, call, null);
  }

  async prepare<A, R>(
    procedure: Procedure<A, R>,
    args: (transactionId: string) => A,
    settle: (result: R, transactionId: string) => joined.Settlement | undefined,
  ): Promise<R> {
    const { keyspace, entropy } = this.#backend;
    const key = PENDING + randomId(entropy);
    const transactionId = await this.#stage(procedure.name, "onCommit", key);
    const withKey = withPendingKey(procedure, { key, transactionId, prefix: this.#prefix }, settle);
    return (await keyspace.run(withKey, args(transactionId))).result;
  }

  async claim(
    key: Bytes,
    fingerprint: string,
    keepMs: number,
    waitMs: number,
  ): Promise<joined.OnceClaim> {
    const limit = waitMs > WAIT_MS_MAX ? null : `${Math.max(WAIT_MS_MIN, Math.ceil(waitMs))}`;
    const values = [this.#keyText(key), fingerprint, `${Math.ceil(keepMs)}`, limit];
    const reply = await this.#call(
      `claim_once($1, ${hashSql("$2")}, $3, $4::text::bigint, $5)`,
      values,
    );
    if (reply.startsWith("done ")) return { is: "done", ...(parseJsonAfterWord(reply) as object) };
    return { is: reply } as joined.OnceClaim;
  }

  async finish(key: Bytes, result: unknown): Promise<void> {
    const sql = `update ${this.#schema}.once set result = $2 where key = ${hashSql("$1")}`;
    await this.#execute(sql, [this.#keyText(key), this.#resultText(result)]);
  }

  async forget(key: Bytes): Promise<void> {
    await this.#execute(`delete from ${this.#schema}.once where key = ${hashSql("$1")}`, [
      this.#keyText(key),
    ]);
  }

  async raise(key: Bytes, token: number, holder: string): Promise<joined.GuardState> {
    const values = [this.#keyText(key), `${token}`, asciiJson(holder)];
    const reply = await this.#call("raise_guard($1, $2, $3::text::bigint, $4)", values);
    return parseAdmitted(reply);
  }

  async abort(): Promise<void> {
    const sql = "do $$ begin raise 'a call of Quorate has failed in this transaction'; end $$";
    await this.#execute(sql, []).catch(() => {});
  }

  /**
   * Records a call in the table `staged`, to run after the user's transaction commits. Returns the
   * id of that transaction.
   */
  #stage(procedure: string, call: string, pending: string | null): Promise<string> {
    this.#backend.mover.expectRows();
    return this.#call("stage($1, $2, $3, $4)", [procedure, call, pending]);
  }

  /** Calls a SQL function, passing the store's identity as `$1`. */
  async #call(call: string, values: readonly (string | null)[]): Promise<string> {
    const { store, keyspace } = this.#backend;
    try {
      const [row = {}] = await this.#execute(`select ${this.#schema}.${call}`, [
        store.id + store.database,
        ...values,
      ]);
      return Object.values(row)[0] as string;
    } catch (error) {
      if (sqlStateOf(error) === NOT_SERVING)
        throw new QuorateError(notServing(error, keyspace.label), error);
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

  #resultText(result: unknown): string {
    try {
      return asciiJson({ result });
    } catch (error) {
      const what = `the result cannot be serialized as JSON: ${String(error)}`;
      throw fail("INVALID", { object: this.#object, what, remedy: "Return JSON data." }, error);
    }
  }
}

export function keyText(key: string): string {
  return asciiJson(key).slice(1, -1);
}

export function parseAdmitted(reply: string): joined.GuardState {
  return { token: Number.parseInt(reply, 10), holder: parseJsonAfterWord(reply) as string };
}

function hashSql(parameter: string): string {
  return `sha256(convert_to(${parameter}, 'UTF8'))`;
}

export function tooLarge(object: string, part: string, bytesMax: number): QuorateError {
  const what = `${part} is longer than ${bytesMax} bytes`;
  return fail("TOO_LARGE", {
    object,
    what,
    remedy: "Make it shorter. Any open transaction is still usable.",
  });
}
