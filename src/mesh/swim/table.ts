/**
 * Applies reports to the table of members: precedence, suspicion and refutation.
 *
 * Invariants:
 * - The stored report of a name is replaced only by one that outranks it, or that adds accusers.
 * - Bad news about one start never affects another start that is live.
 * - A member is declared dead only after this member has suspected it for a while.
 * - Of two live processes with one name, the one that started earlier gives up.
 *
 * Sources: SWIM §4.2; Lifeguard §IV.B.
 */
import { must } from "../../base/assert.ts";
import { hashKey } from "../../structures/hash.ts";
import { changeSlowdown, isLive, reportOf, trim, type Core, type Suspicion } from "./core.ts";
import { spread } from "./gossip.ts";
import {
  DEAD_MAX,
  INCARNATION_MAX,
  MEMBERS_MAX,
  STARTS_MAX,
  STATES,
  type Report,
} from "./messages.ts";

/** The shortest suspicion in a small mesh, in probe intervals. */
const SUSPICION_INTERVALS = 4;
/** How many times longer a suspicion lasts if nobody confirms it. */
const UNCONFIRMED_FACTOR = 6;
/** The number of confirmations that give the shortest suspicion. */
const CONFIRMATIONS = STARTS_MAX - 1;
/** How often a member outranks starts that claim to be later, before it gives up its name. */
const CONTESTS_MAX = 8;
/** Outranking another start by this much also covers its reports that are still on their way. */
const CONTEST_LEAD = 1_000;

type Rank = Pick<Report, "incarnation" | "startId" | "state">;

/** A total order on the reports about one name. */
export function outranks(a: Rank, b: Rank): boolean {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation;
  if (a.startId !== b.startId) return a.startId > b.startId;
  return STATES.indexOf(a.state) > STATES.indexOf(b.state);
}

/** Covers all that a view shows, so that a corrupted copy of a report leads to a sync. */
export function hashOf({ name, startId, incarnation, state, address, tags }: Report): number {
  return hashKey("mesh", JSON.stringify([name, startId, incarnation, state, address, tags]))[0];
}

/** Applies a report from another member or from a failed probe, and gossips what has changed. */
export function learn(core: Core, report: Report): void {
  if (report.name === core.me.name) return defend(core, report);
  const known = reportOf(core, report.name);
  if (known === undefined || !isLive(known)) {
    if (known === undefined || outranks(report, known)) store(core, report);
  } else if (report.startId !== known.startId && report.state !== "alive") {
    // The known start may be the newer one. If it has ended, a probe will find that out.
  } else if (outranks(report, known)) {
    if (report.state === "dead" && core.rules.doubtsDeaths) doubt(core, report, known);
    else store(core, report);
  } else if (report.state === "suspect" && !outranks(known, report)) {
    const accusers = [...new Set([...known.accusers, ...report.accusers])].slice(0, STARTS_MAX);
    if (accusers.length > known.accusers.length) store(core, { ...known, accusers });
  }
}

/**
 * Handles the reported death of a live member. The report may come from the other side of a
 * partition that has just ended, so the member first gets time to refute it.
 */
function doubt(core: Core, report: Report, known: Report): void {
  const suspected: Report = { ...report, state: "suspect", accusers: [] };
  if (outranks(suspected, known)) store(core, suspected);
  const suspicion = must(core.suspicions.get(report.name), "a suspect has a suspicion");
  if (core.nowMs - suspicion.sinceMs >= shortestSuspicionMs(core) / 2) store(core, report);
  else suspicion.isDeclared = true;
}

