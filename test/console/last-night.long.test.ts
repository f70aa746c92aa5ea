/** What the console shows of a time in which it was not running. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe } from "node:test";
import { onPostgres } from "../backends/postgres/fixture.ts";
import { Shell } from "../cli/shell.ts";
import { until } from "../support/until.ts";
import { findProgram, launch, Tab } from "./browser.ts";
import { assertAccessible } from "./on-call.ts";

const WORKER = `'${process.execPath}' '${join(import.meta.dirname, "night-worker.js")}'`;
const skip = findProgram("chromium") === undefined && "install chromium";

describe("last night", { skip }, () =>
  onPostgres("the console", 1, (test) =>
    test("[HIS-69] after a restart of all processes, it shows that a schedule failed and recovered", async ({
      client,
      url,
    }) => {
      await using shell = new Shell();
      shell.environment["QUORATE_URL"] = url;
      const q = await client();
      const [report, exports] = [q.schedule("report"), q.queue("exports")];
      for (const [mode, ...runs] of [
        ["broken", 1, 2],
        ["repaired", 3, 4, 5],
      ] as const) {
        const worker = shell.start(`${WORKER} ${mode}`);
        for (const run of runs) {
          await until(
            async () => (await report.runNow()).ok,
            () => "the schedule",
          );
          for (const each of [report, exports])
            await until(
              async () => (await each.lastEnded()).length === run,
              () => `end ${run} of ${each.name}`,
            );
        }
        worker.signal("SIGKILL");
        await worker.ended;
      }
      const failedAt = (await exports.lastEnded()).at(-1)?.endedAt.toISOString().slice(11, 16);
      await q.close();

      shell.start(`${WORKER} repaired`);
      const running = shell.start("quorate console --listen 127.0.0.1:0");
      const [base = ""] = /http:\S+/.exec(await running.until(/\^C stops/)) ?? [];
      await using browser = await launch();
      await using tab = await Tab.open(browser, { timezoneId: "UTC" });
      await tab.show(base, ["#/schedule?name=report", "Last failures"]);
      const outcomes = await tab.page.locator("[data-label=Outcome]").allTextContents();
      assert.match(
        outcomes.join(";") + ";",
        /^(failed [^;]*the disk is full;){2}(done [^;]*;){3}$/,
      );
      await assertAccessible(tab);

      await tab.show(base, ["#/queue?name=exports", "Handler time"]);
      const chart = tab.page.locator("figure").first();
      assert.match(await chart.innerText(), /added 5\s+done 3\s+failed 2/);
      const plot = chart.locator(".u-over");
      const { width = 0 } = (await plot.boundingBox()) ?? {};
      const pointed: string[] = [];
      for (let x = 1; x < width; x += 10) {
        await plot.hover({ position: { x, y: 20 } });
        pointed.push((await chart.textContent()) ?? "");
      }
      assert.match(pointed.join("\n"), new RegExp(`${failedAt}.*failed [12]`));
    }),
  ),
);
