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
import type { MemberId } from "./messages.ts";

export function beginTransfer(core: Core, to: MemberId): Admitted {
  if (to === core.id || !isVoter(core.log.config, to) || !core.progress.has(to)) {
    const init = {
      object: `raft member ${core.id}`,
      what: `cannot transfer leadership to member ${to}, because the target must be another voter`,
      remedy: "Choose another voter.",
    };
    return { ok: false, failure: failure("INVALID", init) };
  }
  core.transfer = { to, until: core.ticks + core.options.electionTicks, asked: false };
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

export function onTimeoutNow(core: Core): void {
  if (mayCampaign(core) && !core.isStalled) startElection(core, true);
}
