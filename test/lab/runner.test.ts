/** Tests the lab's network, faults and searches with small protocols whose outcomes are known. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  algorithm,
  check,
  choose,
  explore,
  FAULTS,
  note,
  run,
  send,
  setTimer,
  toSvg,
  toText,
  type ExploreOptions,
  type Fault,
  type Protocol,
  type Run,
} from "../../src/lab/index.ts";

type Probe = Protocol<{ got: number[] }, { kind: "number"; value: number }>;

/** Node 1 sends the numbers from 1 to `count` to node 2, one every 2 ms. */
function stream(count: number): Probe {
  return {
    name: "stream",
    invariant: "Anything goes.",
    nodes: 2,
    timing: "synchronous",
    commands: () =>
      Array.from({ length: count }, (_, at) => ({ node: 1, name: `${at + 1}`, atMs: at * 2 })),
    init: () => ({ got: [] }),
    *step({ got }, input) {
      if (input.kind === "command") yield send(2, { kind: "number", value: Number(input.name) });
      if (input.kind === "number") got.push(input.value);
    },
    violation: () => undefined,
    lies: () => [{ kind: "number", value: 0 }],
    label: ({ value }) => `${value}`,
  };
}

function symptoms({ events }: Run): string[] {
  const arrived = events.filter(({ kind }) => kind === "message" || kind === "lie");
  const got = arrived.map(({ text }) => Number(text));
  const seen = {
    false: got.includes(0),
    missing: got.length < 100,
    repeated: got.length > 100,
    slow: arrived.some(({ at, cause = 0 }) => at - (events[cause]?.at ?? 0) > 10),
    stopped: got.length < 100 && !got.includes(100),
    swapped: got.some((value, at) => value < (got[at - 1] ?? 0)),
  };
  return Object.entries(seen).flatMap(([name, isSeen]) => (isSeen ? [name] : []));
}

function overSeeds<T>(observe: (seed: number) => T[]): Set<T> {
  return new Set(Array.from({ length: 12 }, (_, seed) => observe(seed)).flat());
}

/** Returns every sequence of numbers that node 2 can have received by the end of a run. */
function outcomes(probe: Probe, options: ExploreOptions): string {
  const seen = new Set<string>();
  const violation: Probe["violation"] = ({ states, isIdle }) => {
    if (isIdle) seen.add(states.at(-1)?.got.join("") || "-");
    return undefined;
  };
  assert.ok(explore({ ...probe, violation }, options).complete);
  return [...seen].sort().join(" ");
}

test("[LAB-2] without faults, all messages arrive in order, and are late only with asynchronous timing", () => {
  assert.deepEqual(
    overSeeds((seed) => symptoms(run(stream(100), { seed }))),
    new Set(),
  );
  assert.deepEqual(
    overSeeds((seed) => symptoms(run(stream(100), { seed, timing: "asynchronous" }))),
    new Set(["slow"]),
  );
});

test("[LAB-3] each injected fault has only its expected effects, such as lost or repeated messages", () => {
  const expected: Record<Fault, string[]> = {
    loss: ["missing"],
    duplicate: ["repeated"],
    reorder: ["swapped"],
    partition: ["missing"],
    crash: ["missing", "stopped"],
    restart: ["missing"],
    pause: ["slow"],
    omission: ["missing"],
    drift: [],
    byzantine: ["false"],
  };
  for (const fault of Object.keys(FAULTS) as Fault[])
    assert.deepEqual(
      overSeeds((seed) => symptoms(run(stream(100), { seed, faults: [fault] }))),
      new Set(expected[fault]),
      fault,
    );
});

test("[LAB-4] a timer replaces one of the same name, follows clock drift and is cancelled by a crash", () => {
  const alarm: Probe = {
    ...stream(1),
    step: (_, { kind }) =>
      kind === "command" ? [setTimer("a", 5), setTimer("a", 1_000)] : [note(kind)],
  };
  const rings = (...faults: Fault[]) =>
    overSeeds((seed) => [
      run(alarm, { seed, faults }).events.find(({ text }) => text === "timer")?.at,
    ]);
  assert.deepEqual(rings(), new Set([1_000]));
  assert.deepEqual(rings("restart"), new Set([1_000, undefined]));
  const drifted = [...rings("drift")];
  assert.ok(drifted.length > 5 && drifted.every((at = 0) => at >= 833 && at <= 1_250));
});

