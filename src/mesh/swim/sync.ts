/**
 * Repairs what gossip has missed. In a sync, two members exchange their tables over a stream
 * (push-pull). A member joins with a sync, and a sync ends a partition.
 *
 * Invariants:
 * - Members with equal views exchange only a hash.
 * - A member tries at most one lost address in each retry interval, however many there are.
 * - Other members can make this one start at most one sync in each probe interval.
 * - A sync has at most three packets: a table, a table with objections, and objections.
 *
 * Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987), §1.3.
 */
import { draw, intervalMs, isLive, packetOf, reportOf, send, type Core } from "./core.ts";
import { spread } from "./gossip.ts";
import { MEMBERS_MAX, type Report } from "./messages.ts";
import { hashOf, learn, outranks } from "./table.ts";

/** The most seeds that get a sync at once. The retries reach the others. */
const SEEDS_AT_ONCE = 8;
/** How many members try one lost address in a retry interval, at most and on average. */
const RETRIES_PER_ADDRESS = 8;
/** In a larger mesh, the interval between digests grows with the logarithm of the size. */
const SMALL_MESH = 32;

export function join(core: Core, addresses: readonly string[]): void {
  const tried = new Set(core.live.size === 0 ? [] : core.seeds);
  core.seeds = [...new Set(addresses)].slice(0, MEMBERS_MAX);
  const untried = lostSeeds(core).filter((address) => !tried.has(address));
  for (const address of draw(core, untried, SEEDS_AT_ONCE)) sendTable(core, address, true, []);
}

export function syncDueMs(core: Core): number {
  const hasLost = core.rules.retriesLost && core.seeds.length + core.dead.size > 0;
  return Math.min(core.nextDigestMs, hasLost ? core.nextRetryMs : Infinity);
}

export function syncIfDue(core: Core): void {
  if (core.nextDigestMs <= core.nowMs) {
    const scale = 1 + Math.max(0, Math.ceil(Math.log2((core.live.size + 1) / SMALL_MESH)));
    core.nextDigestMs = core.nowMs + scale * intervalMs(core, "sync");
    for (const { address } of draw(core, [...core.live.values()], 1)) sendDigest(core, address);
  }
  if (core.nextRetryMs <= core.nowMs && core.rules.retriesLost) {
    core.nextRetryMs = core.nowMs + intervalMs(core, "retry");
    retryLost(core);
  }
}

function retryLost(core: Core): void {
  const dead = [...core.dead.values()].filter(({ state }) => state === "dead");
  // Seeds get half of the attempts, so that many dead members do not crowd them out.
  const lists = [lostSeeds(core), dead.map(({ address }) => address)];
  const filled = lists.filter(({ length }) => length > 0);
  const [list = []] = draw(core, filled, 1);
  if (core.random(core.live.size + 1) >= RETRIES_PER_ADDRESS * list.length) return;
  for (const address of draw(core, list, 1)) sendDigest(core, address);
}

function lostSeeds(core: Core): string[] {
  const lost = new Set(core.seeds);
  lost.delete(core.me.address);
  for (const { address } of core.live.values()) lost.delete(address);
  return [...lost];
}

function viewHash(core: Core): number {
  return (core.liveHash ^ hashOf(core.me)) >>> 0;
}

function sendDigest(core: Core, to: string): void {
  send(core, to, packetOf(core, { kind: "digest", hash: viewHash(core) }), true);
}

export function receiveDigest(core: Core, from: string, hash: number): void {
  if (hash !== viewHash(core)) startSync(core, from);
}

/** Starts a sync with a member whose view differs from this one's. */
export function startSync(core: Core, to: string): void {
  if (core.nowMs < core.nextSyncMs || core.status !== "running") return;
  core.nextSyncMs = core.nowMs + core.probeIntervalMs;
  sendTable(core, to, true, []);
}

function sendTable(core: Core, to: string, wantsReply: boolean, objections: Report[]): void {
  const reports = [core.me, ...core.live.values(), ...objections];
  send(core, to, packetOf(core, { kind: "sync", wantsReply }, reports), true);
}

export function receiveSync(
  core: Core,
  from: string,
  reports: readonly Report[],
  wantsReply: boolean,
): void {
  const wasAlone = core.live.size === 0;
  for (const report of reports) {
    // The sender may have declared this death long ago, behind a partition.
    const isDoubted = report.state === "dead" && core.rules.doubtsDeaths;
    const known = core.live.get(report.name);
    learn(core, isDoubted && known !== undefined ? { ...report, state: "suspect" } : report);
  }
  core.hasSynced = true;
  if (wasAlone) {
    // The others know each other. Only this member is news to them.
    core.news.clear();
    spread(core, core.me);
  }
  // The sender must hear which of its live members count as dead here, so that they can refute.
  const objections = new Set<Report>();
  for (const report of reports) {
    const known = reportOf(core, report.name);
    if (known !== undefined && !isLive(known) && isLive(report) && outranks(known, report))
      objections.add(known);
  }
  if (wantsReply) sendTable(core, from, false, [...objections]);
  else if (objections.size > 0)
    send(core, from, packetOf(core, { kind: "sync", wantsReply }, [...objections]), true);
}
