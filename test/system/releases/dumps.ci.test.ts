/** Checks this version against the dumps of all releases, and against its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEADLINE_END, DEADLINE_PREFIX, deadlineTime } from "../../../src/contract/deadline.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { until } from "../../support/until.ts";
import { connectTo, DUMPED } from "./dumps.ts";
import * as fixture from "./fixture.ts";

async function hasFiredDeadlines({ commitment: { keyspace } }: Quorate): Promise<boolean> {
  const { kvs } = await keyspace.call({
    kind: "range",
    key: DEADLINE_PREFIX,
    end: DEADLINE_END,
    limit: 1,
  });
  const { time } = await keyspace.call({ kind: "status" });
  return kvs.every(({ key }) => deadlineTime(key) > time);
}

for (const version of [...fixture.releasedVersions(), fixture.UNRELEASED])
  for (const dumped of DUMPED) {
    const title = `[UPG-5] ${dumped.file} is restored, fires its deadlines and keeps working (${version})`;
    test(title, { skip: dumped.skip }, async (t) => {
      const store = await dumped.start(fixture.readDump(version, dumped.file));
      t.after(() => store.stop());
      const warnings: string[] = [];
      await using q = await connectTo(store, (warning) => warnings.push(warning));
      await until(
        () => hasFiredDeadlines(q),
        () => `deadlines are overdue: ${warnings.join()}`,
      );
      for (const name of fixture.readRelease(version).primitives)
        await t.test(name, { timeout: 120_000 }, async () => {
          await (SAMPLES[name] ?? assert.fail("no sample")).check(q.namespace("app"), name);
        });
      assert.deepEqual(
        warnings.filter((line) => /LAYOUT|PROCEDURE_UNKNOWN/.test(line)),
        [],
      );
    });
  }
