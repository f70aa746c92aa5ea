/** Takes numbers and ids in real processes, while they are killed and paused. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, fstatSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../../../../src/base/assert.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { until } from "../../../support/until.ts";
import { serve } from "../../aggregation/server-process.ts";
import { FLAKES, Ledger } from "./ledger.ts";

const FAULTS = 24;

/** Runs more processes than there are machine ids, and returns what they have printed. */
async function runWithFaults(url: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-numbers-"));
  const file = openSync(join(directory, "log"), "a");
  const program = join(import.meta.dirname, "taker.js");
  const start = (): ChildProcess =>
    spawn(process.execPath, [program, url, "3"], { stdio: ["ignore", "inherit", "inherit", file] });
  const kill = async (child: ChildProcess): Promise<void> => {
    if (child.kill("SIGKILL")) await once(child, "exit");
  };
  const takers = Array.from({ length: FLAKES.machines + 1 }, start);
  try {
    for (let fault = 0; fault < FAULTS; fault++) {
      const { size } = fstatSync(file);
      await until(
        () => fstatSync(file).size > size + 12_000,
        () => "the processes do not work",
      );
      const at = randomInt(takers.length);
      const victim = must(takers[at], "a process");
      if (fault % 2 === 0) {
        await kill(victim);
        takers[at] = start();
      } else {
        victim.kill("SIGSTOP");
        await sleep(2 * FLAKES.ttlMs);
        victim.kill("SIGCONT");
      }
    }
    await Promise.all(takers.splice(0).map(kill));
    return readFileSync(join(directory, "log"), "utf8");
  } finally {
    await Promise.all(takers.map(kill));
    closeSync(file);
    rmSync(directory, { recursive: true });
  }
}

async function check(t: TestContext, url: string): Promise<void> {
  const [ledger, keys, holders] = [new Ledger(), new Set<string>(), new Set<string>()];
  await using q = await connect(url);
  for (const line of (await runWithFaults(url)).split("\n")) {
    const [kind, first = "", second] = line.split(" ");
    if (kind === "asked") keys.add(first);
    else if (kind === "issued") ledger.noteIssued(first, Number(second));
    else if (kind === "number") ledger.noteBlockNumber(Number(first));
    else if (kind === "id") {
      ledger.noteId(BigInt(first));
      holders.add(`${q.snowflake("f").parse(first).machineId} ${second}`);
    }
  }
  const { lostReplies } = await ledger.verify(q, keys);
  const sizes = { issued: keys.size, blockNumbers: ledger.blockNumbers.size, ids: ledger.ids.size };
  t.diagnostic(JSON.stringify({ faults: FAULTS, ...sizes, lostReplies, holders: holders.size }));
  assert.ok(holders.size > FLAKES.machines, "no machine id was reused");
}

const TITLE =
  "[GAPLESS-1] [BLOCK-1] [FLAKE-1] under kills and pauses there is no gap, and nothing repeats";

test(`${TITLE}: on a server`, async (t) => await check(t, (await serve(t)).url));

test(`${TITLE}: on PostgreSQL`, { skip: postgresMissing }, async (t) => {
  const server = await startPostgres();
  await check(t, server.url).finally(() => server.stop());
});
