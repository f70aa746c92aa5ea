/**
 * Model-checks the real Raft code over every order of events within small bounds.
 *
 * No safety property may be violated. The number of states is pinned, so any change in behaviour is
 * noticed. With an injected bug, the same search must find a shortest counterexample.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { isLong } from "../../../test/support/effort.ts";
import { explore } from "../../base/model-checker.ts";
import { rulesWithBug, type RaftBug } from "../../../test/support/raft/injected-bugs.ts";
import {
  actionText,
  RaftModel,
  type Action,
  type Bounds,
  type RaftState,
} from "../../../test/support/raft/raft-model.ts";
import { emptyDisk } from "../../../test/support/raft/sim-member.ts";
import { encodeConfiguration } from "./configuration.ts";
import type { Durable } from "./core.ts";
import type { Configuration, Entry } from "./messages.ts";

const NO_DATA = new Uint8Array(0);
const STATES_MAX = 200_000;
/**
 * Models with more states than this are searched exhaustively only in long test runs. Every run
 * still tests these models with injected bugs.
 */
const SHORT_STATES_MAX = 7_000;

const upTo = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at + 1);
const blanks = (count: number): readonly Durable[] => upTo(count).map(() => emptyDisk(upTo(count)));
const noop = (index: number, term: number): Entry => ({ index, term, kind: "noop", data: NO_DATA });

function disk(voters: number, term: number, vote: number, ...entries: readonly Entry[]): Durable {
  return { ...emptyDisk(upTo(voters)), hardState: { term, vote }, entries };
}

/** Returns links in both directions for each pair of members. */
function links(...pairs: readonly (readonly [number, number])[]): readonly string[] {
  return pairs.flatMap(([a, b]) => [`${a}>${b}`, `${b}>${a}`]);
}

const ELECTED: readonly Action[] = [{ kind: "campaign", id: 1 }];

const leaders = ({ members }: RaftState): readonly number[] =>
  members.filter(({ raft }) => raft.role === "leader").map(({ raft }) => raft.term);
const twoLeaders = (state: RaftState): boolean => leaders(state).length > 1;
const secondTerm = (state: RaftState): boolean => leaders(state).some((term) => term > 1);
const committed =
  (index: number) =>
  ({ members }: RaftState): boolean =>
    members.some(({ applied }) => applied >= index);

interface Scenario {
  readonly name: string;
  readonly bounds: Bounds;
  /** The expected number of distinct states without injected bugs. */
  readonly states: number;
  readonly sometimes: Readonly<Record<string, (state: RaftState) => boolean>>;
  /** The bugs to inject, each with the length of its shortest counterexample. */
  readonly bugs: readonly (readonly [RaftBug, number])[];
}

const removed4: Configuration = { voters: [1, 2, 3], learners: [] };
const atTwo = { ...emptyDisk([1, 2, 3]).snapshot, index: 2, term: 1, source: 1 };

