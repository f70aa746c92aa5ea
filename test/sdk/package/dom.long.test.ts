/** Runs a user's test in the DOM environments that full-stack projects set for all their tests. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { install, npm } from "./installed.ts";

const BODY = `test("a job", async () => {
  const q = await connect("memory:");
  const jobs = q.queue("mail", { keepResultMs: 60_000 });
  jobs.work(() => q.lock("ü").run(({ signal }) => signal.aborted || "sent"));
  const { value } = await jobs.result((await jobs.add("ü")).id);
  await q.close();
  expect(value).toBe("sent");
}, 120_000);`;

describe("in a DOM environment", () => {
  let folder = "";
  before(() => {
    const jest = ["jest@30.5.2", "jest-environment-jsdom@30.5.2"];
    folder = install(...jest, "vitest@5.1.2", "happy-dom@21.1.2", "jsdom@31.3.0");
    const imports = 'import { expect, test } from "vitest"; import { connect } from "quorate";';
    writeFileSync(join(folder, "vitest.test.mjs"), imports + BODY);
    writeFileSync(join(folder, "jest.test.js"), `const { connect } = require("quorate"); ${BODY}`);
  });
  after(() => rmSync(folder, { recursive: true }));

  for (const command of [
    "vitest run vitest.test --environment happy-dom",
    "vitest run vitest.test --environment jsdom --pool vmThreads",
    "jest jest.test --env jsdom",
  ])
    test(`[PKG-DOM] a job runs with ${command}`, () => {
      // This throws unless the runner has found a test, and it has passed.
      assert.doesNotThrow(() => npm(folder, "exec", "--", ...command.split(" ")));
    });
});
