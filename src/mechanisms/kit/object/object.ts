/**
 * `PrimitiveObject` represents one named instance of a primitive, such as the latch "deploy". It
 * builds the object's keys, sends requests, and adds the object's name to errors.
 *
 * Every primitive builds on this class. Creating an instance does no I/O and acquires nothing.
 */
import { utf8, type Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { queryAfter } from "../../../base/url-query.ts";
import { formatValue, invalidValue, requireCallOptions } from "../../../contract/call-options.ts";
import { unmetRequirements, type Requirement } from "../../../contract/guarantee.ts";
import type {
  CallOptions,
  Priority,
  ProcedureResult,
  RunOptions,
  SendOptions,
} from "../../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../../contract/layer.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import type { KeyValue, Request, ResponseOf } from "../../../contract/requests.ts";
import { type Item, type JoinOptions, scopeOf, type SqlSupport } from "../../../contract/sql.ts";
import { type BatchProcedure, unwrapStep } from "../records/batch.ts";
import { NAME_LENGTH_MAX, nameText, prefixEnd, prefixOf, type Name } from "../values/name.ts";

/** The static properties of a primitive that its handles need. */
export interface Kind {
  /** The name used in messages and CLI commands, such as `latch`. */
  readonly name: string;
  /**
   * The first segment of the primitive's keys. Default: `name`. Primitives that write often use a
   * single letter.
   */
  readonly keyPrefix?: string | undefined;
  /** The word for one of the primitive's items in messages, such as `job`. Default: `item`. */
  readonly itemName?: string | undefined;
  /**
   * Set if an SQL transaction can stage calls for the primitive. Each request of an object then
   * waits for the object's committed calls, so that no method overtakes a commit.
   */
  readonly isStaged?: boolean | undefined;
  readonly requires: Requirement;
}

/** The result of a request that was refused. */
export interface Refused<R extends string> {
  readonly ok: false;
  readonly reason: R;
  /** A one-line explanation, suitable for a log. */
  readonly why: string;
}

/**
 * Creates a `PrimitiveObject` without any I/O. Throws INVALID for an invalid name, and GUARANTEE if
 * the backend lacks a required guarantee.
 */
export function objectOf(on: OnCommitment, kind: Kind, name: Name): PrimitiveObject {
  const object = new PrimitiveObject(on, kind, name);
  requireGuarantee(object.layer, kind.requires, object.object);
  return object;
}

/**
 * Creates an object that an existing handle uses. It does not check the guarantee again, so the
 * handle keeps working if the backend's guarantee has fallen since.
 */
export function relatedObject(layer: CommitmentLayer, kind: Kind, name: Name): PrimitiveObject {
  return new PrimitiveObject({ commitment: layer }, kind, name);
}

/** Throws INVALID unless `on` is a connection. It is often a promise of one. */
export function requireConnection(object: string, on: OnCommitment): void {
  if (on?.commitment !== undefined) return;
  const what = `was given ${formatValue(on)} as the connection`;
  throw fail("INVALID", { object, what, remedy: "Give the result of await connect()." });
}

function nameTooLong(kind: string, name: string): QuorateError {
  const what = `has a name of ${name.length} characters, and ${NAME_LENGTH_MAX} are allowed`;
  return fail("TOO_LARGE", { object: kind, what, remedy: "Use a shorter name, or a hash of it." });
}

export class PrimitiveObject {
  readonly name: string;
  /** The kind and name for use in messages, such as `latch deploy`. */
  readonly object: string;
  /** See `Kind.itemName`. */
  readonly itemName: string;
  readonly layer: CommitmentLayer;
  /** The prefix of the object's keys, without the namespace. */
  readonly prefix: Bytes;
  /** The priority of this object's calls, unless a call has its own. See `urgent` and `renewing`. */
  readonly priority: Priority | undefined;
  readonly #kind: Kind;
  readonly #givenName: Name;
  #unordered: PrimitiveObject | undefined;
  #urgent: PrimitiveObject | undefined;
  #renewing: PrimitiveObject | undefined;

  constructor(on: OnCommitment, given: Kind, name: Name, priority?: Priority) {
    const { name: kind, keyPrefix = kind, itemName = "item" } = given;
    requireConnection(kind, on);
    this.name = nameText(name, kind);
    if (this.name.length > NAME_LENGTH_MAX) throw nameTooLong(kind, this.name);
    this.object = `${kind} ${this.name}`;
    this.itemName = itemName;
    this.layer = on.commitment;
    this.prefix = prefixOf(keyPrefix, this.name);
    this.priority = priority;
    this.#kind = given;
    this.#givenName = name;
  }

  /** A copy of this object whose requests do not wait for staged calls. Workers' turns use it. */
  get unordered(): PrimitiveObject {
    if (!this.#waitsForStaged) return this;
    return (this.#unordered ??= this.#copy({ ...this.#kind, isStaged: false }, this.priority));
  }

  /** A copy for calls that finish or continue work in progress. They pass a backlog of new calls. */
  get urgent(): PrimitiveObject {
    return (this.#urgent ??= this.#copy(this.#kind, "finish"));
  }

  /** A copy for the renewals that the library sends by itself. They pass all other calls. */
  get renewing(): PrimitiveObject {
    return (this.#renewing ??= this.#copy({ ...this.#kind, isStaged: false }, "renew"));
  }

  #copy(kind: Kind, priority: Priority | undefined): PrimitiveObject {
    return new PrimitiveObject({ commitment: this.layer }, kind, this.#givenName, priority);
  }

  /** Names the object to `SqlSupport`. */
  get inSql(): JoinOptions {
    return { prefix: this.layer.prefix, object: this.object };
  }

  get #waitsForStaged(): boolean {
    return this.#kind.isStaged === true && this.layer.keyspace.sql !== undefined;
  }

  /** Returns the object's prefix followed by `part`. */
  key(part: string): Bytes {
    return (this.prefix + utf8(part)) as Bytes;
  }

  /** Runs a procedure. Cost: one round trip, and a flush if it writes. */
  async run<A, R>(procedure: Procedure<A, R>, args: A, options: CallOptions = {}): Promise<R> {
    requireCallOptions(this.object, options, {});
    const call = this.#waitsForStaged ? await waitForStaged(this, options, this.inSql) : options;
    return (await runProcedure(this, procedure, args, call)).result;
  }

  /**
   * Runs one operation of a batch procedure. Concurrent operations on this connection share one
   * request. If the operation changes only `items`, it may pass the staged calls of other tenants.
   */
  async step<S, R>(
    procedure: BatchProcedure<S, R>,
    step: S,
    options?: CallOptions,
    items?: readonly Item[],
  ): Promise<R> {
    requireCallOptions(this.object, options, {});
    let call = options;
    if (this.#waitsForStaged)
      call = await waitForStaged(this, options, { ...this.inSql, scope: items && scopeOf(items) });
    try {
      const sending = runOptions(this, call, procedure.fold);
      const { result } = await this.layer.keyspace.run(procedure, [step], sending);
      return unwrapStep(result[0]);
    } catch (error) {
      throw attachObjectName(this, error);
    }
  }

  /** Sends a request. Its keys must include the namespace. */
  call<R extends Request>(request: R, options: CallOptions): Promise<ResponseOf[R["kind"]]> {
    const { priority } = this;
    const send = (call: CallOptions): Promise<ResponseOf[R["kind"]]> =>
      withObjectName(this, this.layer.keyspace.call(request, { ...call, priority }));
    return this.#waitsForStaged
      ? waitForStaged(this, options, this.inSql).then(send)
      : send(options);
  }

  /** Reads a key. Returns its entry and the revision of the read. */
  async read(
    key: Bytes,
    options: CallOptions = {},
  ): Promise<{ readonly kv: KeyValue | undefined; readonly revision: number }> {
    const request = { kind: "range", key: this.withNamespace(key) } as const;
    const { kvs, revision } = await this.#call(request, options);
    return { kv: kvs[0], revision };
  }

  /** Counts the keys in [key, end). Cost: one round trip. */
  async count(key: Bytes, end: Bytes, options: CallOptions = {}): Promise<number> {
    const range = { key: this.withNamespace(key), end: this.withNamespace(end) };
    const request = { kind: "range", ...range, countOnly: true } as const;
    return (await this.#call(request, options)).count;
  }

  /** Counts the keys that start with each of `parts`, at one revision. Cost: one round trip. */
  async countEach<N extends string>(
    parts: Readonly<Record<N, string>>,
    options: CallOptions,
  ): Promise<Record<N, number>> {
    const success = Object.values<string>(parts).map((part) => {
      const key = this.withNamespace(this.key(part));
      return { kind: "range", key, end: prefixEnd(key), countOnly: true } as const;
    });
    const request = { kind: "txn", compare: [], success, failure: [] } as const;
    const { responses } = await this.call(request, options);
    const counts = responses.map((each) => (each.kind === "range" ? each.count : 0));
    const entries = Object.keys(parts).map((name, at) => [name, counts[at]]);
    return Object.fromEntries(entries) as Record<N, number>;
  }

  /** Deletes a key and reports whether it existed. Cost: one round trip and one flush. */
  async delete(key: Bytes, options: CallOptions = {}): Promise<boolean> {
    const request = { kind: "deleteRange", key: this.withNamespace(key) } as const;
    return (await this.#call(request, options)).deleted > 0;
  }

  /** Prepends the namespace to `key`, as requests and watches require. */
  withNamespace(key: Bytes): Bytes {
    return (this.layer.prefix + key) as Bytes;
  }

  /** Throws INVALID unless `given` is a positive integer. */
  requireCount(what: string, given: unknown): void {
    if (Number.isSafeInteger(given) && (given as number) >= 1) return;
    throw this.invalidValue(what, given, "Give a positive whole number.");
  }

  /** Returns an INVALID error that names this object. */
  invalid(what: string, remedy: string): QuorateError {
    return fail("INVALID", { object: this.object, what, remedy });
  }

  /** Returns the INVALID error for an option or argument, such as `keepMs is "1"`. */
  invalidValue(name: string, value: unknown, remedy: string): QuorateError {
    return invalidValue(this.object, name, value, remedy);
  }

  #call<R extends Request>(request: R, options: CallOptions): Promise<ResponseOf[R["kind"]]> {
    requireCallOptions(this.object, options, {});
    const { signal, timeoutMs } = options;
    return this.call(request, { signal, timeoutMs });
  }
}

/** Returns the SQL features of the backend, if it has any. A lazy connection may have to open first. */
export async function sqlOf(
  on: PrimitiveObject,
  call?: CallOptions,
): Promise<SqlSupport | undefined> {
  const sql = on.layer.keyspace.sql?.(call);
  return sql && (await withObjectName(on, sql));
}

/**
 * Waits for the calls that committed SQL transactions have staged for the objects `of`. Returns the
 * options of `call`, with the waiting time subtracted from a given timeout.
 */
export async function waitForStaged(
  on: PrimitiveObject,
  call: CallOptions = {},
  of: JoinOptions | readonly JoinOptions[],
): Promise<CallOptions> {
  const { keyspace, clock } = on.layer;
  if (keyspace.sql === undefined) return call;
  const endsAt = clock.monotonicMs() + (call.timeoutMs ?? 0);
  const sql = await sqlOf(on, call);
  if (sql !== undefined)
    await withObjectName(on, Promise.all([of].flat().map((each) => sql.awaitStaged(call, each))));
  if (call.timeoutMs === undefined) return call;
  return { ...call, timeoutMs: Math.max(1, Math.ceil(endsAt - clock.monotonicMs())) };
}

export function asUrgent({ signal, timeoutMs }: CallOptions = {}): RunOptions {
  return { signal, timeoutMs, priority: "finish" };
}

/** Leaves out the other options of a user's call, so that none of them can set the priority. */
function runOptions(
  on: Pick<PrimitiveObject, "layer"> & SendOptions,
  call?: CallOptions,
  fold?: RunOptions["fold"],
): RunOptions {
  const { priority } = on;
  return {
    signal: call?.signal,
    timeoutMs: call?.timeoutMs,
    priority,
    prefix: on.layer.prefix,
    fold,
  };
}

type Named = Pick<PrimitiveObject, "object">;

/** Runs a procedure and returns its result and revision. Errors name the object. */
export async function runProcedure<A, R>(
  on: Named & Pick<PrimitiveObject, "layer"> & Pick<SendOptions, "priority">,
  procedure: Procedure<A, R>,
  args: A,
  options: CallOptions = {},
): Promise<ProcedureResult<R>> {
  requireCallOptions(on.object, options, {});
  return await withObjectName(on, on.layer.keyspace.run(procedure, args, runOptions(on, options)));
}

/** Applies `attachObjectName` to the error if `promise` rejects. */
export function withObjectName<T>(on: Named, promise: Promise<T>): Promise<T> {
  return promise.catch((error: unknown) => Promise.reject(attachObjectName(on, error)));
}

/**
 * Returns a copy of a `QuorateError` that names `object`. CLOSED, SHUTDOWN and errors of other
 * types are returned unchanged.
 */
export function attachObjectName({ object }: Named, error: unknown): unknown {
  if (!QuorateError.is(error) || error.code === "CLOSED" || error.code === "SHUTDOWN") return error;
  return new QuorateError({ ...error.failure, object }, error.cause);
}

/**
 * Returns `layer`. Throws GUARANTEE if its backend does not meet `requires`. The `accept` option of
 * `connect` can relax the consistency requirement, but not the fencing requirement.
 */
export function requireGuarantee<L extends Pick<CommitmentLayer, "keyspace" | "accept">>(
  layer: L,
  requires: Requirement,
  object: string,
): L {
  const { guarantee, label } = layer.keyspace;
  const weak = unmetRequirements(guarantee, requires);
  const accepted = weak.join() === "consistency" && guarantee.consistency === layer.accept;
  if (weak.length === 0 || accepted) return layer;
  const needs = weak.map(
    (each) => `${label} provides ${guarantee[each]}, but ${requires[each] ?? ""} is required`,
  );
  const { reason, fix } = layer.keyspace.status().shortfall ?? {};
  const level = guarantee.consistency;
  const query = queryAfter(label, `accept=${level}`);
  const inUrl = /^(redis|http)/.test(label) ? `add ${query} to the URL or ` : "";
  const avoid = fix ?? "use file:, quorate:, postgres: or etcd:";
  throw fail("GUARANTEE", {
    object,
    what: needs.join("; ") + (reason === undefined ? "" : `: ${reason}`),
    remedy: `To avoid that, ${avoid}. To accept it, ${inUrl}connect with { accept: "${level}" } and guard the resource with the token.`,
  });
}

/** Makes `close()` wait for a call of the user that writes. */
export function finishBeforeClose<T>(
  on: Pick<PrimitiveObject, "layer" | "object">,
  writing: Promise<T>,
): Promise<T> {
  // Otherwise callers that keep making calls would keep the connection open.
  if (on.layer.closing.aborted) return writing;
  return writing.finally(on.layer.trackCallback(`a call of ${on.object}`));
}
