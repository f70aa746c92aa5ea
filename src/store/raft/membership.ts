/**
 * Membership changes.
 *
 * Invariants:
 * - I1 A configuration takes effect as soon as it is in the log, even before it is committed.
 * - I2 A change starts only after the previous change is committed. The leader must also have
 *   committed an entry in its own term. Otherwise, single-server changes by two leaders could
 *   produce disjoint majorities.
 * - I3 A learner is promoted only if it is at most `Core.patience` behind the leader.
 * - I4 A leader steps down when its own removal is committed, and asks a fully caught-up voter to
 *   take over.
 *
 * Source: Ongaro's dissertation §4, and his note on single-server changes (raft-dev, 2015).
 */
import { failure, type Failure } from "../../base/errors.ts";
import { applyChange, encodeConfiguration, isVoter, type Change } from "./configuration.ts";
import type { Core } from "./core.ts";
import type { Admitted } from "./inputs.ts";
import { NOBODY, type Configuration } from "./messages.ts";
import { appendAsLeader } from "./replication.ts";

export function proposeChange(core: Core, change: Change, context?: Uint8Array): Admitted {
  const config = configAfter(core, change);
  if ("ok" in config) return config;
  const index = appendAsLeader(core, "config", encodeConfiguration(config, context));
  return { ok: true, index, term: core.term };
}

/** Returns the configuration that `change` would produce, or an error if it is not allowed now. */
export function configAfter(
  core: Core,
  change: Change,
): Configuration | (Admitted & { readonly ok: false }) {
  const { log } = core;
  if (core.rules.changeNeedsOwnTerm && log.commit < core.termStart)
    return notYet(core, "has not yet committed an entry in its term");
  if (core.rules.oneChangeAtATime && log.configIndex > log.commit)
    return notYet(core, "is still changing its members");
  const config = applyChange(log.config, change);
  if ("wrong" in config) return { ok: false, failure: invalid(core, config.wrong) };
  if (change.kind === "promote" && core.rules.promotesCaughtUp) {
    const isReady = core.progress.get(change.member)?.isCaughtUp(core.ticks, core.patience());
    if (isReady !== true)
      return notYet(core, `cannot promote member ${change.member}, which has not caught up`);
  }
  return config;
}

function notYet(core: Core, what: string): Admitted & { readonly ok: false } {
  const init = { object: `raft member ${core.id}`, what, remedy: "Try again in a moment." };
  return { ok: false, failure: failure("CONTENTION", init) };
}

function invalid(core: Core, what: string): Failure {
  return failure("INVALID", {
    object: `raft member ${core.id}`,
    what: `refuses the change: ${what}`,
    remedy: "List the members and correct the change.",
  });
}

/**
 * Completes a committed membership change on the leader. Returns true if the leader stepped down.
 */
export function afterCommit(core: Core): boolean {
  const { log } = core;
  if (log.configIndex > log.commit) return false;
  if (isVoter(log.config, core.id)) return false;
  handOver(core);
  core.becomeFollower(core.term, NOBODY);
  return true;
}

function handOver(core: Core): void {
  for (const member of core.log.config.voters) {
    if (core.progress.get(member)?.match !== core.log.last) continue;
    core.send(member, { kind: "timeoutNow" });
    return;
  }
}