test("[LAB-4] a sender cannot change a message that is in flight", () => {
  const probe: Probe = {
    ...stream(1),
    *step({ got }, input) {
      const message = { kind: "number" as const, value: 1 };
      if (input.kind === "number") got.push(input.value);
      else yield send(2, message);
      message.value = 9;
    },
  };
  assert.equal(outcomes(probe, {}), "1");
});

test("[LAB-4] nodes and runs do not share an object that `init` returns", () => {
  const start = { got: [] };
  const probe: Probe = {
    ...stream(1),
    init: () => ({ ...start }),
    violation: ({ states: [first] }) => (first?.got.length === 0 ? undefined : "n1 has it too"),
  };
  assert.equal(run(probe).violation, undefined);
  assert.deepEqual(start, { got: [] });
});

test("[LAB-8] explore tells two references to one object from two equal objects", () => {
  type Job = { isDone: boolean };
  const protocol = (sharesOn: number): Protocol<{ jobs: Job[]; current?: Job }, never> => ({
    name: "aliases",
    invariant: "No listed job is done.",
    nodes: 2,
    commands: () => [{ node: 1, name: "start" }],
    init: () => ({ jobs: [] }),
    *step(state, input) {
      if (input.kind === "command") yield choose(2);
      if (input.kind === "choice") {
        const job = { isDone: false };
        state.jobs.push(job);
        state.current = input.value === sharesOn ? job : { ...job };
        yield setTimer("finish", 1);
      }
      if (input.kind === "timer" && state.current) state.current.isDone = true;
    },
    violation: ({ states }) => (states[0]?.jobs[0]?.isDone === true ? "done" : undefined),
  });
  for (const sharesOn of [0, 1])
    assert.equal(explore(protocol(sharesOn)).shortest?.violation, "done");
});

test("[LAB-5] a run ends even if the protocol loops forever, and an exception counts as a violation", () => {
  for (const effect of [setTimer("again", 0), setTimer("again", 10)])
    assert.deepEqual(
      check({ ...stream(1), step: () => [effect], goal: () => false }, { seeds: 1 }).unfinished,
      [1],
    );
  const looping: Probe = { ...stream(1), step: () => [send(1, { kind: "number", value: 1 })] };
  assert.match(run(looping).violation ?? "", /the step does not end/);
  const throwing: Probe = { ...stream(1), step: () => assert.fail("oops") };
  assert.match(explore(throwing).shortest?.violation ?? "", /^n1 threw .*oops/);
});

test("[LAB-6] invalid protocols, options and effects are refused", () => {
  const refused = { code: "INVALID", outcome: "definite" };
  const effects = [
    null,
    send(3, { kind: "a" }),
    send(2, { kind: "timer" }),
    setTimer("a", -1),
    choose(0),
  ];
  const changes = [
    { step: undefined },
    { step: async () => [] },
    { violation: () => false },
    { commands: () => [{ node: 0 }] },
    { commands: () => [null] },
    { lies: undefined, faults: ["byzantine"] },
    ...effects.map((effect) => ({ step: () => [effect] })),
  ];
  for (const search of [run, check, explore]) {
    assert.throws(() => search(undefined as never), refused);
    for (const options of [
      null,
      { node: 3 },
      { nodes: 1e9 },
      { seed: "7" },
      { faults: "loss" },
      { faults: ["fire"] },
      { timing: "fast" },
      { unsafe: 1 },
    ])
      assert.throws(() => search(stream(1), options as never), refused);
    for (const change of changes)
      assert.throws(() => search({ ...stream(1), ...change } as never), refused);
  }
  for (const draw of [toText, toSvg]) assert.throws(() => draw(undefined as never), refused);
});

test("[LAB-7] check() reports the shortest run that violates the invariant, with a seed and faults that reproduce it", () => {
  const paxos = algorithm("paxos");
  const runs = Array.from({ length: 40 }, (_, at) => run(paxos, { unsafe: true, seed: at + 1 }));
  const violating = runs.filter(({ violation }) => violation).sort((a, b) => a.steps - b.steps);
  const { violations, shortest } = check(paxos, { unsafe: true, seeds: 40 });
  assert.deepEqual([violations, shortest], [violating.length, violating[0]]);
  assert.deepEqual(
    run(paxos, { unsafe: true, seed: shortest?.seed, faults: shortest?.faults }),
    shortest,
  );
});

