/**
 * Moves all data from a source to a target (`docs/internals/spec/moving.md`):
 *
 *     close the source → copy → wait for sessions → verify → finish the source → open the target
 *
 * Invariants:
 * - I1 All progress is stored in the source and the target. A restarted or concurrent command reads
 *   their phases and continues from there.
 * - I2 The target opens only after `finish`, and a finished source never opens again.
 * - I3 `finish` is sent only after this command has waited for the sessions and then verified the
 *   copy. It is sent right after verifying, because a target that restarts may lose its last pages.
 * - I4 A loading target is discarded only if its source has left that move. No id is used twice.
 * - I5 `open` carries the expected key count. If the target lost pages, the command reloads them.
 */
import { asFailure, fail, QuorateError } from "../../base/errors.ts";
import { type Clock, sleep } from "../../base/ports/clock.ts";
import { plural } from "../../base/plural.ts";
import { isServing, OTHER_LENGTH_MAX } from "../../contract/move.ts";
import { readAdapted } from "./adapt.ts";
import { carry, sessionTtlOf } from "./carry.ts";
import { type Finding, findingsOf } from "./findings.ts";
import {
  newMoveId,
  type SideState,
  sidesOf,
  type Source,
  type Target,
  targetName,
} from "./side.ts";
import { Survey } from "./survey.ts";

export interface Move {
  readonly source: Source;
  readonly target: Target;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
  /** Set by `--target-is-lost`: the user confirms that the earlier target no longer exists. */
  readonly isTargetLost?: boolean | undefined;
  /** Reports the start of a step. */
  readonly note: (line: string) => void;
  /** Returns a function that reports how many keys a step has handled. */
  readonly progress: (verb: string) => (keys: number) => void;
}

/** In the stage `new`, the source has not been closed yet. */
type Stage = "new" | "begun" | "done";
interface Position {
  readonly stage: Stage;
  readonly from: SideState;
}

/** The maximum number of retries after a conflict, as when another command changes a phase. */
const CONFLICTS_MAX = 8;
/** Lengthens the wait by 2 %, in case a holder's clock runs slower than ours. */
const DRIFT = 1.02;

/** Returns how far the move has come. Throws CONFIG if these two sides cannot take part in it. */
export async function locate({ source, target, isTargetLost }: Move): Promise<Position> {
  let [to, from, again] = [await target.state(), await source.state(), await target.state()];
  while (to.id !== again.id || to.phase !== again.phase)
    [to, from, again] = [again, await source.state(), await target.state()];
  if (from.identity === to.identity && from.id === to.id && from.phase === to.phase)
    throw refuse(target, `is the same store as ${source.label}`, "Give another store.");
  if (isTargetLost === true && from.phase !== "moved")
    throw refuse(source, "has not moved, so it has lost no target", "Omit --target-is-lost.");
  if (isServing(from)) {
    if (isServing(to) || isAbandoned(from, to)) return { stage: "new", from };
    throw refuse(target, `takes part in a move with ${to.other}`, "Give an empty store.");
  }
  if (from.phase !== "closed" && from.phase !== "moved")
    throw refuse(source, `is still loading ${from.other}`, "Finish or cancel that move first.");
  if (to.id === from.id && to.phase === "loading") return { stage: "begun", from };
  if (to.id === from.id && to.phase === "opened") return { stage: "done", from };
  const canBegin = from.phase === "closed" || target.kind === "export";
  if (canBegin && to.id !== from.id && isServing(to) && sidesOf(from.id).target === targetName(to))
    return { stage: "begun", from };
  if (isTargetLost === true && to.phase === "none") return { stage: "begun", from };
  throw from.phase === "moved"
    ? refuse(source, `has moved to ${from.other}, which is not this target`, USE_OR_RESCUE)
    : refuse(source, `is moving to ${from.other}, which is not this target`, FINISH_OR_CANCEL);
}

const FINISH_OR_CANCEL = "Run the command of that move again to finish it, or with --cancel.";
const USE_OR_RESCUE =
  "Use that one. If it is gone for good, get the data with quorate export --target-is-lost.";

function refuse({ label }: Source | Target, what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object: label, what, remedy });
}

/** Reports whether the target holds a copy from a cancelled move. Read `to` before `from`. */
function isAbandoned(from: SideState, to: SideState): boolean {
  const isUnfinished = to.phase === "loading" || to.phase === "discarding";
  return isUnfinished && isServing(from) && sidesOf(to.id).source === from.identity;
}

