/**
 * Leadership transfer. The leader stops accepting proposals, brings the target up to date, and
 * tells it to start an election.
 *
 * Invariants:
 * - I1 Once a transfer starts, the leader accepts no proposals until a new term begins or the
 *   transfer times out.
 * - I2 The leader sends `timeoutNow` only when the target has the entire log.
 *
 * Source: Ongaro's dissertation §3.10.
 */
import { failure } from "../../base/errors.ts";
import { isVoter } from "./configuration.ts";
import type { Core } from "./core.ts";
import { mayCampaign, startElection } from "./election.ts";
import type { Admitted } from "./inputs.ts";
import { NOBODY, type MemberId, type MessageOf } from "./messages.ts";

export function beginTransfer(core: Core, to: MemberId): Admitted {
  if (to === core.id || !isVoter(core.log.config, to) || !core.progress.has(to)) {
    const init = {
      object: `raft member ${core.id}`,
      what: `cannot transfer leadership to member ${to}, because the target must be another voter`,
      remedy: "Choose another voter.",
    };
    return { ok: false, failure: failure("INVALID", init) };
  }
  core.transfer = { to, until: core.ticks + core.patience(), asked: false };
  return { ok: true, index: core.log.last, term: core.term };
}

/** Sends `timeoutNow` once the target is up to date. Abandons the transfer on timeout. */
export function advanceTransfer(core: Core): void {
  const { transfer } = core;
  if (transfer === undefined) return;
  const isOver = core.ticks >= transfer.until && core.rules.transferEnds;
  if (isOver || !core.progress.has(transfer.to)) {
    core.transfer = undefined;
    return;
  }
  if (transfer.asked || core.progress.get(transfer.to)?.match !== core.log.last) return;
  core.transfer = { ...transfer, asked: true };
  core.send(transfer.to, { kind: "timeoutNow" });
}

/**
 * Steps down if the sender is a voter whose disk is much faster. If all disks are slow, or the leader
 * is the only voter, an election would gain nothing.
 */
export function yieldToFasterDisk(core: Core, reply: MessageOf<"heartbeatReply">): void {
  const { from, flushTicks } = reply;
  if (!core.isStalled(flushTicks) || !isVoter(core.log.config, from)) return;
  if (core.progress.get(from)?.match === core.log.last) core.send(from, { kind: "timeoutNow" });
  core.becomeFollower(core.term, NOBODY);
}

export function onTimeoutNow(core: Core): void {
  if (mayCampaign(core) && !core.isStalled()) startElection(core, true);
}
