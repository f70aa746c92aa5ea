/**
 * Checks that each algorithm is safe, makes progress, fails without its safeguard, and sends the
 * expected number of messages.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isLong, SEED, SIZE_FACTOR } from "../support/effort.ts";
import { raft } from "../../src/lab/algorithms/raft.ts";
import {
  algorithm,
  algorithms,
  check,
  explore,
  run,
  type Algorithm,
  type Run,
} from "../../src/lab/index.ts";
import { countMessages } from "./message-counts.ts";

/** The events that each algorithm's example scenario must produce when its safeguard is enabled. */
const EXPECTED_EVENTS: Readonly<Record<string, RegExp>> = {
  bully: /n3 leads.*n1 follows n3/,
  ring: /n4 drops id 3.*n4 leads/,
  lamport: /n1 enters.*n2 enters.*n3 enters/,
  "ricart-agrawala": /n1 defers n2.*n1 enters.*n2 enters.*n3 enters/,
  maekawa: /n4 inquire.*n2 relinquish.*n1 enters.*n4 enters/,
  "ttl-lock": /n2 is paused.*lock expires.*refuses: token 1 < 2.*counter is 2/,
  paxos: /n1 learns A.*n3 adopts A.*n3 learns A/,
  "multi-paxos": /accept #1 \[2\]=B; n. ignores it.*log\[2\] is C.*log\[3\] is B/,
  raft: /n1 voteReply no.*n3 leads term 1.*n1 applies write 1/,
  pbft: /n2 pre-prepare \[1\]=null.*n3 executes A.*client A is done/,
  "two-phase-commit": /n1 crashes.*n3 is blocked.*n1 restarts.*n3 commits/,
  chord: /n6 links the new node in.*n2 look up 240.*n6 lookup 240.*n2 finds the owner at 255/,
  "or-set": /n2 has \{\}.*n3 remove 1.1; n3 has \{milk\}/,
  ot: /n2 has "car".*server has "scart".*server has "scar".*n1 has "scar"/,
  "sequence-crdt": /n2 has "car".*n1 has "scar"/,
  abd: /n2 read returns 1.*n3 read returns 1/,
  dynamo: /n4 keeps a hint.*keeps siblings.*n4 drops its hint/,
  "total-order": /n1 holds A back.*n1 delivers B; n1 delivers A/,
  heartbeats: /n3 crashes.*n2 suspects n3.*n1 suspects n3/,
  "phi-accrual": /^(?!.*suspects).*n1 last heartbeat/,
  gossip: /n3 stores A.*n2 stores the tombstone.*n3 stores the tombstone/,
  swim: /n1 n3 is suspect.*n1 n3 is alive/,
  flp: /n1 holds 1.*n. decides 1/,
  "proof-of-work": /secret block 2.*merchant chain of 5; merchant ships.*n1 gives up/,
  "proof-of-stake": /n2 block 0.3;.*n2 refuses: slashable.*0.1.2.4 is final/,
  saga: /n2 commits.*n3 has nothing to undo.*n2 compensates.*n3 refuses the late step/,
  "idempotent-producer": /appends B.*n1 timer: resend.*has #1 already/,
  cap: /cuts off n3.*n3 read;.*n2 read returns 1.*heals.*n3 read returns 1/,
  cristian: /n2 discards it.*n2 timer: ask again.*n2 sets/,
  berkeley: /averages 3 of 4 clocks.*n4 adjust -3\d\d/,
  ntp: /client uses n2 and n3/,
  truetime: /n1 timer: commit wait; client committed.*n2 write/,
};
/** Algorithms with few enough states to explore exhaustively in every test run. */
const SMALL = ["ring", "chord", "maekawa", "ttl-lock", "total-order", "saga"];
/** These searches stop early. A state of SWIM is large, and `cap` is `abd` with other commands. */
const STATES_MAX: Readonly<Record<string, number>> = {
  swim: 10_000,
  cap: 10_000,
  "idempotent-producer": 50_000,
};
/** Without the safeguard, these need more steps than a search reaches, or violate no invariant. */
const TOO_DEEP = ["flp", "proof-of-work", "proof-of-stake"];

function formatEvents({ events, names }: Run): string {
  return events.map(({ node, text }) => `${names[node - 1]} ${text}`).join("; ");
}

/** Returns a variant of the algorithm with three times the commands and a longer fault period. */
function withMoreLoad(each: Algorithm): Algorithm {
  const commands: Algorithm["commands"] = (all) =>
    [0, 1, 2].flatMap((round) =>
      each.commands(all).map((command) => ({
        ...command,
        value: `${command.value ?? ""}${round}`,
        atMs: (command.atMs ?? 0) + round * 70,
      })),
    );
  return { ...each, commands, faultsMs: 400 };
}

function assertCorrect(each: Algorithm, nodes: number | undefined, seeds: number): void {
  const { shortest, unfinished } = check(each, {
    nodes,
    seed: SEED,
    seeds: seeds * SIZE_FACTOR,
  });
  assert.equal(shortest?.violation, undefined, `seed ${shortest?.seed}: ${shortest?.violation}`);
  assert.deepEqual(unfinished, []);
}