test("[LAB-8] explore() reaches exactly the outcomes that the enabled faults make possible", () => {
  assert.equal(outcomes(stream(3), {}), "123");
  assert.equal(outcomes(stream(3), { faults: ["reorder"] }), "123 132 213 231 312 321");
  assert.equal(outcomes(stream(3), { faults: ["loss"] }), "12 123 13 23");
  assert.equal(outcomes(stream(2), { faults: ["loss"], faultsMax: 2 }), "- 1 12 2");
  assert.equal(outcomes(stream(2), { faults: ["duplicate"] }), "112 12 122");
  assert.equal(outcomes(stream(2), { faults: ["byzantine"] }), "00 02 10 12");
  assert.equal(outcomes(stream(3), { faults: ["crash"] }), "- 1 12 123");
});

test("[LAB-8] explore() tries every value of choose(), and lets a timer overtake a message only with asynchronous timing", () => {
  const race: Probe = {
    ...stream(1),
    *step({ got }, input) {
      if (input.kind === "command") yield choose(2);
      if (input.kind === "choice")
        for (const value of [input.value, 5]) yield send(2, { kind: "number", value });
      if (input.kind === "number" && got.push(input.value) === 1) yield setTimer("a", 50);
      if (input.kind === "timer") got.push(9);
    },
  };
  assert.equal(outcomes(race, {}), "059 159");
  assert.equal(outcomes(race, { timing: "asynchronous" }), "059 095 159 195");
});

test("[LAB-8] explore() reports the shortest violating run, or an incomplete search if it reaches statesMax", () => {
  const probe: Probe = {
    ...stream(5),
    faults: ["reorder"],
    violation: ({ states }) => (states[1]?.got.includes(3) ? "three" : undefined),
  };
  assert.equal(explore(probe).shortest?.steps, 4);
  const { complete, shortest } = explore(probe, { statesMax: 3 });
  assert.deepEqual([complete, shortest], [false, undefined]);
});

test("[LAB-12] diagrams show an invariant violation in red, and the SVG escapes text from the protocol", () => {
  const result = run({
    ...stream(1),
    name: "<script>",
    label: () => "<script>",
    violation: ({ isIdle }) => (isIdle ? "<script>" : undefined),
  });
  assert.doesNotMatch(toSvg(result), /<script/);
  assert.match(toSvg(result), /fill="#c81e1e"[^>]*>Invariant VIOLATED: &/);
  assert.match(toText(result), /VIOLATED: <script>\nExpected: Anything goes/);
  assert.match(toText(result, { color: true }), /\x1b\[31mInvariant VIOLATED/);
});

test("[LAB-6] a misspelled field of a protocol is refused", () => {
  for (const search of [run, check, explore])
    assert.throws(
      () => search({ ...stream(1), fault: ["loss"] } as never),
      /protocol field fault: is unknown.* faults,/,
    );
});

test("[LAB-6] a message is rejected if its `from` field is not a node id", () => {
  const sending = (from: unknown): Protocol => ({
    ...stream(1),
    step: (_, { kind }) => (kind === "command" ? [send(2, { kind: "transfer", from })] : []),
  });
  for (const from of ["alice", 42]) assert.throws(() => run(sending(from)), /field from/);
  assert.ok(run(sending(2)).finished);
});

test("[LAB-5] the diagram says if a run ended before its timer fired", () => {
  const slow: Probe = {
    ...stream(1),
    step: (_, { kind }) => (kind === "command" ? [setTimer("a", 30_000)] : []),
  };
  assert.match(toText(run(slow)), /time limit.*faultsMs/);
  assert.doesNotMatch(toText(run({ ...slow, faultsMs: 60_000 })), /time limit/);
});

test("[LAB-8] explore distinguishes states that differ only in a Date", () => {
  const lastWriteWins: Protocol<{ at: Date }, { kind: "write" }> = {
    name: "last-write-wins",
    invariant: "Anything goes.",
    commands: () => [2, 3].map((node) => ({ node, name: "write" })),
    init: () => ({ at: new Date(0) }),
    *step(state, input) {
      if (input.kind === "command") yield send(1, { kind: "write" });
      if (input.kind === "write") state.at.setTime(input.from);
    },
    violation: () => undefined,
  };
  // Each of the two writes is unsent, in flight or delivered. If both are delivered, either can be
  // the last.
  assert.equal(explore(lastWriteWins).states, 3 * 3 + 1);
});
