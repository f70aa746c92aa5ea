/**
 * Evaluates lease, compaction and alarm commands. Each function reads the leader's latest state and
 * returns the changes without applying them.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import {
  ALARM_KINDS,
  type AlarmRequest,
  type CompactRequest,
  type LeaseGrantRequest,
} from "../../contract/requests.ts";
import type { Outcome } from "./effects.ts";
import type { Overlay } from "./overlay.ts";
import type { Scratch } from "./scratch.ts";
import { leaseNotFound } from "../../contract/validate.ts";

/** Maximum number of keys that one revoke deletes. A lease with more keys is revoked in pages. */
const REVOKE_PAGE = 5_000;

export interface GrantOptions {
  readonly minLeaseTtlMs: number;
  /** Generates a lease id for a request with id 0. */
  readonly leaseId: () => bigint;
}

export function grantLease(
  overlay: Overlay,
  request: LeaseGrantRequest,
  { minLeaseTtlMs, leaseId }: GrantOptions,
): Outcome {
  const id = request.id === 0n ? freshId(overlay, leaseId) : request.id;
  if (overlay.lease(id) !== undefined) {
    throw fail("LEASE_EXISTS", {
      object: `lease ${id.toString(16)}`,
      what: "already exists",
      remedy: "Pass id 0 to get an unused id, or revoke the lease first.",
    });
  }
  const ttlMs = Math.floor(Math.max(request.ttlMs, minLeaseTtlMs));
  return {
    response: { revision: overlay.revision, id, ttlMs },
    meta: [{ kind: "leaseGranted", id, ttlMs }],
  };
}

function freshId(overlay: Overlay, leaseId: () => bigint): bigint {
  for (;;) {
    const id = leaseId();
    if (id !== 0n && overlay.lease(id) === undefined) return id;
  }
}

/**
 * Deletes the lease's keys. If there are too many for one transaction, only the first batch is
 * deleted. The lease then accepts no new keys.
 */
export function revokeLease(overlay: Overlay, id: bigint, scratch: Scratch): Outcome {
  if (overlay.lease(id) === undefined) throw new QuorateError(leaseNotFound(id));
  const keys = [...overlay.leaseKeys(id)].sort();
  let deleted = 0;
  for (const key of keys) {
    if (deleted === REVOKE_PAGE || !scratch.fits({ kind: "delete", key })) break;
    scratch.delete(key);
    deleted++;
  }
  const over = deleted < keys.length;
  return {
    response: { revision: scratch.changes.length > 0 ? scratch.revision : overlay.revision },
    meta: [{ kind: over ? "leaseFenced" : "leaseRevoked", id }],
  };
}

export function compact(overlay: Overlay, request: CompactRequest): Outcome {
  const { revision, compactRevision } = overlay;
  if (request.revision > revision) {
    throw fail("FUTURE_REVISION", {
      object: "compaction",
      what: `revision ${request.revision} does not exist yet, the newest is ${revision}`,
      remedy: "Compact to a revision that the store has returned.",
      details: { revision },
    });
  }
  if (request.revision <= compactRevision) {
    throw fail("COMPACTED", {
      object: "compaction",
      what: `revision ${request.revision} has been compacted already`,
      remedy: "Nothing needs to be done.",
      details: { compactRevision },
    });
  }
  return { response: { revision }, meta: [{ kind: "compacted", revision: request.revision }] };
}

/** While the store `isFull`, the response lists NOSPACE even if nobody has raised that alarm. */
export function switchAlarm(
  overlay: Overlay,
  { action, alarm }: AlarmRequest,
  isFull: boolean,
): Outcome {
  const { revision } = overlay;
  const on = action === "activate";
  const changes = action !== "get" && alarm !== undefined && on !== overlay.alarm(alarm);
  const alarms = ALARM_KINDS.filter(
    (kind) =>
      (isFull && kind === "NOSPACE") || (changes && kind === alarm ? on : overlay.alarm(kind)),
  );
  const response = { revision, alarms };
  return changes ? { response, meta: [{ kind: "alarmed", alarm, on }] } : { response };
}