/** Reads the source, and finds reasons to refuse the move. It changes nothing. */
export async function inspect(
  { source, target, clock, progress }: Move,
  verb: string,
  nowMs: number = clock.wallMs(),
): Promise<{ readonly data: Survey; readonly findings: readonly Finding[] }> {
  const data = await new Survey(target.kind, nowMs).addAll(readAdapted(source), progress(verb));
  return { data, findings: await judge({ source, target }, data) };
}

export async function judge(
  { source, target }: Pick<Move, "source" | "target">,
  data: Survey,
): Promise<readonly Finding[]> {
  const findings = findingsOf(data, await source.facts(), await target.facts(), target.kind);
  if (!(await hasOwnData(target))) return findings;
  const remedy = "Give an empty store, and keep its clients away until the move has ended.";
  return [{ refuses: true, what: "the target already has data", remedy }, ...findings];
}

async function hasOwnData(target: Target): Promise<boolean> {
  const before = await target.state();
  if (!isServing(before)) return false;
  for await (const _ of target.read()) return (await target.state()).id === before.id;
  return false;
}

/** Throws CONFIG for the first finding that refuses the move. */
export function requireFit({ source }: Move, findings: readonly Finding[]): void {
  const found = findings.find(({ refuses }) => refuses);
  if (found !== undefined) throw refuse(source, `cannot move, because ${found.what}`, found.remedy);
}

/**
 * Runs the rest of the move. If the target cannot take the data, it opens the source again and
 * throws a definite error. Any other error is indefinite, and leaves a move that can be continued.
 */
export async function run(move: Move): Promise<void> {
  let id: string | undefined;
  for (let conflicts = 0; ; conflicts++) {
    try {
      if (id === undefined && (await locate(move)).stage === "new") id = await close(move);
      const { stage, from } = await locate(move);
      if (stage === "done") return;
      if (stage === "new" || (id ??= from.id) !== from.id)
        throw refuse(move.source, "was opened again by another command", "Start a new move.");
      return await complete(move, from);
    } catch (error) {
      const isConflict = QuorateError.is(error, "INVALID") && "phase" in error.details;
      if (isConflict && conflicts < CONFLICTS_MAX) continue;
      if (id === undefined && QuorateError.is(error) && error.outcome === "definite") throw error;
      if ((await locate(move).catch(() => undefined))?.stage === "done") return;
      if (!isFinal(error) || !(await cancel(move, id).catch(() => false))) throw unfinished(error);
      throw error;
    }
  }
}

/** Reports whether a retry would fail too, and so would only keep the source's clients waiting. */
function isFinal(error: unknown): boolean {
  const noRoom = ["QUOTA", "TOO_LARGE"] as const;
  const unfit = ["CONFIG", "DAMAGED", "LAYOUT", "GUARANTEE", "PERMISSION_DENIED"] as const;
  return [...noRoom, ...unfit].some((code) => QuorateError.is(error, code));
}

function unfinished(error: unknown): QuorateError {
  const { code, object, what, remedy } = asFailure(error, "move");
  const next = "Run the same command again to finish the move, or add --cancel.";
  // The remedy of a transient error is about one request, and may say that nothing has happened.
  const advice = isFinal(error) ? `${remedy} ${next}` : next;
  const about = { object, what: `${what}; the source may still be closed`, remedy: advice };
  // Replace CONFIG and INVALID, because these codes normally mean that nothing was done.
  const kept = code === "CONFIG" || code === "INVALID" ? "UNAVAILABLE" : code;
  return fail(kept, { ...about, outcome: "indefinite" }, error);
}

/** Closes the source, and returns the id of the new move. */
async function close(move: Move): Promise<string> {
  const { source, target, note } = move;
  await discardAbandoned(move);
  const id = newMoveId(await source.state(), await target.state());
  if (source.kind !== "export") note(`closing ${source.label}`);
  await source.change({ kind: "close", id, other: storedLabel(target) });
  return id;
}

/**
 * Truncates a label to the length that a store accepts, and replaces control characters. A
 * cluster's URL can be long, and a path can contain any character.
 */
function storedLabel({ label }: Source | Target): string {
  return label.slice(0, OTHER_LENGTH_MAX).replaceAll(/\p{C}/gu, "?");
}

