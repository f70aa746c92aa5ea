/**
 * Refuses the requests to an etcd that a move has closed. etcd runs none of our code, so each
 * request carries the check with it.
 *
 * Invariants:
 * - I1 A read or write of keys is a transaction that requires `CLOSED_KEY` to be absent.
 * - I2 A request about a lease is sent only after a read has found that key absent. A holder counts
 *   its time from before that read, so no hold lasts longer than one TTL after the close.
 * - I3 Only `moves.ts` puts the keys of a move.
 *
 * Limit: a user who may not read `CLOSED_KEY` works without the check.
 *
 * Cost: one of the 128 compares of a transaction, and one more round trip for a lease.
 */
import { text, utf8, type Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { GrpcStatus } from "../../base/ports/grpc.ts";
import { changesState } from "../../contract/await-reply.ts";
import { MOVE_PHASES, movedFailure, type MoveState, needsServing } from "../../contract/move.ts";
import type * as contract from "../../contract/requests.ts";

/** Both keys hold the `MoveState` as JSON. `CLOSED_KEY` exists only while etcd is not serving. */
export const MOVE_KEY: Bytes = utf8("quorate/move");
export const CLOSED_KEY: Bytes = utf8("quorate/closed");

const IS_SERVING = {
  key: CLOSED_KEY,
  result: "equal",
  target: { kind: "create", value: 0 },
} as const;
const READ_STATE = { kind: "range", key: CLOSED_KEY } as const;

/** Sends a request once, as it is. */
type Send = (request: contract.Request, signal: AbortSignal) => Promise<contract.Response>;

export class Gate {
  readonly #send: Send;
  readonly #label: string;
  #isReadable = true;

  constructor(send: Send, label: string) {
    this.#send = send;
    this.#label = label;
  }

  /** Sends the request once. Throws MOVED if the store is closed. */
  async pass(request: contract.Request, signal: AbortSignal): Promise<contract.Response> {
    if (!needsServing(request) || request.kind === "run") return await this.#send(request, signal);
    if (!isOperation(request)) {
      await this.#check(signal);
      return await this.#send(request, signal);
    }
    refuseMoveKeys(request);
    try {
      if (this.#isReadable) return await this.#transact(request, signal);
    } catch (error) {
      if (isDenied(error)) await this.#check(signal);
      if (!isDenied(error) || this.#isReadable) throw error;
    }
    return await this.#send(request, signal);
  }

  async #check(signal: AbortSignal): Promise<void> {
    if (!this.#isReadable) return;
    try {
      this.#requireServing((await this.#send(READ_STATE, signal)) as contract.RangeResponse);
    } catch (error) {
      if (isDenied(error)) this.#isReadable = false;
      // The request itself has not been sent.
      else
        throw error instanceof GrpcStatus ? new GrpcStatus(error.code, error.message, true) : error;
    }
  }

  async #transact(request: contract.TxnOperation, signal: AbortSignal): Promise<contract.Response> {
    // Avoid nesting if possible, because it lowers etcd's limit of operations per branch by one.
    const isFlat = request.kind === "txn" && !request.failure.some(changesState);
    const inner = isFlat ? request : { compare: [], success: [request], failure: [] };
    const { compare, success, failure } = inner;
    const txn = { compare: [IS_SERVING, ...compare], success, failure: [...failure, READ_STATE] };
    const done = (await this.#send({ kind: "txn", ...txn }, signal)) as contract.TxnResponse;
    const { revision, succeeded, responses } = done;
    if (!succeeded) this.#requireServing(responses.at(-1) as contract.RangeResponse);
    if (isFlat) return succeeded ? done : { ...done, responses: responses.slice(0, -1) };
    const { kind: _, ...response } = responses[0] as contract.TxnOperationResponse;
    return { ...response, revision };
  }

  #requireServing({ kvs: [kv] }: contract.RangeResponse): void {
    if (kv !== undefined) throw new QuorateError(movedFailure(parseState(kv), this.#label));
  }
}

/** Throws LAYOUT if the value is not a state. */
export function parseState({ key, value }: contract.KeyValue): MoveState {
  try {
    const { phase, id, other } = JSON.parse(text(value)) as MoveState;
    if (MOVE_PHASES.includes(phase) && typeof id === "string" && typeof other === "string")
      return { phase, id, other };
  } catch {
    // The error below names the key.
  }
  const remedy = "If another program has written this key, delete it with etcdctl.";
  throw fail("LAYOUT", { object: `key ${key}`, what: "does not describe a move", remedy });
}

function isOperation(request: contract.Request): request is contract.TxnOperation {
  return !request.kind.startsWith("lease");
}

export function isDenied(error: unknown): boolean {
  return error instanceof GrpcStatus && error.message.includes("permission denied");
}

function refuseMoveKeys(operation: contract.TxnOperation): void {
  if (operation.kind === "txn")
    for (const each of [...operation.success, ...operation.failure]) refuseMoveKeys(each);
  if (operation.kind !== "put" || (operation.key !== MOVE_KEY && operation.key !== CLOSED_KEY))
    return;
  const what = "is reserved for quorate migrate";
  throw fail("PERMISSION_DENIED", {
    object: `key ${operation.key}`,
    what,
    remedy: "Use another key.",
  });
}