function store(core: Core, report: Report): void {
  const { name } = report;
  const before = core.live.get(name);
  if (before === undefined && isLive(report) && core.live.size + 1 >= MEMBERS_MAX) {
    core.counts.dropped++;
    return;
  }
  if (before !== undefined) core.liveHash ^= hashOf(before);
  core.dead.delete(name);
  if (isLive(report)) {
    core.live.set(name, report);
    core.liveHash ^= hashOf(report);
    // A new member joins the current pass of probes. The bound lets the pass end under churn.
    if (before === undefined && core.unprobed.length < core.live.size) core.unprobed.push(name);
  } else {
    core.live.delete(name);
    core.streamOnly.delete(name);
    core.dead.set(name, report);
    trim(core.dead, DEAD_MAX);
  }
  const isNew = before === undefined ? isLive(report) : outranks(report, before);
  if (report.state !== "suspect") core.suspicions.delete(name);
  else if (isNew) core.suspicions.set(name, { sinceMs: core.nowMs, isDeclared: false });
  if (isNew) core.output.changes.push(report);
  spread(core, report);
}

/** Handles a report about this member's own name. */
function defend(core: Core, report: Report): void {
  const { me } = core;
  if (core.status !== "running" || outranks(me, report)) return;
  if (!outranks(report, me)) {
    // Only a higher incarnation replaces a corrupted copy of this member's report.
    if (hashOf(report) !== hashOf(me)) announce(core, {}, me.incarnation);
    return;
  }
  if (report.startId === me.startId) {
    core.counts.refutations++;
    changeSlowdown(core, 1);
    return announce(core, {}, report.incarnation);
  }
  if (core.rules.outranksOtherStarts) contest(core, report);
}

/** Handles a report about another start of this member's name, which may or may not be running. */
function contest(core: Core, report: Report): void {
  const { me } = core;
  const isLater =
    (report.startedAtMs - me.startedAtMs || (report.startId > me.startId ? 1 : -1)) > 0;
  if (report.state === "alive") {
    if (isLater) core.contests++;
    // A start that names this one as its rival has run at the same time. Three or more processes
    // can outrank each other in a circle without that proof, so the contests are counted too.
    if (report.rivals.includes(me.startId) || (isLater && core.contests > CONTESTS_MAX)) {
      core.output.conflicts.push(report);
      if (isLater) {
        core.status = "displaced";
        return;
      }
    }
  }
  const rivals = [...new Set([report.startId, ...me.rivals])].slice(0, STARTS_MAX);
  announce(core, { rivals }, report.incarnation + CONTEST_LEAD);
}

/** Changes this member's own report, and gossips it with an incarnation above `above`. */
export function announce(core: Core, change: Partial<Report>, above: number): void {
  core.me = { ...core.me, ...change, incarnation: Math.min(above + 1, INCARNATION_MAX) };
  spread(core, core.me);
}

/** Returns when the first suspect will be declared dead. */
export function deathDueMs(core: Core): number {
  let dueMs = Infinity;
  for (const [name, suspicion] of core.suspicions)
    dueMs = Math.min(dueMs, endOf(core, name, suspicion));
  return dueMs;
}

export function declareDeaths(core: Core): void {
  for (const [name, suspicion] of core.suspicions) {
    if (endOf(core, name, suspicion) > core.nowMs) continue;
    store(core, { ...suspectOf(core, name), state: "dead", accusers: [] });
  }
}

function endOf(core: Core, name: string, { sinceMs, isDeclared }: Suspicion): number {
  let factor = 1;
  // In a smaller mesh, too few members could confirm.
  if (core.rules.awareSuspicion && !isDeclared && core.live.size > CONFIRMATIONS) {
    const accusers = Math.max(1, suspectOf(core, name).accusers.length);
    const confirmed = Math.log(accusers) / Math.log(CONFIRMATIONS + 1);
    factor = UNCONFIRMED_FACTOR - (UNCONFIRMED_FACTOR - 1) * confirmed;
  }
  return Math.max(sinceMs + Math.round(factor * shortestSuspicionMs(core)), core.graceUntilMs);
}

function shortestSuspicionMs(core: Core): number {
  if (!core.rules.suspectsFirst) return 0;
  return SUSPICION_INTERVALS * Math.max(1, Math.log10(core.live.size + 1)) * core.probeIntervalMs;
}

function suspectOf(core: Core, name: string): Report {
  return must(core.live.get(name), "a suspect is live");
}
