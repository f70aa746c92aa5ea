/** Says what becomes of a primitive's guarantee on each backend, from the conformance results. */
import assert from "node:assert/strict";
import {
  unmetRequirements,
  type Guarantee,
  type Requirement,
} from "../../../../src/contract/guarantee.ts";
import { blocks, code, series, table } from "./markdown.ts";

const SURVIVES: Readonly<Record<Guarantee["durability"], string>> = {
  process: "nothing: it ends with the process",
  "replica-async": "what has reached a replica",
  disk: "a crash or power cut",
  majority: "the loss of a minority of the servers",
};

export interface Needs {
  readonly requires: Requirement;
  /** Absent if the primitive works only in an SQL transaction. */
  readonly afterLoss: string | undefined;
  /** The methods that take `tx`. */
  readonly withTx: readonly string[];
}

/** `results` is the text of docs/reference/backends.md. */
export function backendSection(results: string, { requires, afterLoss, withTx }: Needs): string {
  if (afterLoss === undefined)
    return "It needs `postgres://`, in the database of your transaction. On any other backend, it throws `TX_ELSEWHERE`.";
  const rows = [...results.matchAll(/^\| `(\S+)` \| (.*) \| \d+ passed, (\d+) failed/gm)];
  assert.ok(rows.length > 0, "backends.md has no conformance results");
  const holds = rows.flatMap(([, url = "", levels = "", failed]): string[][] => {
    const [consistency, durability, time, fencing, watch] = levels.split(" | ");
    const given = { consistency, durability, time, fencing, watch } as Guarantee;
    assert.deepEqual([failed, unmetRequirements(given, requires)], ["0", []], url);
    const verdict = time === "backend" ? "holds" : "holds; the clients' clocks measure deadlines";
    const survives = SURVIVES[given.durability];
    if (url === "http://") return [["`https://`", "as on the backend behind it", "the same"]];
    if (url === "quorate://")
      return [[code(url), verdict, `${survives}; in a cluster, ${SURVIVES.majority}`]];
    if (url !== "redis://") return [[code(url), verdict, survives]];
    const consent =
      requires.consistency === undefined
        ? ""
        : " You must [accept that](../../guide/redis.md#why-accept).";
    return [
      ["`redis://`, one server with `appendfsync always`", verdict, survives],
      [
        "any other `redis://`",
        `holds until Redis loses writes. Then **${afterLoss}**.${consent}`,
        "not every crash or failover",
      ],
    ];
  });
  return blocks(
    table(["[backend](../backends.md)", "the guarantee", "an acknowledged write survives"], holds),
    withTx.length > 0 &&
      `Only \`postgres://\` has the option \`tx\` of ${series(withTx.map(code))}. On any other backend, it throws \`TX_ELSEWHERE\`.`,
  );
}