async function complete(move: Move, { id, revision, tokenBase, phase }: SideState): Promise<void> {
  const { source, target, clock, signal, note } = move;
  const closedAtMs = clock.monotonicMs();
  let copied: Copied;
  if (phase === "moved" && target.kind !== "export") {
    // The copy was verified (I3), but the target may have restarted since.
    copied = await copy(move, id, (await target.state()).revision);
  } else {
    const other = storedLabel(source);
    await target.begin({ kind: "begin", id, other, revision, tokenBase }, await source.facts());
    copied = await copy(move, id);
    const leftMs = closedAtMs + copied.sessionTtlMs * DRIFT - clock.monotonicMs();
    if (leftMs > 0) note(`waiting ${Math.ceil(leftMs / 1_000)} s for the sessions to expire`);
    await sleep(clock, Math.max(0, leftMs), signal);
    if (signal?.aborted === true)
      throw fail("ABORTED", { object: "move", what: "was interrupted", remedy: FINISH_OR_CANCEL });
    await verify(move, id);
    await source.change({ kind: "finish", id });
  }
  note(`${target.kind === "export" ? "completing" : "opening"} ${target.label}`);
  await target.end({ kind: "open", id, keys: copied.carried });
}

interface Copied {
  /** The longest TTL of a session. */
  readonly sessionTtlMs: number;
  /** The number of keys and rows that the target must have. */
  readonly carried: number;
}

/**
 * Copies the data. Pages are loaded in key order, so the copy resumes after the target's last key.
 * Skips keys modified at or after `newRevision`, as other programs can still write to etcd.
 */
async function copy(move: Move, id: string, newRevision = Infinity): Promise<Copied> {
  const { source, target, note, progress } = move;
  let [last, keys, sessionTtlMs, carried] = ["", 0, 0, 0];
  for await (const batch of target.read())
    if (batch.kind === "keys") last = batch.kvs.at(-1)?.key ?? last;
  note(last === "" ? "copying" : "copying the rest");
  const report = progress("copied");
  for await (const batch of readAdapted(source)) {
    let [rest, isLoaded] = [batch, false];
    if (batch.kind === "keys") {
      report((keys += batch.kvs.length));
      sessionTtlMs = Math.max(sessionTtlMs, sessionTtlOf(batch));
      const kvs = batch.kvs.filter(({ modRevision }) => modRevision < newRevision);
      isLoaded = kvs.every(({ key }) => key <= last);
      rest = { ...batch, kvs };
    }
    for (const part of carry(rest, target.kind)) {
      carried += part.kind === "keys" ? part.kvs.length : part.rows.length;
      if (!isLoaded) await target.load(id, part);
    }
  }
  return { sessionTtlMs, carried };
}

/**
 * Compares both sides, and repeats the plan's checks. Clients may have added data after the plan
 * was made and before the source was closed.
 */
async function verify(move: Move, id: string): Promise<void> {
  const { target, clock, note } = move;
  note("verifying");
  const nowMs = clock.wallMs();
  const { data, findings } = await inspect(move, "verified", nowMs);
  const copied = await new Survey(target.kind, nowMs).addAll(target.read());
  // This throws if another command has opened or discarded the target meanwhile.
  await target.load(id, { kind: "keys", kvs: [], leases: [] });
  requireFit(move, findings);
  if (copied.digest === data.digest) return;
  throw fail("DAMAGED", {
    object: target.label,
    what: `differs from the source, with ${plural(copied.keys, "key")} of ${data.keys}`,
    remedy: "Check that no other program writes to either store, and start the move again.",
    outcome: "definite",
  });
}

/**
 * Opens the source again, and deletes the copy. Returns false if it is too late, because the source
 * has moved. With `id`, it leaves any other move alone.
 */
export async function cancel(
  move: Pick<Move, "source" | "note"> & { readonly target?: Target | undefined },
  id?: string,
): Promise<boolean> {
  const { source, target, note } = move;
  const from = await source.state();
  if (from.phase === "moved") return false;
  if (from.phase === "loading" || from.phase === "discarding")
    throw refuse(source, `is the target of a move from ${from.other}`, "Give that as the source.");
  if (from.phase === "closed" && (id ?? from.id) === from.id) {
    await source.change({ kind: "reopen", id: from.id });
    if (source.kind !== "export") note(`${source.label} is open again`);
  }
  if (target !== undefined) await discardAbandoned({ source, target, note });
  return true;
}

async function discardAbandoned(move: Pick<Move, "source" | "target" | "note">): Promise<void> {
  const to = await move.target.state();
  if (!isAbandoned(await move.source.state(), to)) return;
  move.note(`deleting the unfinished copy in ${move.target.label}`);
  await move.target.end({ kind: "discard", id: to.id });
}
