/**
 * One named object of a primitive: its keys, its backend, and errors that name it.
 *
 * Every primitive begins here. The object does no I/O until one of its methods is called, and holds nothing.
 */
import type { Bytes } from "../../base/bytes.ts";
import { utf8 } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { requireCallOptions, shownValue } from "../../contract/call-options.ts";
import type { Requirement } from "../../contract/guarantee.ts";
import { shortfall } from "../../contract/guarantee.ts";
import type { CallOptions, ProcedureResult } from "../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../contract/layer.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { BatchProcedure } from "./batch.ts";
import { batched } from "./batch.ts";
import type { Name } from "./name.ts";
import { nameText, prefixOf } from "./name.ts";

/** What a handle needs to know of its primitive. */
export interface Kind {
  /** As in messages and commands: `latch`. */
  readonly name: string;
  /** What its keys begin with; default `name`. One letter where keys are written often. */
  readonly under?: string | undefined;
  readonly requires: Requirement;
}

/** Why something was not done, as a result. */
export interface Refused<R extends string> {
  readonly ok: false;
  readonly reason: R;
  /** One line for a log. */
  readonly why: string;
}

/** The object of that kind and name. No I/O. Throws INVALID for a bad name, GUARANTEE for a backend that is too weak. */
export function objectOf(on: OnCommitment, kind: Kind, name: Name): PrimitiveObject {
  return new PrimitiveObject(on, kind, name);
}

export class PrimitiveObject {
  readonly name: string;
  /** For messages: `latch deploy`. */
  readonly object: string;
  readonly layer: CommitmentLayer;
  /** What all its keys begin with, without the namespace. */
  readonly prefix: Bytes;

  constructor(on: OnCommitment, { name: kind, under = kind, requires }: Kind, name: Name) {
    this.name = nameText(name, kind);
    this.object = `${kind} ${this.name}`;
    this.layer = strongEnough(on.commitment, requires, this.object);
    this.prefix = prefixOf(under, this.name);
  }

  /** The key of one part of it. */
  key(part: string): Bytes {
    return (this.prefix + utf8(part)) as Bytes;
  }

  /** Runs a procedure. Cost: one round trip, and a flush if it writes. */
  async run<A, R>(procedure: Procedure<A, R>, args: A, options: CallOptions = {}): Promise<R> {
    return (await runProcedure(this, procedure, args, options)).result;
  }

  /** Runs one step of a batch procedure, together with those of all other callers of this process. */
  async step<S, R>(
    procedure: BatchProcedure<S, R>,
    step: S,
    options: CallOptions = {},
  ): Promise<R> {
    requireCallOptions(this.object, options, {});
    return await withObjectName(this, batched(this.layer, procedure).call(step, options));
  }

  /** The value of one of its keys, and the revision at which it was read. */
  async read(
    key: Bytes,
    options: CallOptions = {},
  ): Promise<{ readonly kv: KeyValue | undefined; readonly revision: number }> {
    requireCallOptions(this.object, options, {});
    const { signal, timeoutMs } = options;
    const request = { kind: "range", key: this.inStore(key) } as const;
    const { kvs, revision } = await withObjectName(
      this,
      this.layer.keyspace.call(request, { signal, timeoutMs }),
    );
    return { kv: kvs[0], revision };
  }

  /** How many of its keys are from `key` up to `end`. Cost: one round trip. */
  async count(key: Bytes, end: Bytes, options: CallOptions = {}): Promise<number> {
    requireCallOptions(this.object, options, {});
    const { signal, timeoutMs } = options;
    const range = { key: this.inStore(key), end: this.inStore(end) };
    const request = { kind: "range", ...range, countOnly: true } as const;
    return (await withObjectName(this, this.layer.keyspace.call(request, { signal, timeoutMs })))
      .count;
  }

  /** Deletes one of its keys; whether there was one. Cost: one round trip and flush. */
  async delete(key: Bytes, options: CallOptions = {}): Promise<boolean> {
    requireCallOptions(this.object, options, {});
    const { signal, timeoutMs } = options;
    const request = { kind: "deleteRange", key: this.inStore(key) } as const;
    const answer = this.layer.keyspace.call(request, { signal, timeoutMs });
    return (await withObjectName(this, answer)).deleted > 0;
  }

  /** A key with the namespace of the connection in front: what requests and watches take. */
  inStore(key: Bytes): Bytes {
    return (this.layer.prefix + key) as Bytes;
  }

  /** Throws INVALID unless `given` is a whole number from 1 on. */
  requireCount(what: string, given: unknown): void {
    if (Number.isSafeInteger(given) && (given as number) >= 1) return;
    throw this.invalid(`${what} is ${shownValue(given)}`, "Give a positive whole number.");
  }

  /** An error for arguments that can never be right. */
  invalid(what: string, remedy: string): QuorateError {
    return fail("INVALID", { object: this.object, what, remedy });
  }
}

type Named = Pick<PrimitiveObject, "object">;

/** Runs a procedure; says at which revision. Errors name the object. */
export async function runProcedure<A, R>(
  on: Named & Pick<PrimitiveObject, "layer">,
  procedure: Procedure<A, R>,
  args: A,
  options: CallOptions = {},
): Promise<ProcedureResult<R>> {
  requireCallOptions(on.object, options, {});
  const { signal, timeoutMs } = options;
  const { keyspace, prefix } = on.layer;
  return await withObjectName(on, keyspace.run(procedure, args, { signal, timeoutMs, prefix }));
}

/** Makes an error on the way to the backend name this object. */
export function withObjectName<T>(on: Named, answer: Promise<T>): Promise<T> {
  return answer.catch((error: unknown) => Promise.reject(about(on, error)));
}

/** `error` with the object that it concerns. Errors of a closed connection stay as they are. */
export function about({ object }: Named, error: unknown): unknown {
  if (!QuorateError.is(error) || error.code === "CLOSED" || error.code === "SHUTDOWN") return error;
  return new QuorateError({ ...error.failure, object }, error.cause);
}

/**
 * `layer`, if its backend gives what is required. Throws GUARANTEE (definite) otherwise. A weaker consistency can be accepted by
 * name when connecting; missing fencing cannot.
 */
export function strongEnough(
  layer: CommitmentLayer,
  requires: Requirement,
  object: string,
): CommitmentLayer {
  const { guarantee, label } = layer.keyspace;
  const weak = shortfall(guarantee, requires);
  const accepted = weak.join() === "consistency" && guarantee.consistency === layer.accept;
  if (weak.length === 0 || accepted) return layer;
  const needs = weak.map(
    (each) => `${label} gives ${guarantee[each]}, it needs ${requires[each] ?? ""}`,
  );
  throw fail("GUARANTEE", {
    object,
    what: needs.join("; "),
    remedy: `Use file:, quorate: or etcd:, or connect with { accept: "${guarantee.consistency}" } and guard the resource with the token.`,
  });
}
