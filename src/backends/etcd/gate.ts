/**
 * Refuses the requests to an etcd that a move has closed, or that has another data format. etcd runs none of our code, so each
 * request carries the check with it.
 *
 * Invariants:
 * - I1 A read or write of keys is a transaction that requires `CLOSED_KEY` to name this format.
 * - I2 A request about a lease is sent only after a read has found that value. A holder counts
 *   its time from before that read, so no hold lasts longer than one TTL after the close.
 * - I3 Only `moves.ts` and the upgrade put these keys.
 * - I4 A request that finds the keys of an earlier format waits until they are upgraded.
 *
 * Limit: a user who may not read `CLOSED_KEY` works without the check. One who may not write it works
 * without an upgrade, if etcd shows no sign of an earlier release.
 *
 * Cost: one of the 128 compares of a transaction, and one more round trip for a lease.
 */
import { text, utf8, type Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { GrpcStatus } from "../../base/ports/grpc.ts";
import { changesState } from "../../contract/requests.ts";
import { DATA_FORMAT } from "../../contract/formats.ts";
import { MOVE_PHASES, movedFailure, type MoveState, needsServing } from "../../contract/move.ts";
import type * as contract from "../../contract/requests.ts";
import { unfinishedMove } from "../../upgrade/errors.ts";
import { CURRENT, upgradeEtcd, UPGRADING } from "../../upgrade/etcd.ts";
import type { Call } from "../../upgrade/stores.ts";
import { TOKEN_BASE_KEY } from "./token-base.ts";

/** Both keys hold the `MoveState` as JSON. While etcd is serving, `CLOSED_KEY` holds the data format instead. */
export const MOVE_KEY: Bytes = utf8("quorate/move");
export const CLOSED_KEY: Bytes = utf8("quorate/closed");

const IS_SERVING = {
  key: CLOSED_KEY,
  result: "equal",
  target: { kind: "value", value: CURRENT },
} as const;
const IS_ABSENT = { ...IS_SERVING, target: { kind: "create", value: 0 } } as const;
const READ_STATE = { kind: "range", key: CLOSED_KEY } as const;

const UPGRADE_STEP_MS = 30_000;
const CANCELLED = 1;

/** Sends a request once, as it is. */
type Send = (request: contract.Request, signal: AbortSignal) => Promise<contract.Response>;

export class Gate {
  readonly #send: Send;
  readonly #label: string;
  readonly #clock: Clock;
  #isReadable = true;
  /** Set while `CLOSED_KEY` is absent, and this user may not create it. */
  #acceptsAbsent = false;
  #upgrading: Promise<void> | undefined;

  constructor(send: Send, label: string, clock: Clock) {
    this.#send = send;
    this.#label = label;
    this.#clock = clock;
  }

  /** Sends the request once. Throws MOVED if the store is closed. */
  async pass(request: contract.Request, signal: AbortSignal): Promise<contract.Response> {
    // A move must not close a store before its upgrade.
    if (request.kind === "move") await this.#check(signal).catch(unlessMoved);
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
      const read = (await this.#send(READ_STATE, signal)) as contract.RangeResponse;
      if (read.kvs[0]?.value === (this.#acceptsAbsent ? undefined : CURRENT)) return;
      await this.#upgradeOrRefuse(read, signal);
      await this.#check(signal);
    } catch (error) {
      if (isDenied(error)) this.#isReadable = false;
      else throw asUnsent(error);
    }
  }

  async #transact(request: contract.TxnOperation, signal: AbortSignal): Promise<contract.Response> {
    // Avoid nesting if possible, because it lowers etcd's limit of operations per branch by one.
    const isFlat = request.kind === "txn" && !request.failure.some(changesState);
    const inner = isFlat ? request : { compare: [], success: [request], failure: [] };
    const { compare, success, failure } = inner;
    const expected = this.#acceptsAbsent ? undefined : CURRENT;
    const condition = expected === undefined ? IS_ABSENT : IS_SERVING;
    const txn = { compare: [condition, ...compare], success, failure: [...failure, READ_STATE] };
    const done = (await this.#send({ kind: "txn", ...txn }, signal)) as contract.TxnResponse;
    const { revision, succeeded, responses } = done;
    const read = responses.at(-1) as contract.RangeResponse;
    if (!succeeded && read.kvs[0]?.value !== expected) {
      await this.#upgradeOrRefuse(read, signal);
      return await this.#transact(request, signal);
    }
    if (isFlat) return succeeded ? done : { ...done, responses: responses.slice(0, -1) };
    const { kind: _, ...response } = responses[0] as contract.TxnOperationResponse;
    return { ...response, revision };
  }

  /** Handles an unexpected value of `CLOSED_KEY`. Throws MOVED or LAYOUT. */
  async #upgradeOrRefuse(
    { kvs: [kv] }: contract.RangeResponse,
    signal: AbortSignal,
  ): Promise<void> {
    if (kv !== undefined) this.#acceptsAbsent = false;
    if (kv?.value === CURRENT) return;
    if (kv !== undefined && kv.value !== UPGRADING) throw refusalOf(kv, this.#label);
    // The upgrade may take longer than any call, so it has no signal of a caller.
    this.#upgrading ??= this.#upgrade().finally(() => (this.#upgrading = undefined));
    await this.#upgrading;
    if (signal.aborted) throw new GrpcStatus(CANCELLED, "the call has ended", true);
  }

  async #upgrade(): Promise<void> {
    const call = async (request: contract.Request): Promise<contract.Response> => {
      const late = new AbortController();
      const cancel = this.#clock.after(UPGRADE_STEP_MS, () => late.abort());
      return await this.#send(request, late.signal).finally(cancel);
    };
    try {
      const keys = { formatKey: CLOSED_KEY, usedKey: TOKEN_BASE_KEY };
      const etcd = { call: call as Call, label: this.#label, nowMs: this.#clock.wallMs() };
      this.#acceptsAbsent = !(await upgradeEtcd({ ...etcd, ...keys, isDenied }));
    } catch (error) {
      throw asUnsent(error);
    }
  }
}

/** Marks the error of a check or an upgrade. The request itself has not been applied. */
function asUnsent(error: unknown): unknown {
  return error instanceof GrpcStatus ? new GrpcStatus(error.code, error.message, true) : error;
}

function unlessMoved(error: unknown): void {
  if (!QuorateError.is(error, "MOVED")) throw error;
}

function refusalOf(kv: contract.KeyValue, label: string): QuorateError {
  const [, format] = /format (\d+)$/.exec(kv.value) ?? [];
  if (format !== undefined) {
    const what = `has data format ${format}, and this release uses format ${DATA_FORMAT}`;
    return fail("LAYOUT", { object: label, what, remedy: "Upgrade Quorate in this program." });
  }
  const state = parseState(kv);
  const isOwn = kv.value === encodeState(state);
  return isOwn ? new QuorateError(movedFailure(state, label)) : unfinishedMove(label);
}

export function encodeState({ phase, id, other }: MoveState): Bytes {
  return utf8(JSON.stringify({ phase, id, other, format: DATA_FORMAT }));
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
