/**
 * Evaluates the steps of a move (`contract/move.ts`) on the leader's latest state.
 *
 * Invariants:
 * - I1 A move starts only if every member can read its log entries.
 * - I2 `begin` compacts the history up to a revision above the source's. Loaded keys are older than
 *   that, so they need no history.
 */
import { after, EMPTY, type Bytes } from "../../base/bytes.ts";
import type { MoveChange, MovePage, MoveState, MoveStep } from "../../contract/move.ts";
import * as move from "../../contract/move.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "./base.ts";
import type { MetaChange, Outcome } from "./effects.ts";
import type { Overlay } from "./overlay.ts";
import type { Scratch } from "./scratch.ts";

const NO_PAGE: MovePage = { kvs: [], leases: [] };

interface Scope {
  readonly base: Base;
  readonly overlay: Overlay;
  readonly scratch: Scratch;
}

export function evaluateMove(scope: Scope, step: MoveStep): Outcome {
  const { overlay, scratch } = scope;
  const { move: before, revision, tokenBase } = overlay;
  const shown = { ...before, revision, tokenBase, ...NO_PAGE };
  if (step.kind === "show") return { response: shown };
  if (step.kind === "read") return { response: { ...shown, ...readPage(overlay, step.after) } };
  let state = move.stateAfter(before, step);
  const meta = changesOf(scope, step, state);
  if (state.phase === "discarding" && meta.length + scratch.changes.length === 0)
    state = { ...state, phase: "discarded" };
  const [first] = meta;
  const numbers = first?.kind === "loadBegun" ? first : shown;
  const response = {
    ...shown,
    ...state,
    revision: scratch.changes.length > 0 ? scratch.revision : numbers.revision,
    tokenBase: numbers.tokenBase,
  };
  return { response, meta: state === before ? meta : [...meta, { kind: "moveSet", state }] };
}

function changesOf(scope: Scope, step: MoveChange, state: MoveState): readonly MetaChange[] {
  const { overlay } = scope;
  if (step.kind === "load") return load(overlay, step);
  if (state.phase === "discarding") return discardPage(scope);
  if (step.kind === "open" && state !== overlay.move) {
    let keys = 0;
    overlay.layer.scan(EMPTY, undefined, () => ++keys < step.keys);
    if (keys < step.keys) throw move.targetLacksKeys(overlay.move);
  }
  if (step.kind !== "begin" || state === overlay.move) return [];
  if (firstKeys(overlay, EMPTY).length > 0) throw move.targetHasData();
  const { tokenBase } = step;
  return [{ kind: "loadBegun", revision: move.firstRevision(step, overlay), tokenBase }];
}

function load(overlay: Overlay, page: MovePage): readonly MetaChange[] {
  move.requireOlder(page, overlay.compactRevision);
  const kvs = page.kvs.filter(({ key }) => overlay.layer.get(key) === undefined);
  const grants = page.leases
    .filter(({ id }) => overlay.lease(id) === undefined)
    .map(({ id, ttlMs }) => ({ kind: "leaseGranted", id, ttlMs }) as const);
  return kvs.length === 0 ? grants : [...grants, { kind: "keysLoaded", kvs }];
}

/** Deletes some keys. Once there are none, revokes some leases. */
function discardPage({ base, overlay, scratch }: Scope): readonly MetaChange[] {
  for (const { key } of firstKeys(overlay, EMPTY)) scratch.delete(key);
  if (scratch.changes.length > 0) return [];
  const ids = base.leases.ids().filter((id) => overlay.lease(id) !== undefined);
  return ids.slice(0, move.MOVE_PAGE_KEYS).map((id) => ({ kind: "leaseRevoked", id }));
}

function readPage(overlay: Overlay, last: Bytes): MovePage {
  // The keys of a lease that is being revoked count as deleted.
  const isLive = ({ lease }: KeyValue): boolean =>
    lease === 0n || overlay.lease(lease)?.fenced === false;
  const kvs = firstKeys(overlay, after(last), isLive).map(
    ({ key, value, createRevision, modRevision, version, lease }) =>
      ({ key, value, createRevision, modRevision, version, lease }) as const,
  );
  const ids = new Set(kvs.map(({ lease }) => lease).filter((id) => id !== 0n));
  return { kvs, leases: [...ids].map((id) => ({ id, ttlMs: overlay.lease(id)?.ttlMs ?? 0 })) };
}

function firstKeys(
  overlay: Overlay,
  from: Bytes,
  isWanted: (kv: KeyValue) => boolean = () => true,
): readonly KeyValue[] {
  const kvs: KeyValue[] = [];
  let bytes = 0;
  overlay.layer.scan(from, undefined, (kv) => {
    if (!isWanted(kv)) return true;
    bytes += kv.key.length + kv.value.length;
    return kvs.push(kv) < move.MOVE_PAGE_KEYS && bytes < move.MOVE_PAGE_BYTES;
  });
  return kvs;
}
