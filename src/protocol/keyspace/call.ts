/**
 * Performs one request of the keyspace contract for a caller. Over most backends, the handler's
 * connection may do everything, so only this module confines the caller.
 *
 * Invariants:
 * - I1 A request is refused unless a case below allows it.
 * - I2 Every key, range and procedure gets the prefix of the caller's namespace. A deadline stores
 *   that prefix, and the deadline index lies outside every namespace.
 * - I3 A request that names a lease needs to own it.
 * - I4 For a caller who may only read, the backend gets only reads.
 * - I5 A `read-your-writes` read is linearizable, because another handler may have served the writes.
 */
import { after, EMPTY, type Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { changesState, OPEN_END } from "../../contract/requests.ts";
import { decodeData, encodeArgs } from "../../contract/json-data.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import { procedureSet, type Procedure } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { validateRequest } from "../../contract/validate.ts";
import { leaseId } from "../../mechanisms/kit/records/schema.ts";
import { allProcedures } from "../../mechanisms/procedures.ts";
import { RESPONSE_BYTES_MAX, SQL_CALL } from "../../wire/http/messages.ts";
import { type Grant, requireWrite } from "../access.ts";
import { Leases } from "./leases.ts";
import { mapEntries, operationWithin, Outgoing } from "./namespace.ts";
import { runReadOnly } from "./read-only-run.ts";
import { performSql } from "./sql.ts";

/** The most keys in one response. */
const KEYS_MAX = 100_000;
/** The most reads of a transaction that may overlap an earlier one. */
const OVERLAPS_MAX = 3;

const callable = procedureSet(allProcedures.filter(({ isDeadline }) => isDeadline !== true));

/** These fields describe the whole store, so a caller does not see them. */
const HIDDEN_STATUS = {
  clusterId: 0n,
  memberId: 0n,
  leader: 0n,
  term: 0,
  commitIndex: 0,
  version: "",
  keys: 0,
  bytes: 0,
  quotaBytes: 0,
  leases: 0,
  watchers: 0,
  alarms: [],
  procedures: [],
};

export class ConfinedCall {
  readonly #grant: Grant;
  readonly #options: CallOptions;
  readonly #leases: Leases;
  readonly #outgoing: Outgoing;

  constructor(grant: Grant, options: CallOptions) {
    this.#grant = grant;
    this.#options = options;
    this.#leases = new Leases(grant.commitment, options);
    this.#outgoing = new Outgoing(grant.commitment.prefix);
  }

  async perform(request: contract.Request): Promise<contract.Response> {
    const invalid = validateRequest(request as contract.Command);
    if (invalid !== undefined) throw new QuorateError(invalid);
    if (request.kind !== "run" && changesState(request)) requireWrite(this.#grant, request.kind);
    switch (request.kind) {
      case "range":
        return await this.#operate(
          request.consistency === "read-your-writes"
            ? { ...request, consistency: "linearizable" }
            : request,
        );
      case "put":
      case "deleteRange":
      case "txn":
        return await this.#operate(request);
      case "run":
        return await this.#run(request);
      case "status":
        return await this.#status();
      case "leaseGrant":
        if (request.id !== 0n) throw notServed("leaseGrant with an id");
        return await this.#leases.grant(request.ttlMs);
      case "leaseRevoke":
        return await this.#leases.revoke(request);
      case "leaseKeepAlive":
        return await this.#leases.renew(request);
      case "leaseTimeToLive":
        return await this.#leases.timeToLive(request);
      default:
        throw notServed(request.kind);
    }
  }

  async #operate(operation: contract.TxnOperation): Promise<contract.Response> {
    const { keyspace, prefix } = this.#grant.commitment;
    refuseRepeatedReads(operation);
    for (const id of new Set(leasesOf(operation))) await this.#leases.require(id);
    const found = await keyspace.call(operationWithin(prefix, bounded(operation)), this.#options);
    const typed = { ...found, kind: operation.kind } as contract.TxnOperationResponse;
    const response = mapEntries(typed, (kv) => this.#outgoing.entry(kv));
    if (this.#outgoing.keys <= KEYS_MAX && this.#outgoing.bytes <= RESPONSE_BYTES_MAX)
      return response;
    throw fail("TOO_LARGE", {
      object: operation.kind,
      what: `would return more than ${KEYS_MAX} keys or ${RESPONSE_BYTES_MAX} bytes`,
      remedy: "Read in pages, with a limit.",
      outcome: changesState(operation) ? "indefinite" : "definite",
    });
  }

  async #run(request: contract.RunRequest): Promise<contract.RunResponse> {
    const { access, commitment } = this.#grant;
    const { prefix: below = EMPTY } = request;
    if (request.procedure === SQL_CALL) {
      const result = await performSql(this.#grant, parseArguments(request), this.#options);
      return { revision: 0, result: encodeArgs(result ?? null, SQL_CALL) };
    }
    const procedure = findProcedure(request.procedure);
    const args = parseArguments(request);
    if (access !== "write") {
      const range = async (read: contract.RangeRequest): Promise<contract.RangeResponse> =>
        (await this.perform(read)) as contract.RangeResponse;
      return await runReadOnly({ status: () => this.#status(), range }, procedure, args, below);
    }
    // A procedure takes a lease only from the `lease` argument (R6), and only in the form that
    // `leaseId` reads. This ownership check therefore covers every procedure.
    const lease = leaseId.read((args as { readonly lease?: unknown } | null | undefined)?.lease);
    if (lease !== undefined) await this.#leases.require(BigInt(lease));
    const prefix = (commitment.prefix + below) as Bytes;
    const options = { ...this.#options, prefix };
    const { result, revision } = await commitment.keyspace.run(procedure, args, options);
    return { revision, result: encodeArgs(result, procedure.name) };
  }

  async #status(): Promise<contract.StatusResponse> {
    const status = await this.#grant.commitment.keyspace.call(
      { kind: "status", isBrief: true },
      this.#options,
    );
    const { revision, compactRevision, time, tokenBase, fullFor } = status;
    return {
      ...HIDDEN_STATUS,
      revision,
      compactRevision,
      time,
      tokenBase,
      ...(fullFor && { fullFor }),
    };
  }
}

function leasesOf(operation: contract.TxnOperation): readonly bigint[] {
  if (operation.kind === "put") return [operation.lease ?? 0n];
  if (operation.kind !== "txn") return [];
  return [...operation.success, ...operation.failure].flatMap(leasesOf);
}

/**
 * Limits overlapping reads. A response's size is checked only once it is in memory, and reading the
 * same keys repeatedly could make it many times larger than the stored data.
 */
function refuseRepeatedReads(operation: contract.TxnOperation): void {
  const reads = readsOf(operation).toSorted((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)));
  let [overlaps, reached, isOpen] = [0, EMPTY, false];
  for (const { key, end = after(key) } of reads) {
    if (isOpen || key < reached) overlaps++;
    if (end > reached) reached = end;
    isOpen ||= end === OPEN_END;
  }
  if (overlaps <= OVERLAPS_MAX) return;
  const what = `has more than ${OVERLAPS_MAX} reads that overlap an earlier one`;
  throw fail("TOO_LARGE", { object: "txn", what, remedy: "Read each key once." });
}

function readsOf(operation: contract.TxnOperation): readonly contract.RangeRequest[] {
  if (operation.kind === "range") return operation.countOnly === true ? [] : [operation];
  if (operation.kind !== "txn") return [];
  return [...operation.success, ...operation.failure].flatMap(readsOf);
}

/** Caps each read just above the response limits, so that an oversized result is detected. */
function bounded(operation: contract.TxnOperation): contract.TxnOperation {
  if (operation.kind === "txn") {
    const { success, failure } = operation;
    return { ...operation, success: success.map(bounded), failure: failure.map(bounded) };
  }
  if (operation.kind !== "range" || operation.end === undefined) return operation;
  const { limit = 0 } = operation;
  const isLimited = limit > 0 && limit <= KEYS_MAX;
  return { ...operation, limit: isLimited ? limit : KEYS_MAX + 1, bytesMax: RESPONSE_BYTES_MAX };
}

function findProcedure(name: string): Procedure<unknown, unknown> {
  const found = callable.get(name);
  if (found !== undefined) return found as Procedure<unknown, unknown>;
  throw fail("PROCEDURE_UNKNOWN", {
    object: `procedure ${name.slice(0, 200)}`,
    what: "is not one that clients of this handler can call",
    remedy: "Upgrade the handler before its clients.",
  });
}

function parseArguments({ procedure, args }: contract.RunRequest): unknown {
  try {
    return decodeData(args);
  } catch {
    const what = "was given arguments that are not JSON";
    throw fail("INVALID", { object: `procedure ${procedure}`, what, remedy: "Correct the call." });
  }
}

function notServed(object: string): QuorateError {
  const what = "concerns the whole store, so it is not served over HTTP";
  return fail("PERMISSION_DENIED", { object, what, remedy: "Connect to the store directly." });
}
