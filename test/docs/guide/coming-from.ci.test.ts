/** Tests the tables and claims of the guides for users of other libraries. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { virtual } from "../../../src/testing/index.ts";
import { readGuide, Recipe } from "./recipe.ts";

const root = join(import.meta.dirname, "../../../..");
const guides = join(root, "docs", "guide");
const pages = readdirSync(guides).flatMap((file) => /^(from-.*)\.md$/.exec(file)?.[1] ?? []);

/** What the tables call by name. Values that only stand for an argument have the type `any`. */
const SCOPE = `
  import { connect, define, JobError, Snooze, steps, type Quorate, type Work } from "quorate";
  import type { Steps, NotAdmitted, Reservation, RunningJob, ScheduledRun, Held } from "quorate";
  import { checkSaga, virtual } from "quorate/testing";
  declare const q: Quorate, worker: Work, held: Held, job: RunningJob<unknown>, list: Steps<unknown>,
    refusal: NotAdmitted, reservation: Reservation, name: string;
  const queue = q.queue(name), schedule = q.schedule(name), saga = q.saga(name);
  declare const at: any, attempts: any, blockMs: any, burst: any, children: any, claimId: any,
    claimMs: any, compensate: any, concurrency: any, cost: any, cron: any, definition: any,
    delayMs: any, error: any, tenant: any, perTenant: any, fn: any, group: any, id: any, input: any,
    keepFailedMs: any, keepResultMs: any, key: any, line: any, max: any, maxMs: any, message: any,
    minMs: any, names: any, onError: any, onOutage: any, options: any, payload: any, perKey: any,
    priority: any, rate: any, retry: any, sessionTtlMs: any, signal: any, size: any, timeoutMs: any,
    timeZone: any, ttlMs: any, tx: any, url: any, value: any, waitMs: any, when: any,
    items: any, until: any, runTimeoutMs: any, startWithinMs: any;
  declare const limit: ReturnType<Quorate["limit"]> & number, run: ScheduledRun & (() => void);
`;

test("[FIRST-3] every expression in the Quorate column of a table compiles", async () => {
  const expressions = pages.flatMap((page) => {
    const cells = [...readGuide(page).matchAll(/^\| .* \| (.*) \|$/gm)].map(
      ([, cell = ""]) => cell,
    );
    const found = cells.flatMap((cell) => cell.match(/`[^`]+`/g) ?? []);
    assert.ok(found.length >= 10, `${page}.md has no table`);
    return found.map((code) => `${code.slice(1, -1)};`);
  });
  const compilerOptions = { strict: true, module: "nodenext", noEmit: true, skipLibCheck: true };
  using recipe = new Recipe("concepts", {
    "names.mts": `${SCOPE}\n${expressions.join("\n")}`,
    "tsconfig.json": JSON.stringify({ compilerOptions, files: ["names.mts"] }),
  });
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  await recipe.start(process.execPath, [compiler, "--pretty"], {}).waitForExit();
});

test("[FIRST-4] a day of the month and a weekday are alternatives, unless the weekday has a +", async () => {
  await using world = await virtual(); // starts on 1 January 2026
  const first = async (cron: string): Promise<Date | undefined> => {
    const schedule = world.q.schedule("report", { cron });
    await schedule.addTo("reports", null);
    return (await schedule.explain()).next[0]?.plannedAt;
  };
  assert.deepEqual(await first("0 0 13 * 5"), new Date("2026-01-02"));
  assert.deepEqual(await first("0 0 13 * +5"), new Date("2026-02-13"));
  assert.deepEqual(await first("0 0 1 March *"), new Date("2026-03-01"));
  for (const cron of ["0 0 L-3 * *", "0 22-2 * * *"])
    await assert.rejects(first(cron), { code: "INVALID" }, cron);
});
