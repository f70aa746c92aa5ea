/**
 * Linearizable reads without log entries (ReadIndex). The leader confirms its leadership and
 * returns the index at which the read may be served.
 *
 * Invariants:
 * - I1 A read's index covers every entry committed before the read began. A leader knows that index
 *   only after committing in its own term.
 * - I2 Leadership is confirmed by a quorum's replies to a heartbeat sent after the read began.
 *
 * Source: Ongaro's dissertation §6.4.
 */
import { assert } from "../../base/assert.ts";
import type { Core } from "./core.ts";
import type { MessageOf } from "./messages.ts";
import { heartbeat } from "./replication.ts";

export function requestRead(core: Core, id: number): void {
  assert(core.role === "leader", "only a leader confirms reads");
  core.reads.add(id, core.log.commit);
}

export function onRoundReply(core: Core, reply: MessageOf<"heartbeatReply">): void {
  if (reply.round > 0 && reply.round <= core.reads.round)
    core.reads.recordReply(reply.from, reply.round);
}

/**
 * Releases the reads for which leadership is confirmed, and starts a heartbeat round if more reads
 * are waiting.
 */
export function advanceReads(core: Core): void {
  const { reads, log } = core;
  if (core.rules.readNeedsOwnTerm && log.commit < core.termStart) return;
  if (reads.isOpen && isRoundConfirmed(core)) release(core, reads.confirm());
  if (!reads.isDue) return;
  reads.begin();
  if (isRoundConfirmed(core)) release(core, reads.confirm());
  else heartbeat(core);
}

function isRoundConfirmed(core: Core): boolean {
  if (!core.rules.readNeedsQuorum) return true;
  return core.isQuorum((member) => member === core.id || core.reads.hasReplied(member));
}

function release(
  core: Core,
  reads: readonly { readonly id: number; readonly index: number }[],
): void {
  // A read may have waited for the term's first entry to commit. The read's index must then include
  // that entry.
  const least = core.rules.readNeedsOwnTerm ? core.termStart : 0;
  for (const { id, index } of reads) core.readsDone.push({ id, index: Math.max(index, least) });
}
