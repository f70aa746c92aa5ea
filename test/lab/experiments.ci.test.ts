/** Checks the figures of `measure` against the papers, and the clocks and the adversary behind them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { cristian, cristianErrors } from "../../src/lab/algorithms/cristian.ts";
import { measureClocks } from "../../src/lab/experiments/clocks.ts";
import {
  algorithm,
  check,
  explore,
  measure,
  note,
  run,
  type Protocol,
} from "../../src/lab/index.ts";
import { EFFORT_FACTOR } from "../support/effort.ts";

/** Returns the cells of each table, for figures that agree with the theory. */
function tablesOf(name: string, seeds: number): readonly (readonly (readonly string[])[])[] {
  const { isExpected, tables } = measure(name, { seeds: seeds * EFFORT_FACTOR });
  assert.ok(isExpected, JSON.stringify(tables));
  return tables.map(({ rows }) => rows);
}

test("[LAB-17] a clock starts and drifts within its limits, and a node reads only its own", () => {
  const offsets = new Set<number>();
  const probe: Protocol<{ readMs?: number }> = {
    name: "probe",
    invariant: "The clock is within its limits.",
    clock: ({ id }) => (id === 2 ? { offsetMs: 50, drift: 0.1 } : { offsetMs: 0, drift: 0 }),
    commands: () => [{ node: 2, name: "read", atMs: 1_000 }],
    init: () => ({}),
    step: (state, _, { clockMs }) => [note(`${(state.readMs = clockMs)}`)],
    violation({ states, clocksMs, nowMs }) {
      if (nowMs === 0) return undefined;
      assert.deepEqual(clocksMs, [1_000, states[1]?.readMs, 1_000]);
      offsets.add(Math.abs((clocksMs[1] ?? NaN) - nowMs));
      return undefined;
    },
  };
  for (const [faults, least, most] of [
    [[], 40, 50],
    [["drift"], 100, 150],
  ] as const) {
    check(probe, { faults, seeds: 50 });
    assert.ok(Math.max(...offsets) > least && Math.max(...offsets) <= most);
  }
  assert.throws(() => explore(probe), /reads clocks/);
  assert.throws(() => run({ ...probe, clock: () => ({ offsetMs: 0, drift: 1 }) }), {
    code: "INVALID",
  });
});

for (const name of ["cristian", "berkeley", "ntp", "truetime"])
  test(`[LAB-18] the errors of ${name} stay within their bounds, which are not loose`, () => {
    for (const [safeguard, , checks, beyond, , , ratio] of tablesOf(name, 20)[0] ?? [])
      if (safeguard === "on")
        assert.ok(Number(checks) > 20 && beyond === "0" && Number(ratio) > 0.25);
  });

test("[LAB-18] a clock that drifts more than its algorithm assumes exceeds the bound", () => {
  const clock: typeof cristian.clock = ({ id }) => ({ offsetMs: 0, drift: id <= 2 ? 0.2 : 0 });
  const hasty = { ...cristian, clock };
  assert.match(check(hasty, { seeds: 20 }).shortest?.violation ?? "", /from the true time/);
  assert.equal(measureClocks(hasty, cristianErrors, { seed: 1, seeds: 20 }).isExpected, false);
});

test("[LAB-19] the adversary repeats one round and delivers every message, but chance lets the nodes decide", () => {
  const flp = algorithm("flp");
  assert.deepEqual(tablesOf("flp", 20)[0]?.[1], ["adversary", "0 of 1", "200", "0", "9 ms"]);
  for (const nodes of [4, 5, 6, 7]) {
    const { events, finished, faults } = run(flp, { nodes, unsafe: true });
    const texts = (kind: string): string[] =>
      events.filter((each) => each.kind === kind).map(({ node, text }) => `${node} ${text}`);
    assert.deepEqual([finished, faults], [false, []]);
    assert.equal(texts("message").length, 2 * nodes * (nodes - 1));
    assert.ok(texts("late").every((text) => text.includes("r3")));
    assert.deepEqual(texts("note").slice(0, nodes).sort(), texts("note").slice(nodes).sort());
  }
});

test("[LAB-20] Nakamoto's formula gives the published tables, and races agree with Rosenfeld's", () => {
  const [chances = [], waits = []] = tablesOf("proof-of-work", 40);
  assert.equal(chances.length, 22);
  for (const [, , published, formula] of chances) assert.equal(formula, published);
  assert.deepEqual(waits.map((row) => row[2]).join(), "5,8,11,15,24,41,89,340");
  // By hand, for q = 0.1 and z = 1: the attacker finds the first block, or recovers with q/p.
  assert.equal(chances[1]?.[4], (0.1 + 0.9 * (0.1 / 0.9)).toFixed(7));
});

test("[LAB-21] leaders follow the stake, and conflicting final blocks convict a third of it", () => {
  const [, conflicts] = tablesOf("proof-of-stake", 100);
  assert.ok(Number.parseFloat(conflicts?.[0]?.[1] ?? "") >= 100 / 3);
});

test("[LAB-22] the register is consistent or available, and consistency costs time without a partition", () => {
  const [consistent, available, slow, fast] = tablesOf("cap", 20)[0] ?? [];
  assert.match(consistent?.join("|") ?? "", /\|0 of \d+\|0 of [1-9]/);
  assert.match(available?.join("|") ?? "", /\|[1-9]\d* of \d+\|(\d+) of \1\|0.0 ms/);
  assert.ok(Number.parseFloat(slow?.[4] ?? "") >= 10);
  assert.match(fast?.join("|") ?? "", /\|[1-9]\d* of \d+\|-\|0.0 ms/);
});

test("[LAB-23] a saga gives up isolation, and two-phase commit gives up availability", () => {
  const happens = tablesOf("saga", 40)[0]?.map((row) =>
    row.slice(1).map((cell) => !cell.startsWith("0 ")),
  );
  assert.deepEqual(happens, [
    [true, false, true],
    [false, true, false],
  ]);
});

test("[LAB-6] measure refuses an algorithm without figures, and invalid options", () => {
  assert.throws(() => measure("paxos"), { code: "INVALID", outcome: "definite" });
  for (const options of [null, { seeds: 0 }, { seed: -1 }, { nodes: 3 }])
    assert.throws(() => measure("cap", options as never), { code: "INVALID" });
});
