/**
 * Performs the steps of a move (`contract/move.ts`) with etcd as the source.
 *
 * etcd cannot be a target, because it gives every key new revisions. Records refer to the revisions
 * of other keys, so a lock with a lease would never expire.
 *
 * Invariants:
 * - I1 A step is stored only if the phase is still the one from which it was decided.
 * - I2 `finish` is refused if a key was put after the close, by a client that `gate.ts` cannot stop.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { MovedLease, MovePage, MoveResponse, MoveStep } from "../../contract/move.ts";
import * as move from "../../contract/move.ts";
import type * as contract from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";
import { validateRequest } from "../../contract/validate.ts";
import { CURRENT } from "../../upgrade/etcd.ts";
import { PAUSE_PREFIX } from "../optimistic/fairness.ts";
import { CLOSED_KEY, encodeState, MOVE_KEY, parseState } from "./gate.ts";
import { parseBase, TOKEN_BASE_KEY } from "./token-base.ts";

/** etcd cannot limit a read by its size, and a value may have 1.5 MiB. */
const KEYS_PER_READ = 64;
const OWN_KEYS: ReadonlySet<Bytes> = new Set([MOVE_KEY, CLOSED_KEY, TOKEN_BASE_KEY]);

/** Sends a request once, without the check of the gate. */
export type Send = <R extends contract.Request>(
  request: R,
) => Promise<contract.ResponseOf[R["kind"]]>;

export async function performMove(send: Send, step: MoveStep): Promise<MoveResponse> {
  const invalid = validateRequest({ kind: "move", step });
  if (invalid !== undefined) throw new QuorateError(invalid);
  if (step.kind === "begin") throw notATarget();
  for (;;) {
    const { kvs, revision } = await send({ kind: "range", key: MOVE_KEY });
    const tokenBase = parseBase((await send({ kind: "range", key: TOKEN_BASE_KEY })).kvs[0]);
    const [before, changedAt] = [
      kvs[0] ? parseState(kvs[0]) : move.NO_MOVE,
      kvs[0]?.modRevision ?? 0,
    ];
    const shown = { ...before, revision, tokenBase, kvs: [], leases: [] };
    if (step.kind === "show") return shown;
    if (step.kind === "read") return { ...shown, ...(await readPage(send, step.after)) };
    const state = move.stateAfter(before, step);
    if (state === before) return shown;
    const done = await send(changeTo(state, changedAt));
    if (done.succeeded) return { ...shown, ...state, revision: done.revision };
    const [current] = (done.responses[0] as contract.RangeResponse).kvs;
    if ((current?.modRevision ?? 0) === changedAt) throw writtenAfterClose();
  }
}

function changeTo(state: move.MoveState, changedAt: number): contract.TxnRequest {
  const value = encodeState(state);
  const compare: contract.Compare[] = [
    { key: MOVE_KEY, result: "equal", target: { kind: "mod", value: changedAt } },
  ];
  const target = { kind: "mod", value: changedAt + 1 } as const;
  if (state.phase === "moved")
    compare.push({ key: OPEN_END, end: OPEN_END, result: "less", target });
  const gate = {
    kind: "put",
    key: CLOSED_KEY,
    value: move.isServing(state) ? CURRENT : value,
  } as const;
  const success = [{ kind: "put", key: MOVE_KEY, value } as const, gate];
  return { kind: "txn", compare, success, failure: [{ kind: "range", key: MOVE_KEY }] };
}

async function readPage(send: Send, last: Bytes): Promise<MovePage> {
  const kvs: contract.KeyValue[] = [];
  const ttls = new Map<bigint, number>([[0n, Infinity]]);
  let [bytes, isFull] = [0, false];
  for (let key: Bytes | undefined = after(last); key !== undefined && !isFull;) {
    const read: contract.RangeResponse = await send({
      kind: "range",
      key,
      end: OPEN_END,
      limit: KEYS_PER_READ,
    });
    for (const kv of read.kvs) {
      if (isFull || OWN_KEYS.has(kv.key) || kv.key.startsWith(PAUSE_PREFIX)) continue;
      const id = kv.lease;
      if (!ttls.has(id)) ttls.set(id, (await send({ kind: "leaseTimeToLive", id })).grantedTtlMs);
      // The lease has expired since the read.
      if (ttls.get(id) === 0) continue;
      bytes += kv.key.length + kv.value.length;
      isFull = kvs.push(kv) === move.MOVE_PAGE_KEYS || bytes >= move.MOVE_PAGE_BYTES;
    }
    const end = read.kvs.at(-1);
    key = read.more && end !== undefined ? after(end.key) : undefined;
  }
  const leases = [...ttls].map(([id, ttlMs]): MovedLease => ({ id, ttlMs }));
  return { kvs, leases: leases.filter(({ id, ttlMs }) => id !== 0n && ttlMs > 0) };
}

function notATarget(): QuorateError {
  return fail("GUARANTEE", {
    object: "etcd",
    what: "cannot be the target of a move, because it cannot store keys with their revisions",
    remedy: "Move to PostgreSQL, to Redis or to a Quorate server.",
  });
}

function writtenAfterClose(): QuorateError {
  return fail("CONFIG", {
    object: "etcd",
    what: "was written to after it was closed, so its copy is incomplete",
    remedy: `Cancel the move. Stop other programs, and let every user read the key ${CLOSED_KEY}. Then move again. For a Quorate server, use quorate://.`,
  });
}