const SCENARIOS: readonly Scenario[] = [
  {
    name: "two members campaign and messages arrive in any order",
    bounds: { disks: blanks(3), campaigns: [1, 2] },
    states: 40_708,
    sometimes: { twoLeaders, secondTerm, commit: committed(2) },
    bugs: [],
  },
  {
    name: "two members campaign with slow disks while a voter crashes",
    bounds: {
      disks: blanks(3),
      campaigns: [1, 2],
      crashes: [3],
      slowDisks: true,
      lost: ["append", "heartbeat"],
    },
    states: 1_209,
    sometimes: { leader: (state) => leaders(state).length > 0 },
    bugs: [
      ["votes twice in a term", 10],
      ["replies before its term and vote are durable", 7],
    ],
  },
  {
    name: "two members campaign with pre-votes",
    bounds: {
      disks: blanks(3),
      campaigns: [1, 2],
      preVotes: true,
      lost: ["append", "heartbeat"],
    },
    states: 9_952,
    sometimes: { twoLeaders, secondTerm },
    bugs: [],
  },
  {
    name: "members with conflicting entries campaign, as in figure 8 after (b)",
    bounds: {
      disks: [
        disk(3, 1, 1, noop(1, 1), noop(2, 1)),
        disk(3, 2, 3, noop(1, 1)),
        disk(3, 2, 3, noop(1, 1), noop(2, 2)),
      ],
      campaigns: [1, 1, 3, 3],
      appendBytesMax: 1,
      links: links([1, 2], [2, 3]),
    },
    states: 5_910,
    sometimes: { twoLeaders, commit: committed(3) },
    bugs: [
      ["commits entries of an earlier term by counting replicas", 12],
      ["votes for a candidate with a stale log", 14],
    ],
  },
  {
    name: "a stale leader receives a read",
    bounds: { disks: blanks(3), prepare: ELECTED, campaigns: [2], reads: 1 },
    states: 6_655,
    sometimes: { twoLeaders, secondTerm, commit: committed(2) },
    bugs: [["confirms reads without a quorum", 6]],
  },
  {
    name: "a new leader receives a read before its first commit",
    bounds: {
      disks: blanks(3),
      prepare: ELECTED,
      campaigns: [2],
      proposals: 1,
      reads: 1,
      links: links([1, 2]),
    },
    states: 798,
    sometimes: { secondTerm, commit: committed(3) },
    bugs: [["confirms reads before it has committed in its term", 9]],
  },
  {
    name: "two successive leaders each remove a different member",
    bounds: {
      disks: [
        disk(4, 2, 0, noop(1, 1), {
          index: 2,
          term: 1,
          kind: "config",
          data: encodeConfiguration(removed4),
        }),
        disk(4, 1, 1, noop(1, 1)),
        disk(4, 1, 1, noop(1, 1)),
        disk(4, 1, 1, noop(1, 1)),
      ],
      changes: [{ id: 3, change: { kind: "remove", member: 1 } }],
      campaigns: [3, 1],
      links: links([2, 3], [3, 4], [1, 2]),
      lost: ["appendRefused"],
    },
    states: 12_928,
    sometimes: { secondTerm, commit: committed(3) },
    bugs: [["changes members before it has committed in its term", 11]],
  },
  {
    name: "a leader makes two membership changes in a row",
    bounds: {
      disks: blanks(5),
      prepare: ELECTED,
      changes: [
        { id: 1, change: { kind: "remove", member: 5 } },
        { id: 1, change: { kind: "remove", member: 4 } },
      ],
      campaigns: [3],
      links: links([1, 2], [3, 4], [3, 5]),
    },
    states: 182,
    sometimes: { secondTerm },
    bugs: [["changes members while a change is not committed", 9]],
  },
  {
    name: "messages are duplicated and reordered",
    bounds: {
      disks: blanks(3),
      prepare: ELECTED,
      proposals: 2,
      repeats: 1,
      links: links([1, 2]),
    },
    states: 533,
    sometimes: { commit: committed(3) },
    bugs: [["truncates its log after a delayed append", 5]],
  },
  {
    name: "a slow snapshot races with entries from a new leader",
    bounds: {
      disks: [
        { hardState: { term: 1, vote: 1 }, snapshot: atTwo, entries: [] },
        disk(3, 2, 0, noop(1, 1), noop(2, 1)),
        disk(3, 1, 0),
      ],
      campaigns: [1, 2, 1, 1],
      crashes: [1],
      slowChunks: true,
      links: links([1, 3], [2, 3]),
      lost: ["heartbeat"],
    },
    states: 12_347,
    sometimes: {
      twoLeaders,
      commit: committed(3),
      installed: ({ members }) => members[2]?.disk.snapshot.index === 2,
    },
    bugs: [["lets a late snapshot replace its log", 19]],
  },
  {
    name: "one follower crashes before flushing and another campaigns",
    bounds: {
      disks: blanks(3),
      prepare: ELECTED,
      proposals: 1,
      campaigns: [3],
      crashes: [2],
      slowDisks: true,
      links: links([1, 2], [2, 3]),
    },
    states: 976,
    sometimes: { secondTerm, commit: committed(2) },
    bugs: [["counts entries before they are durable", 9]],
  },
];

function check(t: TestContext, { bounds, sometimes, states }: Scenario): void {
  const began = performance.now();
  const found = explore(new RaftModel(bounds, {}, sometimes), STATES_MAX);
  const seconds = (performance.now() - began) / 1000;
  t.diagnostic(
    `${found.states} states, ${found.steps} steps, depth ${found.depth}, ${Math.round(found.steps / seconds)} steps per second`,
  );
  assert.equal(found.violation, undefined, found.violation?.path.map(actionText).join("\n"));
  assert.ok(found.isComplete, "the search must visit every state within the bounds");
  for (const [name, reached] of Object.entries(found.reached))
    assert.ok(reached, `never reached: ${name}`);
  assert.equal(found.states, states);
}

for (const scenario of SCENARIOS) {
  if (isLong || scenario.states <= SHORT_STATES_MAX)
    test(`[RAFT-CHECK-1] every interleaving is safe when ${scenario.name}`, (t) => {
      check(t, scenario);
    });
  for (const [bug, steps] of scenario.bugs) {
    test(`[RAFT-CHECK-2] the checker finds a shortest counterexample if a member ${bug}`, (t) => {
      const model = new RaftModel(scenario.bounds, rulesWithBug(bug), {});
      const { violation } = explore(model, STATES_MAX);
      assert.ok(violation !== undefined, "a counterexample exists");
      t.diagnostic(String(violation.error));
      for (const action of violation.path) t.diagnostic(actionText(action));
      assert.equal(violation.path.length, steps);
    });
  }
}
