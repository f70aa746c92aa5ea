/** Runs the programs in docs/guide/cron.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";
import { Recipe } from "./recipe.ts";

test(
  "[DOC-18] three pods that share a schedule build each report once, even when a pod shuts down",
  { timeout: 120_000 },
  async () => {
    using recipe = new Recipe("cron");
    const server = await startServer({ listen: "127.0.0.1:0" });
    const env = { QUORATE_URL: server.url, REPORT_CRON: "* * * * * *" };
    const pods = [1, 2, 3].map(() => recipe.run("worker.ts", env));
    const built = (): string[] =>
      pods.flatMap((pod) => pod.output().match(/^report for .*Z$/gm) ?? []);
    const untilBuilt = (count: number): Promise<unknown> =>
      until(
        () => built().length >= count,
        () => `${built().length} reports`,
      );
    for (const pod of pods) await pod.waitForOutput("waiting for the next report");
    await untilBuilt(2);
    const [first] = pods;
    first?.child.kill("SIGTERM");
    await first?.waitForExit();
    await untilBuilt(built().length + 2);
    assert.match(await recipe.run("pause.ts", env).waitForExit(), /^last: \S+Z by \S+, done\n/);
    for (const pod of pods.slice(1)) {
      pod.child.kill("SIGTERM");
      await pod.waitForExit();
    }
    const times = built();
    assert.equal(new Set(times).size, times.length, "no report is built twice");
    await server.close();
  },
);

test("[DOC-18] the queue's worker receives a scheduled reminder with its planned time", async () => {
  using recipe = new Recipe("cron", {});
  const printed = await recipe.run("remind.ts", { QUORATE_URL: "memory:" }).waitForExit();
  assert.match(printed, /^to bob: Your trial ends, planned for \S+Z\n/);
});
