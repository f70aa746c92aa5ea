/** Tests the CLI's confirmation in a terminal. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { Shell } from "./shell.ts";

const skip = spawnSync("script", ["--version"]).error && "script (util-linux) is not installed";

test("[QUE-130] a confirmation applies only to the job that it has shown", { skip }, async () => {
  await using shell = new Shell();
  const url = `file:${join(shell.directory, "data")}`;
  await using q = await connect(url);
  const jobs = q.queue("a");
  await jobs.add(1, { id: "j" });
  await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no", { final: true });
  const cancel = async (gate: string, meanwhile: () => unknown): Promise<string> => {
    const answer = `(until [ -e ${gate} ]; do sleep 0.1; done; echo y)`;
    const asking = shell.start(
      `${answer} | script -qec "quorate queue a cancel j --url ${url}" /dev/null`,
    );
    await asking.until(/Continue\?/);
    await meanwhile();
    writeFileSync(join(shell.directory, gate), "");
    return (await asking.ended).stdout;
  };
  assert.match(await cancel("first", () => jobs.retry("j")), /has changed since/);
  assert.equal((await jobs.get("j"))?.state, "ready");
  await cancel("second", () => {});
  assert.equal(await jobs.get("j"), undefined);
});
