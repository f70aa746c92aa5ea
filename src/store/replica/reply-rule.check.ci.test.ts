/**
 * Model-checks the replica's replies over every order of events in small clusters, using the real
 * Raft implementation.
 *
 * - REP-1 A released reply is never contradicted later.
 * - REP-2 The same check finds injected bugs.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Reply } from "../../contract/requests.ts";
import { isLong } from "../../../test/support/effort.ts";
import { explore } from "../../base/model-checker.ts";
import {
  ReplicaModel,
  type Bounds,
  type ReplicaWorld,
} from "../../../test/support/replica/model.ts";
import type { ReplicaRules } from "./rules.ts";

const STATES_MAX = 20_000;
/** Models with more states than this are searched only in long test runs. */
const SHORT_STATES_MAX = 2_000;
/**
 * Members 1 and 2 are partitioned from each other. Member 3 reaches both, so its vote decides
 * elections.
 */
const BETWEEN = ["1>3", "3>1", "2>3", "3>2"];
const THREE = [1, 2, 3];

/** A single voter with a slow disk. */
const ONE: Bounds = {
  voters: [1],
  asks: { 1: ["put", "compare", "range", "put", "compare"] },
  candidates: [],
  slow: [1],
};
/** Member 2 may replace leader 1 without member 1 noticing. */
const DEPOSED: Bounds = {
  voters: THREE,
  asks: { 1: ["put", "compare"], 2: ["put"] },
  candidates: [2],
  slow: [],
  links: BETWEEN,
};
/** Like DEPOSED, but the old leader only reads. */
const STALE: Bounds = { ...DEPOSED, asks: { 1: ["compare", "range"], 2: ["put"] } };
/** A leader is replaced and then re-elected. */
const AGAIN: Bounds = {
  voters: THREE,
  asks: { 1: ["put"], 3: ["put"] },
  candidates: [3, 1],
  slow: [],
  links: ["1>3", "3>1"],
};
/** The new leader has not yet applied an entry that was already acknowledged. */
const NEXT: Bounds = { ...AGAIN, asks: { 1: ["put"], 3: ["compare"] } };
/**
 * The old leader's messages are lost. The new leader can reconnect and overwrite the entry in the
 * old leader's log.
 */
const REPLACED: Bounds = {
  voters: THREE,
  asks: { 1: ["put"] },
  candidates: [2],
  breaks: [[2, 1]],
  slow: [],
  links: ["2>3", "3>2", "2>1"],
};
/** The membership changes while the leader has transactions that it has not yet proposed. */
const CHANGE: Bounds = {
  voters: [1, 2],
  asks: { 1: ["put", "range"] },
  candidates: [],
  adds: 1,
  slow: [1],
};

const hasReply = (outcome: (reply: Reply) => boolean) => (world: ReplicaWorld) =>
  world.requests.some(({ reply }) => reply !== undefined && outcome(reply));
const SOMETIMES = {
  "a request succeeds": hasReply(({ ok }) => ok),
};
const SOMETIMES_AGAIN = {
  ...SOMETIMES,
  "a request has an indefinite outcome": hasReply(
    (reply) => !reply.ok && reply.failure.code === "LEADER_CHANGED",
  ),
  "a request definitely fails": hasReply(
    (reply) => !reply.ok && reply.failure.code === "NOT_LEADER",
  ),
};
const SOMETIMES_STALE = {
  ...SOMETIMES,
  "two members act as leader": (world: ReplicaWorld): boolean =>
    [...world.members.values()].filter(({ replica }) => replica.leading).length > 1,
};
const SOMETIMES_REPLACED = {
  "a request has an indefinite outcome": SOMETIMES_AGAIN["a request has an indefinite outcome"],
  "two members act as leader": SOMETIMES_STALE["two members act as leader"],
};
const SOMETIMES_DEPOSED = { ...SOMETIMES_AGAIN, ...SOMETIMES_STALE };

describe("every order of events", () => {
  const cases: readonly (readonly [string, Bounds, object, number])[] = [
    ["one voter with a slow disk", ONE, SOMETIMES, 50],
    ["a leader that does not know that it was deposed", DEPOSED, SOMETIMES_DEPOSED, 3_706],
    ["a deposed leader that only reads", STALE, SOMETIMES_STALE, 1_144],
    ["a re-elected leader", AGAIN, SOMETIMES_AGAIN, 5_067],
    ["a new leader that has unapplied entries", NEXT, SOMETIMES_AGAIN, 3_661],
    ["a leader whose entry was overwritten", REPLACED, SOMETIMES_REPLACED, 376],
    ["a membership change while an entry is open", CHANGE, SOMETIMES, 5_595],
  ];
  for (const [name, bounds, sometimes, states] of cases) {
    if (states > SHORT_STATES_MAX && !isLong) continue;
    test(`[REP-1] [REP-3] [REP-4] no later leader contradicts a reply, given ${name}`, () => {
      const model = new ReplicaModel(bounds, sometimes as typeof SOMETIMES);
      const found = explore(model, STATES_MAX);
      assert.equal(found.violation, undefined);
      assert.ok(found.isComplete, `more than ${STATES_MAX} states`);
      assert.deepEqual(
        Object.entries(found.reached).filter(([, reached]) => !reached),
        [],
        "the model does not reach every expected situation",
      );
      assert.equal(found.states, states);
    });
  }
});

describe("injected bugs", () => {
  const bugs: readonly (readonly [string, Bounds, Partial<ReplicaRules>])[] = [
    ["replies before the commit", ONE, { waitsForCommit: false }],
    ["reads without confirming leadership", STALE, { confirmsLeadership: false }],
    ["evaluates before applying the first entry of its term", NEXT, { waitsForOwnTerm: false }],
    ["predicts the index of the open entry", CHANGE, { indexWhenSealed: false, sealsFirst: false }],
    [
      "keeps uncommitted effects after losing leadership",
      AGAIN,
      { rollsBack: false, startsFromBase: false },
    ],
    ["treats another leader's entry as its own", REPLACED, { answersOwnTerm: false }],
    ["evaluates against stale state after being re-elected", AGAIN, { startsFromBase: false }],
  ];
  for (const [name, bounds, replicaRules] of bugs) {
    test(`[REP-2] the check finds a replica that ${name}`, () => {
      const found = explore(new ReplicaModel({ ...bounds, replicaRules }, {}), STATES_MAX);
      assert.ok(found.violation !== undefined, `not found in ${found.states} states`);
    });
  }
});
