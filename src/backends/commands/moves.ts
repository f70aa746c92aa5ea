/**
 * Performs the steps of a move (`contract/move.ts`) on a server that executes commands.
 *
 * Invariant: the server applies a step only if the phase has not changed since the client read it.
 * A step can therefore be resent after any fault.
 *
 * Cost: one round trip to show or read, and two for any other step.
 */
import { QuorateError } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { awaitReply, type CallState } from "../await-reply.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import {
  requireOlder,
  stateAfter,
  targetHasData,
  targetLacksKeys,
  type MoveChange,
  type MoveRequest,
  type MoveResponse,
  type MoveState,
} from "../../contract/move.ts";
import type { Reply } from "../../contract/requests.ts";
import { keyTooLong } from "../../contract/validate.ts";
import type { ClientOptions } from "./client.ts";
import { int64 } from "./commands.ts";
import { type Dialect, keyValue, type Row, hasNotRun } from "./dialect.ts";

type LeaseRow = readonly [id: string, ttlMs: number];

export interface Shown extends MoveState {
  readonly revision: number;
  readonly tokenBase: number;
  readonly rows: readonly Row[];
  readonly leases: readonly LeaseRow[];
  /** The answer of the step `status`, if it was asked for. */
  readonly status?: object | null | undefined;
}

export interface Change {
  readonly do: MoveChange["kind"];
  readonly from: MoveState;
  readonly to: MoveState;
  readonly revision?: number;
  readonly tokenBase?: number;
  readonly keys?: number;
  readonly rows?: readonly Row[];
  readonly leases?: readonly LeaseRow[];
}

/** Both methods work in every phase, make one attempt, and reject with the driver's error. */
export interface MoveLink {
  /** With `after`, the result has the page after that key. */
  show(request: { readonly after?: string; readonly status?: true }): Promise<Shown>;
  change(request: Change): Promise<Shown | "outdated" | "has data" | "lacks keys">;
}

interface Options extends ClientOptions {
  readonly link: MoveLink;
  readonly closing: AbortSignal;
}

export function performMove(
  options: Options,
  request: MoveRequest,
  call: CallOptions | undefined,
): Promise<MoveResponse> {
  const { clock, label, faults, dialect, closing } = options;
  const abandoned = new AbortController();
  let cause: QuorateError | undefined;
  const send = async (state: CallState, done: (reply: Reply) => void): Promise<void> => {
    const backoff = new Backoff(options, { minMs: 20, maxMs: 1_000 });
    while (!abandoned.signal.aborted)
      try {
        const shown = await attempt(options, request, state, abandoned.signal);
        if (shown !== undefined) return done({ ok: true, response: responseOf(dialect, shown) });
      } catch (error) {
        if (QuorateError.is(error)) return done({ ok: false, failure: error.failure });
        const failure = faults.failureOf(error, label, state.sent ? "indefinite" : "definite");
        if (!faults.isTransient(error) || closing.aborted) return done({ ok: false, failure });
        cause = new QuorateError(failure, error);
        await backoff.pause(abandoned.signal);
      }
  };
  const onAbandon = (): QuorateError | undefined => {
    abandoned.abort();
    return cause;
  };
  return awaitReply(clock, label, request, call, (...given) => void send(...given), onAbandon);
}

/** Returns undefined if nothing was done. */
async function attempt(
  { link, dialect, faults }: Options,
  { step }: MoveRequest,
  state: CallState,
  abandoned: AbortSignal,
): Promise<Shown | undefined> {
  const shown = await link.show(step.kind === "read" ? { after: dialect.encode(step.after) } : {});
  if (step.kind === "show" || step.kind === "read") return shown;
  const from = { phase: shown.phase, id: shown.id, other: shown.other };
  const to = stateAfter(from, step);
  if (to === from && step.kind !== "load" && from.phase !== "discarding") return shown;
  const change = { do: step.kind, from, to, ...fieldsOf(dialect, step, shown) };
  if (abandoned.aborted) return undefined;
  const wasSent = state.sent;
  state.sent = true;
  try {
    const reply = await link.change(change);
    if (reply === "has data") throw targetHasData();
    if (reply === "lacks keys") throw targetLacksKeys(from);
    return reply === "outdated" ? undefined : reply;
  } catch (error) {
    if (hasNotRun(faults, error) || !faults.isTransient(error)) state.sent = wasSent;
    throw error;
  }
}

function fieldsOf(
  { encode, encodeValue, keyBytesMax }: Dialect,
  step: MoveChange,
  shown: Shown,
): Partial<Change> {
  if (step.kind === "begin") return { revision: step.revision, tokenBase: step.tokenBase };
  if (step.kind === "open") return { keys: step.keys };
  if (step.kind !== "load") return {};
  requireOlder(step, shown.revision);
  const rows = step.kvs.map(({ key, value, createRevision, modRevision, version, lease }): Row => {
    if (key.length > keyBytesMax) throw keyTooLong(key, keyBytesMax);
    return [encode(key), encodeValue(value), createRevision, modRevision, version, int64(lease)];
  });
  return { rows, leases: step.leases.map(({ id, ttlMs }) => [int64(id), ttlMs]) };
}

function responseOf(dialect: Dialect, shown: Shown): MoveResponse {
  const { phase, id, other, revision, tokenBase } = shown;
  const kvs = shown.rows.map((row) => keyValue(dialect, row));
  const leases = shown.leases.map(([lease, ttlMs]) => ({ id: BigInt(lease), ttlMs }));
  return { phase, id, other, revision, tokenBase, kvs, leases };
}
