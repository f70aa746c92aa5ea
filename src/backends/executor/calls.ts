/** A procedure call, and its form as text in a post and in an answer. */
import type { Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import type { CallState } from "../await-reply.ts";
import { FIRE_DEADLINE } from "../../contract/deadline.ts";
import { asciiJson } from "../../contract/json-data.ts";
import type { Procedure, ProcedureSet } from "../../contract/procedure.ts";
import type { Reply, RunResponse } from "../../contract/requests.ts";
import { pack, unpack } from "../commands/escape.ts";

export interface Call {
  readonly name: string;
  /** Undefined if another release posted the call, and this one lacks the procedure. */
  readonly procedure: Procedure<never, unknown> | undefined;
  readonly prefix: Bytes;
  readonly args: Bytes;
  /** The leases and external rows that the backend did not find. The call fails if it needs one. */
  missing?: readonly (bigint | Bytes)[];
}

/** A call of this process. */
export interface OwnCall extends Call {
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
  /** The monotonic time at which half of its timeout has passed. */
  readonly lateAt: number;
  readonly isRenewal: boolean;
  readonly state: CallState;
  /** How often the call may still be posted. With 0, only this process runs it. */
  postsLeft: number;
  /** True once the call has its reply, has timed out or was aborted. */
  isOver: boolean;
  /** True if the call has timed out or was aborted. */
  isAbandoned: boolean;
  readonly finish: (reply: Reply) => void;
}

/** The calls of this process that have not ended: first the renewals, then the others, each in their order. */
export class OwnCalls implements Iterable<OwnCall> {
  readonly #renewals = new Set<OwnCall>();
  readonly #others = new Set<OwnCall>();

  get size(): number {
    return this.#renewals.size + this.#others.size;
  }

  add(call: OwnCall): void {
    (call.isRenewal ? this.#renewals : this.#others).add(call);
  }

  delete(call: OwnCall): void {
    (call.isRenewal ? this.#renewals : this.#others).delete(call);
  }

  *[Symbol.iterator](): Iterator<OwnCall> {
    yield* this.#renewals;
    yield* this.#others;
  }
}

export function firesDeadline({ name }: Call): boolean {
  return name === FIRE_DEADLINE;
}

const packed = (json: Bytes): string => pack(json) ?? json;

export function encodeCalls(calls: readonly Call[]): string {
  return asciiJson(calls.map(({ name, prefix, args }) => [name, prefix, packed(args)]));
}

/** Returns no calls for text that this release cannot read. Their caller then runs them itself. */
export function decodeCalls(text: string, procedures: ProcedureSet): readonly Call[] {
  try {
    return (JSON.parse(text) as [string, Bytes, Bytes][]).map(([name, prefix, args]) => ({
      name,
      procedure: procedures.get(name),
      prefix,
      args: unpack(args) ?? args,
    }));
  } catch {
    return [];
  }
}

/** An answer has replies for the first calls of a post. The remaining calls have not run. */
export function encodeAnswer(replies: readonly Reply[]): string {
  return asciiJson(
    replies.map((reply) =>
      reply.ok
        ? [reply.response.revision, packed((reply.response as RunResponse).result)]
        : reply.failure,
    ),
  );
}

export function decodeAnswer(text: string): readonly Reply[] {
  return (JSON.parse(text) as ([number, Bytes] | Failure)[]).map((each) =>
    Array.isArray(each)
      ? { ok: true, response: { revision: each[0], result: unpack(each[1]) ?? each[1] } }
      : { ok: false, failure: each },
  );
}
