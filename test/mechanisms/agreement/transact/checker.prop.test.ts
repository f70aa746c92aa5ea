/** Tests the checker of transactions on known anomalies, and against a search of all orders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { fc } from "../../../support/properties.ts";
import { checkTransactions, type ListOperation, type ListTransaction } from "./checker.ts";

/** Parses operations such as `x+1 y=2,3`: append 1 to x, and read [2, 3] from y. */
function transaction(text: string, more: Partial<ListTransaction> = {}): ListTransaction {
  const operations = text.split(" ").map((each): ListOperation => {
    const [key, numbers] = [each.charAt(0), each.slice(2).split(",").filter(Boolean).map(Number)];
    return each[1] === "+"
      ? { kind: "append", key, value: numbers[0] ?? 0 }
      : { kind: "read", key, values: numbers };
  });
  return { name: `(${text})`, outcome: "committed", begunAt: 0, endedAt: 1, operations, ...more };
}

const [aborted, unknown] = [{ outcome: "aborted" }, { outcome: "unknown" }] as const;
const later = { begunAt: 2, endedAt: 3 };

const ANOMALIES: Readonly<Record<string, readonly [string, ...(string | ListTransaction)[]]>> = {
  "a value that nobody wrote": ["SERIAL-1", "x=1"],
  "an aborted read": ["SERIAL-1", transaction("x+1", aborted), "x=1"],
  "a write that happened twice": ["SERIAL-1", "x+1", "x=1,1"],
  "a missed own write": ["SERIAL-2", "x+1 x="],
  "two orders of one key": ["SERIAL-3", "x+1", "x+2", "x=1,2", "x=2,1"],
  "a dirty write": ["SERIAL-4", "x+1 y+1", "x+2 y+2", "x=1,2 y=2,1"],
  "an intermediate read": ["SERIAL-4", "x+1 x+2", "x=1"],
  "a circular flow of information": ["SERIAL-4", "x+1 y=1", "y+1 x=1"],
  "a lost update": ["SERIAL-4", "x= x+1", "x= x+2"],
  "read skew": ["SERIAL-4", "x+1 y+1", "x= y=1"],
  "write skew": ["SERIAL-4", "x= y= x+1", "x= y= y+1"],
  "a long fork": ["SERIAL-4", "x+1", "y+1", "x=1 y=", "x= y=1"],
  "a stale read": ["SERIAL-4", "x+1", transaction("x=", later)],
  "half of an unknown transaction": ["SERIAL-4", transaction("x+1 y+1", unknown), "x=1 y="],
};

for (const [name, [rule, ...history]] of Object.entries(ANOMALIES))
  test(`[${rule}] the checker finds ${name}`, () => {
    const parsed = history.map((each) => (typeof each === "string" ? transaction(each) : each));
    assert.equal(checkTransactions(parsed)?.rule, rule);
  });

test("[SERIAL-4] an anomaly names the transactions and dependencies of its cycle", () => {
  assert.equal(
    checkTransactions([transaction("y= x+1"), transaction("x= y+1")])?.what,
    "no serial order exists: (y= x+1) -rw(y)-> (x= y+1) -rw(x)-> (y= x+1)",
  );
});

type Lists = Readonly<Record<string, readonly number[]>>;

/** The reference model: tries every order, and both outcomes of each unknown transaction. */
function hasSerialOrder(left: readonly ListTransaction[], before: Lists = {}): boolean {
  const required = left.filter(({ outcome }) => outcome === "committed");
  if (required.length === 0) return true;
  return left.some((next) => {
    if (next.outcome === "aborted") return false;
    if (required.some(({ endedAt }) => endedAt < next.begunAt)) return false;
    const lists = { ...before };
    for (const each of next.operations) {
      const list = lists[each.key] ?? [];
      if (each.kind === "append") lists[each.key] = [...list, each.value];
      else if (each.values.join() !== list.join()) return false;
    }
    return hasSerialOrder(
      left.filter((each) => each !== next),
      lists,
    );
  });
}

/** A serial run, in which some reads are old or jumbled and some outcomes and times are wrong. */
const histories = fc
  .array(
    fc.record({
      outcome: fc.constantFrom("committed", "committed", "committed", "unknown", "aborted"),
      isApplied: fc.nat(5).map((n) => n > 0),
      earlyBy: fc.integer({ min: -1, max: 4 }),
      takes: fc.nat(5),
      steps: fc.array(
        fc.record({ key: fc.constantFrom("x", "y"), isAppend: fc.boolean(), fault: fc.nat(11) }),
        { minLength: 1, maxLength: 4 },
      ),
    }),
    { minLength: 2, maxLength: 6 },
  )
  .map((all) => {
    let [stored, count] = [{} as Lists, 0];
    return all.map(({ outcome, isApplied, earlyBy, takes, steps }, at): ListTransaction => {
      const lists = { ...stored };
      const operations = steps.map(({ key, isAppend, fault }): ListOperation => {
        const list = lists[key] ?? [];
        if (isAppend) lists[key] = [...list, ++count];
        if (isAppend) return { kind: "append", key, value: count };
        const faults = [
          list.slice(0, -1),
          list.slice(0, -2),
          list.toReversed(),
          [...list, count + 1],
        ];
        return { kind: "read", key, values: faults[fault] ?? list };
      });
      if (isApplied !== (outcome === "aborted")) stored = lists;
      const begunAt = at - earlyBy;
      return { name: `T${at}`, outcome, begunAt, endedAt: begunAt + takes, operations };
    });
  });

test("[SERIAL-5] the checker accepts exactly the histories that have a serial order", async (t) => {
  const verdicts = new Map<string, number>();
  await fc.assert(
    fc.property(histories, (history) => {
      const verdict = checkTransactions(history)?.rule ?? "valid";
      verdicts.set(verdict, (verdicts.get(verdict) ?? 0) + 1);
      assert.equal(verdict === "valid", hasSerialOrder(history));
    }),
    { numRuns: 3_000 * EFFORT_FACTOR },
  );
  t.diagnostic(JSON.stringify([...verdicts]));
  assert.ok(verdicts.has("valid") && verdicts.has("SERIAL-4"));
});
