/**
 * Bugs that are known from systems like this one. The general randomized checks must find each of
 * them.
 *
 * The prefix of an id names the area: E elections, G log, M membership, N snapshots, R reads,
 * K leases and locks, W watches, D storage, X the executor, T `transact`, P two-phase commit,
 * S sagas, A groups, L topics, C their consumers, V windows, U documents, Q the quorum store,
 * F failure detection, SQL the PostgreSQL backend, LUA the Redis backend.
 */
import type { SagaRules } from "../../../src/mechanisms/agreement/saga/machine.ts";
import type { Rules as SwimRules } from "../../../src/mesh/swim/rules.ts";
import type { Rules } from "../../../src/store/raft/rules.ts";
import type { Edit, Server } from "../../backends/injected-bugs.ts";
import type { Wrap } from "../../support/wrapped.ts";
import type { Injection } from "../../support/cluster/injection.ts";
import type { Safeguards } from "../../support/executor/store.ts";
import type { PeersPatch } from "../../support/quorum/replicas.ts";
import * as agreement from "../../mechanisms/agreement/injected-bugs.ts";
import * as consumers from "../../mechanisms/ordering/topic/consumer/injected-bugs.ts";
import * as disks from "./disks.ts";
import * as documents from "../../mechanisms/convergence/document/injected-bugs.ts";
import * as drivers from "./drivers.ts";
import * as group from "../../mechanisms/assignment/group/injected-bugs.ts";
import * as networks from "./networks.ts";
import * as topics from "../../mechanisms/ordering/topic/injected-bugs.ts";
import * as windows from "../../mechanisms/aggregation/windows/injected-bugs.ts";

export type InjectedBug = { readonly id: string; readonly title: string } & (
  | { readonly swarm: "clusters"; readonly injection: Injection }
  | { readonly swarm: "raft"; readonly rules: Partial<Rules> }
  | { readonly swarm: "executors"; readonly safeguards: Partial<Safeguards> }
  | { readonly swarm: "transact" | "two-phase" | "topics" | "windows"; readonly wrap: Wrap }
  | { readonly swarm: "swim"; readonly rules: Partial<SwimRules> }
  | { readonly swarm: "sagas"; readonly rules: Partial<SagaRules> }
  | { readonly swarm: "groups" | "consumers" | "documents"; readonly wrap: Wrap }
  | { readonly swarm: "quorum"; readonly patch: PeersPatch }
  | { readonly swarm: Server; readonly edit: Edit }
);

/**
 * Reports whether the bug is in a model that the tests use in place of shipped code. Finding it
 * shows that the check works, but says nothing about the code that the model stands for.
 */
export function isInModel(bug: InjectedBug): boolean {
  return bug.swarm === "executors" || (bug.swarm === "clusters" && "clients" in bug.injection);
}

/** Defines a bug for the simulation of whole servers and their clients. */
function inCluster(id: string, title: string, injection: Injection): InjectedBug {
  return { id, title, swarm: "clusters", injection };
}

/** Defines a bug for the simulation of Raft alone, which reaches rare message orders sooner. */
function inRaft(id: string, title: string, rules: Partial<Rules>): InjectedBug {
  return { id, title, swarm: "raft", rules };
}

/** Defines a bug for the simulation of SWIM. */
function inSwim(id: string, title: string, rules: Partial<SwimRules>): InjectedBug {
  return { id, title, swarm: "swim", rules };
}

/** Defines a bug in the model store on which the executor's simulation runs. */
function inExecutor(id: string, title: string, safeguards: Partial<Safeguards>): InjectedBug {
  return { id, title, swarm: "executors", safeguards };
}

/** Defines a bug in the clients of the simulation of `transact`. */
function inTransact(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "transact", wrap };
}

/** Defines a bug in the members of the simulation of a group. */
function inGroup(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "groups", wrap };
}

/** Defines a bug in the clients of the simulation of two-phase commit. */
function inTwoPhase(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "two-phase", wrap };
}

/** Defines a bug in the members of the simulation of a topic's groups. */
function inConsumer(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "consumers", wrap };
}

/** Defines a bug in the producers of the simulation of a topic. */
function inTopic(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "topics", wrap };
}

/** Defines a bug in the workers of the simulation of windows. */
function inWindows(id: string, title: string, wrap: Wrap): InjectedBug {
  return { id, title, swarm: "windows", wrap };
}

