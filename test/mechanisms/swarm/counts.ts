/** Compares the stored counts of a queue, an outbox or a saga with its open work. */
import { utf8 } from "../../../src/base/bytes.ts";
import { prefixEnd } from "../../../src/mechanisms/kit/values/name.ts";
import type { Counts } from "../../../src/sdk/index.ts";
import type { World } from "./world.ts";

const NONE: Counts = {
  added: 0,
  done: 0,
  failed: 0,
  cancelled: 0,
  started: 0,
  waitedMs: 0,
  attempts: 0,
  workedMs: 0,
};

export function totalOf(periods: readonly Counts[]): Counts {
  const total = { ...NONE };
  for (const period of periods)
    for (const name of Object.keys(NONE) as (keyof Counts)[]) total[name] += period[name];
  return total;
}

/** HIS-2. It reads the keys under `prefix`, because `stats` and `explain` cannot share a revision. */
export async function checkCounts(world: World, prefix: string): Promise<void> {
  const { keyspace, prefix: namespace } = world.q.commitment;
  const states = prefix.startsWith("saga/") ? ["Sr", "Sw", "Sc", "Sn"] : ["r", "d", "p", "h", "c"];
  const success = ["Hc", "Hh", "c", ...states].map((part, at) => {
    const key = utf8(namespace + prefix + part);
    return { kind: "range", key, end: prefixEnd(key), countOnly: at > 1 } as const;
  });
  const { responses } = await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
  const ranges = responses.filter((each) => each.kind === "range");
  const lines = ranges.flatMap(({ kvs }) =>
    kvs.flatMap(({ value }) => value.replace(/\t.*/s, "").split("\n")),
  );
  const sum = (column: number): number =>
    lines.reduce((all, line) => all + Number(line.split(" ")[column]), 0);
  const [claims, ...open] = ranges.slice(2).map(({ count }) => count);
  const agrees =
    sum(1) - sum(2) - sum(3) - sum(4) === open.reduce((a, b) => a + b) &&
    sum(5) - sum(7) === claims;
  world.check(
    "counts-agree",
    agrees,
    () => `${prefix} has ${open.join("+")} open, ${claims} claims, and ${lines.join()}`,
  );
}
