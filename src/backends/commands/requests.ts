/** Translates each Keyspace request into a command, and the command's result into a response. */
import type { Bytes } from "../../base/bytes.ts";
import { fail, failure, type Failure } from "../../base/errors.ts";
import type * as contract from "../../contract/requests.ts";
import { leaseNotFound } from "../../contract/validate.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import { addTxn, int64, type Command, type Reader } from "./commands.ts";

const EVERY_KEY = "*" as Bytes;

/** Values for the `status` fields that apply only to a Quorate server. */
export const NO_CLUSTER: Partial<contract.StatusResponse> = {
  clusterId: 0n,
  memberId: 0n,
  leader: 0n,
  term: 0,
  commitIndex: 0,
  quotaBytes: 0,
  watchers: 0,
  alarms: [],
  procedures: [],
};

/**
 * Adds `request` to `command`. Throws GUARANTEE for a request that only a Quorate server supports.
 */
export function addRequest(
  command: Command,
  request: contract.Request,
  entropy: Entropy,
): Reader<contract.Response> {
  switch (request.kind) {
    case "txn":
      return addTxn(command, request);
    case "range":
    case "put":
    case "deleteRange": {
      const txn = { kind: "txn", compare: [], success: [request], failure: [] } as const;
      const read = addTxn(command, txn);
      return (done) => {
        const { kind: _, ...response } = read(done).responses[0] as contract.TxnOperationResponse;
        return response;
      };
    }
    case "leaseGrant":
      return addGrant(command, request.id === 0n ? id63(entropy) : request.id, request.ttlMs);
    case "leaseRevoke":
      command.need("lease", { id: int64(request.id) }, () => leaseNotFound(request.id));
      command.step("revoke", { id: int64(request.id) });
      return ({ revision }) => ({ revision });
    case "leaseKeepAlive":
      command.step("renew", { id: int64(request.id) });
      return ({ revision, answers }) => ({ revision, ttlMs: Number(answers[0] ?? 0) });
    case "leaseTimeToLive":
      return addTimeToLive(command, request);
    case "leases":
      command.step("leases");
      return ({ revision, answers }) => ({ revision, ids: (answers[0] as string[]).map(BigInt) });
    case "compact":
      return addCompact(command, Math.max(1, request.revision));
    case "hash": {
      const { revision: at = 0 } = request;
      if (at > 0) command.needRevision(EVERY_KEY, at);
      command.step("hash", at > 0 ? { at: int64(at) } : {});
      return ({ revision, answers }) => ({ revision, ...(answers[0] as object) });
    }
    case "status":
      command.step("status");
      return ({ revision, answers }) => ({ revision, ...NO_CLUSTER, ...(answers[0] as object) });
    default:
      throw fail("GUARANTEE", {
        object: request.kind,
        what: `is not supported by the ${command.dialect.name} backend`,
        remedy: `Use ${command.dialect.name}'s own roles and monitoring, or a Quorate server.`,
      });
  }
}

function addGrant(command: Command, id: bigint, requestedMs: number): Reader<contract.Response> {
  const ttlMs = Math.max(1, Math.ceil(requestedMs));
  const exists = (): Failure =>
    failure("LEASE_EXISTS", {
      object: `lease ${id.toString(16)}`,
      what: "already exists",
      remedy: "Pass the id 0 to get an unused id.",
    });
  command.need("no lease", { id: int64(id) }, exists);
  command.step("grant", { id: int64(id), ttlMs });
  return ({ revision }) => ({ revision, id, ttlMs });
}

function addTimeToLive(
  command: Command,
  { id, keys = false }: contract.LeaseTimeToLiveRequest,
): Reader<contract.LeaseTimeToLiveResponse> {
  command.step("lease", { id: int64(id), keys });
  return ({ revision, answers }) => {
    const lease = answers[0] as contract.LeaseTimeToLiveResponse | null;
    if (lease === null) return { revision, ttlMs: -1, grantedTtlMs: 0, keys: [] };
    const { grantedTtlMs } = lease;
    const ttlMs = Math.min(lease.ttlMs, grantedTtlMs);
    return { revision, ttlMs, grantedTtlMs, keys: lease.keys.map(command.dialect.decode) };
  };
}

function addCompact(command: Command, at: number): Reader<contract.CompactResponse> {
  command.step("compact", { at: int64(at) });
  command.needRevision(EVERY_KEY, at);
  // Require that the previous revision still exists, so that a second compaction at the same
  // revision is refused.
  if (at > 1) command.needRevision(EVERY_KEY, at - 1);
  return ({ revision }) => ({ revision });
}
