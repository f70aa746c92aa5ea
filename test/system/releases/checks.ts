/** Checks a store that was opened from a fixture, and brings its unfinished work to an end. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { DEADLINE_END, DEADLINE_PREFIX, deadlineTime } from "../../../src/contract/deadline.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { until } from "../../support/until.ts";
import { NAMESPACE, readRelease } from "./fixture.ts";
import { DUE, RETIRED, WORK } from "./work.ts";

const CHECKS = { ...SAMPLES, ...WORK, ...DUE, ...RETIRED };
/** A few checks run side by side, because some wait for the grace that claims get after an outage. */
export const SIDE_BY_SIDE = { concurrency: 4, timeout: 180_000 };

async function overdueDeadlines({ commitment: { keyspace } }: Quorate): Promise<string[]> {
  const { time } = await keyspace.call({ kind: "status" });
  const { kvs } = await keyspace.call({ kind: "range", key: DEADLINE_PREFIX, end: DEADLINE_END });
  return kvs.filter(({ key }) => deadlineTime(key) <= time).map(({ key }) => key);
}

/** Runs each check as a subtest of `t`, which needs the options `SIDE_BY_SIDE`. */
export async function checkStore(
  t: TestContext,
  q: Quorate,
  format: number,
  warnings: readonly string[],
): Promise<void> {
  let overdue: readonly string[] = [];
  await until(
    async () => {
      overdue = await overdueDeadlines(q);
      return overdue.length === 0;
    },
    () => `deadlines are overdue: ${[...overdue, ...warnings].join("\n")}`,
  );
  const { samples, work } = readRelease(format);
  await Promise.all(
    [...samples, ...work].map((name) =>
      t.test(name, { timeout: 60_000 }, async () => {
        await (CHECKS[name] ?? assert.fail("no sample")).check(q.namespace(NAMESPACE), name);
      }),
    ),
  );
  assert.deepEqual(
    warnings.filter((line) => /LAYOUT|PROCEDURE_UNKNOWN|INVALID|deadline/.test(line)),
    [],
  );
}