/** Defines a bug in the state machine of a saga's run. */
function inSaga(id: string, title: string, rules: Partial<SagaRules>): InjectedBug {
  return { id, title, swarm: "sagas", rules };
}

/** Defines a bug in the SQL functions of the PostgreSQL backend. */
function inSql(id: string, title: string, edit: Edit): InjectedBug {
  return { id, title, swarm: "postgres", edit };
}

/** Defines a bug in the script of the Redis backend. */
function inLua(id: string, title: string, edit: Edit): InjectedBug {
  return { id, title, swarm: "redis", edit };
}

export const INJECTED_BUGS: readonly InjectedBug[] = [
  inCluster("E1", "a member votes twice in one term", { raft: { freeToVote: () => true } }),
  inRaft("E2", "a member replies before its term and vote are flushed", {
    termAndVoteFirst: false,
  }),
  inCluster("E3", "a partitioned member raises its term without a pre-vote", {
    raft: { usesPreVote: false },
  }),
  inCluster("E4", "a leader without a quorum does not step down", {
    raft: { checksQuorum: false },
  }),
  inCluster("E5", "a member does not tell a stale leader about its newer term", {
    peers: networks.dropsOutdated,
  }),
  inCluster("E6", "a removed member can depose an active leader", {
    raft: { staysWithLeader: false, usesPreVote: false },
  }),
  inCluster("E7", "a leadership transfer never times out", {
    raft: { transferEnds: false },
  }),
  inRaft("E8", "a voter compares logs by length and ignores their terms", {
    upToDate: (candidate, own) => candidate.index >= own.index,
  }),
  inRaft("E9", "election timeouts are not randomized", { spreadsTimeouts: false }),
  inRaft("G1", "a leader commits entries of earlier terms by counting replicas", {
    countsTowardsCommit: () => true,
  }),
  inCluster("G2", "a delayed append truncates the entries after it", {
    raft: { truncatesAtConflictOnly: false },
  }),
  inCluster("G3", "a follower acknowledges all of a delayed append that overlaps its snapshot", {
    peers: networks.acknowledgesLate,
  }),
  inRaft("G4", "a follower commits entries that the append did not verify", {
    followerCommit: (commit, _verified, last) => Math.min(commit, last),
  }),
  inCluster("G5", "a leader does not lower a follower's next index after a rejection", {
    peers: networks.rejectsWrongIndex,
  }),
  inCluster("G6", "a snapshot records too low an index, so an entry is applied twice", {
    disk: disks.lowersInSnapshots("index"),
  }),
  inCluster("G7", "a leader counts its own entries before they are flushed", {
    raft: { ownEntriesFirst: false },
  }),
  inCluster("G8", "a follower acknowledges entries before they are flushed", {
    raft: { entriesFirst: false },
  }),
  inRaft("M1", "a leader changes the membership before it has committed in its term", {
    changeNeedsOwnTerm: false,
  }),
  inRaft("M2", "a configuration takes effect when committed instead of when appended", {
    quorumConfig: (log) => log.configAt(log.commit),
  }),
  inCluster("M4", "a lagging learner is promoted", { raft: { promotesCaughtUp: false } }),
  inCluster("M5", "a member that lost its disk rejoins under its old id", {
    peers: networks.hidesIdentities,
  }),
  inCluster("M6", "one of two members counts as a majority", {
    raft: {
      quorumConfig: ({ config }, self) =>
        config.voters.length === 2 ? { ...config, voters: [self] } : config,
    },
  }),
  inCluster("M7", "a snapshot carries an outdated configuration", {
    peers: networks.sendsFirstConfiguration,
  }),
  inRaft("N1", "a delayed snapshot replaces newer log entries", {
    keepsLogThatHoldsSnapshot: false,
  }),
  inCluster("N2", "a follower accepts a snapshot chunk before it has stored the previous one", {
    raft: { oneChunkAtATime: false },
  }),
  inCluster("N3", "the old snapshot is deleted before the new one is complete", {
    disk: disks.removesTooEarly,
  }),
  inCluster("N4", "a snapshot is truncated in transit", { peers: networks.endsSnapshotsEarly }),
  inCluster("N5", "a follower installs a snapshot older than its commit index", {
    raft: { snapshotsGoForward: false, keepsLogThatHoldsSnapshot: false },
  }),
  inCluster("N6", "a snapshot records a revision lower than clients have seen", {
    disk: disks.lowersInSnapshots("revision"),
  }),
  inCluster("R2", "a new leader serves requests before it has committed in its term", {
    raft: { readNeedsOwnTerm: false },
    replica: { waitsForOwnTerm: false },
  }),
  inRaft("R3", "a leader serves reads without confirming its quorum", { readNeedsQuorum: false }),
  inCluster("R4", "a follower serves linearizable reads from its own state", {
    driver: drivers.readsAnywhere,
  }),
  inCluster("K1", "a waiter takes the lock without checking that it is still queued", {
    clients: { rechecksQueue: false },
  }),
  inCluster("K2", "a client counts its lease from the reply instead of from the request", {
    clients: { countsFromRequest: false },
  }),
  inCluster("K3", "a new leader does not extend the leases", {
    replica: { extendsLeases: false },
  }),
  inCluster("K4", "the resource accepts any fencing token", { clients: { resourceChecks: false } }),
  inCluster("K5", "a key is attached to a revoked lease", {
    parts: drivers.findsDeadLeases,
  }),
  inCluster("W1", "a watch silently skips compacted revisions", {
    driver: drivers.skipsCompacted,
  }),
  inCluster("W2", "a watch repeats events after a snapshot is installed", {
    driver: drivers.repeatsAfterSnapshot,
  }),
  inCluster("W3", "a watch drops events while its reader is slow", {
    driver: drivers.losesWhenSlow,
  }),
  inCluster("W4", "a watch from a future revision starts immediately", {
    driver: drivers.watchesFutureNow,
  }),
  inCluster("W5", "a progress notification overtakes earlier events", {
    driver: drivers.sendsProgressFirst,
  }),
  inCluster("W6", "the events of one transaction arrive in two batches", {
    driver: drivers.splitsTransactions,
  }),
  inCluster("W7", "a resumed watch repeats its last revision", { driver: drivers.startsEarly }),
  inCluster("D1", "recovery treats a torn last batch as corruption", {
    disk: (disk) => disks.readingSegments(disk, disks.refusesTorn),
  }),
  inCluster("D2", "recovery treats corruption as the end of the log", {
    disk: (disk) => disks.readingSegments(disk, disks.cutsDamage),
  }),
  inCluster("D3", "a failed flush is retried and then trusted", { disk: disks.retriesFlush }),
  inCluster("D4", "a write to a full disk counts as successful", {
    disk: disks.ignoresFailures,
  }),
  inCluster("D5", "snapshot checksums are not verified", { disk: disks.skipsSnapshotChecksums }),
  inCluster("D6", "recovery treats a misdirected block as the end of the log", {
    disk: (disk) => disks.readingSegments(disk, disks.endsAtMisplaced),
  }),
  inCluster("D7", "the directory is not flushed", { disk: disks.withoutDirectorySync }),
  inCluster("D8", "a leader with a stalled disk does not step down", {
    raft: { detectsDiskStall: false },
  }),
  inCluster("D9", "the log is not flushed", { disk: disks.notDurable }),
  inCluster("D11", "recovery treats a zeroed block as the end of the log", {
    disk: (disk) => disks.readingSegments(disk, disks.endsAtZeros),
  }),
  inCluster("D12", "a short write counts as complete", { disk: disks.shortWrites }),
  inExecutor("X1", "a round commits although the store has moved past its revision", {
    checksRevision: false,
  }),
  inExecutor("X2", "a round commits although its guesses are wrong", { checksGuesses: false }),
  inExecutor("X3", "a round moves to a later revision without a check of its reads", {
    checksReads: false,
  }),
  inExecutor("X4", "a post is answered after it was withdrawn", { refusesWithdrawnPosts: false }),
  inExecutor("X5", "a post is answered twice", { refusesAnsweredPosts: false }),
  inExecutor("X6", "a withdrawal leaves no mark, so a late message takes effect", {
    marksWithdrawals: false,
  }),
  inExecutor("X7", "a message takes effect after its calls have timed out", { checksUntil: false }),
  inExecutor("X8", "a round attaches a key to a lease that has ended", { checksLeases: false }),
  inExecutor("X9", "a round commits although the store has moved past its headroom", {
    checksHeadroom: false,
  }),
  inExecutor("X10", "the answer to a round replaces the answer to its client's post", {
    keepsBothAnswers: false,
  }),
  inTransact("T1", "a commit checks only the keys that it writes", agreement.checksOnlyWrittenKeys),
  inTransact("T2", "a commit misses a key that was added to a range", agreement.checksNoRanges),
  inTransact("T3", "reads see the latest revision instead of a snapshot", agreement.readsLatest),
  inTransact("T4", "a commit without a reply counts as aborted", agreement.callsUnknownDefinite),
  inWindows("V1", "results are published before the commit", windows.publishesBeforeCommit),
  inWindows("V2", "open windows are stored after the positions", windows.storesStateAfterCommit),
  inTwoPhase(
    "P1",
    "recovery rolls back without storing its decision",
    agreement.abortsWithoutDeciding,
  ),
  inTwoPhase("P2", "a decision is deleted before all participants have it", agreement.forgetsEarly),
  inTwoPhase(
    "P3",
    "a coordinator commits although recovery has aborted",
    agreement.ignoresLostRace,
  ),
  inTwoPhase("P4", "recovery ignores prepared work that has no record", agreement.needsRecord),
  inGroup("A1", "a partition is released before its callback has ended", group.releasesAtOnce),
  inGroup("A2", "a partition that comes back has its earlier token", group.remembersTokens),
  inGroup("A3", "a member's record outlives its session", group.outlivesSession),
  inConsumer("C1", "a commit ignores its token", consumers.ignoresToken),
  inConsumer("C2", "a transaction commits although its event is done", consumers.ignoresPosition),
  inConsumer(
    "C3",
    "a batch commits although its first events are done",
    consumers.checksOnlyLastEvent,
  ),
  inTopic("L1", "a repeated request gets a new sequence number", topics.numbersEachAttempt),
  inTopic("L2", "a late request is applied after later ones", topics.forgetsEarlierRequests),
  inTopic("L3", "a new epoch does not fence the old producer", topics.ignoresEpoch),
  {
    id: "U1",
    title: "a snapshot replaces one that was stored since it was built",
    swarm: "documents",
    wrap: documents.overwritesSnapshot,
  },
  {
    id: "U2",
    title: "a compaction leaves the pages of what it replaces",
    swarm: "documents",
    wrap: documents.keepsPages,
  },
  inSaga("S1", "a step that was aborted is not compensated", {
    mayHaveRun: ({ claims = 0, state }) => claims > 0 && state !== "cancelled",
  }),
  inSaga("S2", "a pivot counts only once it has been reported as done", {
    mayHaveRun: ({ claims = 0, kind, state }) => (kind === "pivot" ? state === "done" : claims > 0),
  }),
  {
    id: "Q1",
    title: "a replica writes under one id, whatever it has forgotten",
    swarm: "quorum",
    patch: ({ me }) => ({ random: { u32: () => me.name.charCodeAt(0) } }),
  },
  inSwim("F1", "a dead member is never tried again", { retriesLost: false }),
  inSwim("F2", "a restart relies on the wall clock to outrank earlier starts", {
    outranksOtherStarts: false,
  }),
  inSwim("F3", "a probe times out while the prober is blocked", { noticesStalls: false }),
  inSql("SQL1", "a commit stores no reply, so its retry is executed again", [
    "insert into replies values (sender, number, now_ms, reply);",
    "null;",
  ]),
  inSql("SQL2", "a round commits although its reads are stale", [
    " and holds(request->'reads')",
    "",
  ]),
  inSql("SQL3", "the keys of a lease outlive it", [
    "where lease = ended and lease <> 0",
    "where false",
  ]),
  inSql("SQL4", "a request for a compacted revision is accepted", [
    "between oldest and head",
    "<= head",
  ]),
  inLua("LUA1", "a retry of the latest commit is executed again", [
    "if sequence >= request.sequence then return cmsgpack",
    "if sequence > request.sequence then return cmsgpack",
  ]),
  inLua("LUA2", "a round checks only that the keys it has read exist", [
    " or select(2, parse(rows[key])) ~= expected.revisions[i]",
    "",
  ]),
  inLua("LUA3", "a key is attached to a lease that does not exist", [
    "return call('HEXISTS', LEASES, need.id) == 1",
    "return true",
  ]),
  inLua("LUA4", "a read at a past revision undoes only the last change of a key", [
    " and past[key] == nil and ",
    " and ",
  ]),
];
