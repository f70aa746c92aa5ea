/** Fuzzes the parser and the checker with randomly corrupted histories. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../../test/support/effort.ts";
import { QuorateError } from "../../base/errors.ts";
import { type Prng, prng } from "../../base/prng.ts";
import { DEFAULT_HEADER } from "./history/history.ts";
import { readLines, formatHistory } from "./history/lines.ts";
import { timeline } from "./timeline/timeline.ts";
import { validHistory } from "../../../test/support/workload/workload.ts";
import { check } from "./check.ts";

const NUMBERS = [0, 1, 2, 5, 12, 1e6, Number.MAX_SAFE_INTEGER, -3];
const TEXTS = ["", "k0", "k1", "v1", "\0", "zz"];
/**
 * The fuzzer leaves these fields intact, because the parser needs them to identify and match
 * events.
 */
const PRESERVED_FIELDS = new Set(["at", "op", "type", "kind", "watch", "id", "lease"]);

function corrupt(value: unknown, chance: Prng, name = ""): unknown {
  if (PRESERVED_FIELDS.has(name)) return value;
  if (typeof value === "object" && value !== null) {
    if (!Array.isArray(value))
      return Object.fromEntries(
        Object.entries(value).map(([key, each]) => [key, corrupt(each, chance, key)]),
      );
    const items = value.map((each) => corrupt(each, chance));
    if (chance.chance(1, 6)) items.splice(chance.below(items.length + 1), 1);
    return chance.chance(1, 6) ? [...items, ...items.slice(0, 1)] : items;
  }
  if (!chance.chance(1, 6)) return value;
  if (typeof value === "number") return chance.pick([...NUMBERS, value + 1, value - 1]);
  return typeof value === "boolean" ? !value : chance.pick(TEXTS);
}

test("[HIST-LINES] a corrupt history either gets a verdict or is rejected with INVALID", () => {
  const outcomes = { valid: 0, invalid: 0, unknown: 0, refused: 0 };
  for (const seed of seeds({ count: 2_500, ms: 2_000 })) {
    const chance = prng(seed);
    const lines = formatHistory(validHistory({ seed, calls: 4 }), DEFAULT_HEADER)
      .trimEnd()
      .split("\n");
    for (let left = chance.below(20); left > 0; left--) {
      const at = 1 + chance.below(lines.length - 1);
      lines[at] = JSON.stringify(corrupt(JSON.parse(lines[at] as string), chance));
    }
    try {
      const history = readLines(lines.join("\n"));
      const report = check(history, { stepsMax: 200_000 });
      outcomes[report.result]++;
      assert.ok(timeline(history, report, "damaged").endsWith("</html>\n"));
    } catch (error) {
      assert.ok(QuorateError.is(error, "INVALID"), `seed ${seed}: ${String(error)}`);
      outcomes.refused++;
    }
  }
  assert.ok(outcomes.invalid > 0, JSON.stringify(outcomes));
});