for (const each of algorithms) {
  const { name, scenario } = each;

  // Proof of work keeps its invariant only with a probability, which experiments.ci.test.ts checks.
  if (name !== "proof-of-work")
    test(`[LAB-9] ${name} keeps its invariant and finishes despite the faults that it is meant to tolerate`, () => {
      assertCorrect(each, undefined, 100);
      for (const nodes of isLong ? [4, 5, 7] : [5]) assertCorrect(withMoreLoad(each), nodes, 20);
    });

  test(`[LAB-9] ${name} does not count as finished if its nodes ignore all messages`, () => {
    const step: Algorithm["step"] = (state, input, self) =>
      "from" in input ? [] : each.step(state, input, self);
    assert.equal(run({ ...each, step }, { faults: [] }).finished, false);
  });

  test(`[LAB-10] the ${name} scenario shows the described events, and fails without the safeguard`, () => {
    const safe = run(each, { seed: scenario.seed });
    assert.deepEqual([safe.violation, safe.finished], [undefined, true]);
    assert.match(formatEvents(safe), EXPECTED_EVENTS[name] ?? assert.fail(name));
    const { violation, finished } = run(each, { seed: scenario.seed, unsafe: true });
    if (name === "flp") assert.deepEqual([violation, finished], [undefined, false]);
    else assert.doesNotMatch(violation ?? assert.fail("no violation"), /threw/);
  });

  test(`[LAB-11] ${name} sends exactly the expected number of messages`, () => {
    const { measured, expected } = countMessages(each, SEED);
    assert.deepEqual(measured, expected);
  });

  const isSearchable = each.clock === undefined && !TOO_DEEP.includes(name);
  if (isSearchable && (isLong || SMALL.includes(name)))
    test(`[LAB-8] exploring ${name} finds a violation only without the safeguard`, () => {
      assert.ok(explore(each, { unsafe: true }).shortest?.violation);
      const { shortest, complete, canFinish } = explore(each, { statesMax: STATES_MAX[name] });
      assert.equal(shortest, undefined);
      if (SMALL.includes(name)) assert.ok(complete && canFinish);
    });
}

test("[LAB-11] the Lamport and Ricart-Agrawala algorithms send no extra messages under contention", () => {
  for (const nodes of isLong ? [9, 25, 49, 100] : [9, 25]) {
    const links = nodes * (nodes - 1);
    assert.deepEqual(run(algorithm("lamport"), { nodes }).messages, {
      request: links,
      ack: links,
      release: links,
    });
    assert.deepEqual(run(algorithm("ricart-agrawala"), { nodes }).messages, {
      request: links,
      reply: links,
    });
  }
});

test("[LAB-9] Maekawa's algorithm does not deadlock when all nodes contend, even if they do not fill a square grid", () => {
  const crowded: Algorithm = {
    ...algorithm("maekawa"),
    commands: (all) => algorithm("lamport").commands(all),
  };
  for (const nodes of [7, 9]) assertCorrect(withMoreLoad(crowded), nodes, 20);
});

test("[LAB-9] PBFT replaces a Byzantine primary that prevents a quorum, but is unsafe with only three replicas", () => {
  const pbft = algorithm("pbft");
  const options = { faults: ["byzantine"], timing: "synchronous" } as const;
  const runs = Array.from({ length: 20 }, (_, seed) => run(pbft, { ...options, seed }));
  assert.ok(runs.some((each) => /enters view 1.*A is done/.test(formatEvents(each))));
  assert.ok(check(pbft, { ...options, nodes: 3, seeds: 20 }).violations > 0);
});

test("[LAB-9] two-phase commit stays safe but blocks if the coordinator never comes back", () => {
  const commit = algorithm("two-phase-commit");
  const { violations, unfinished } = check(commit, { faults: ["crash"], seeds: 50 });
  const traces = unfinished.map((seed) => formatEvents(run(commit, { faults: ["crash"], seed })));
  assert.equal(violations, 0);
  assert.ok(traces.every((each) => each.includes("n1 crashes")));
  assert.ok(traces.some((each) => each.endsWith("is blocked")));
});

test("[LAB-10] the lock without a token looks correct until a holder is paused", () => {
  const options = { unsafe: true, seeds: 100 };
  assert.equal(check(algorithm("ttl-lock"), { ...options, faults: [] }).violations, 0);
  assert.ok(check(algorithm("ttl-lock"), { ...options, faults: ["pause"] }).violations > 0);
});

test("[LAB-14] PBFT keeps an honest primary that always has requests waiting", () => {
  const commands: Algorithm["commands"] = (all) =>
    Array.from({ length: 30 }, (_, at) => ({
      node: all.length + 1,
      name: "request",
      value: `R${at}`,
      atMs: 5 * at,
    }));
  const busy = run({ ...algorithm("pbft"), commands }, { faults: [], timing: "synchronous" });
  assert.deepEqual([busy.finished, busy.messages["view-change"]], [true, undefined]);
});

test("[LAB-15] Raft fails if a restart loses what the node wrote", () => {
  const step: typeof raft.step = (state, input, self) => {
    if (input.kind === "restart") state.disk = raft.init(self).disk;
    return raft.step(state, input, self);
  };
  // About one seed in fifty restarts a node between two requests for its vote.
  const options = { faults: ["restart"], seed: 720 } as const;
  assert.equal(run(raft, options).violation, undefined);
  assert.match(run({ ...raft, step }, options).violation ?? "", /both lead term/);
});

for (const name of ["paxos", "multi-paxos"])
  test(`[LAB-16] ${name} reports two chosen values even if no node learns them`, () => {
    const each = algorithm(name);
    const step: Algorithm["step"] = (state, input, self) =>
      input.kind === "chosen" ? [] : each.step(state, input, self);
    const { violation } = run({ ...each, step }, { seed: each.scenario.seed, unsafe: true });
    assert.match(violation ?? "", /Both . and . are chosen/);
  });
