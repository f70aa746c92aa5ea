/** Says what becomes of a primitive's guarantee on each backend, from the conformance results. */
import assert from "node:assert/strict";
import {
  unmetRequirements,
  type Guarantee,
  type Requirement,
} from "../../../../src/contract/guarantee.ts";
import { blocks, code, series } from "./markdown.ts";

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
  for (const [, url, levels = "", failed] of rows) {
    const [consistency, durability, time, fencing, watch] = levels.split(" | ");
    const given = { consistency, durability, time, fencing, watch } as Guarantee;
    assert.deepEqual([failed, unmetRequirements(given, requires)], ["0", []], url);
  }
  const consent =
    requires.consistency === undefined
      ? ""
      : " You must [accept that](../../guide/redis.md#why-accept).";
  return blocks(
    `The guarantee holds on [every backend](../backends.md#guarantees). If Redis loses writes, **${afterLoss}**.${consent}`,
    withTx.length > 0 &&
      `Only \`postgres://\` has the option \`tx\` of ${series(withTx.map(code))}. On any other backend, it throws \`TX_ELSEWHERE\`.`,
  );
}
