/**
 * Kills real processes with SIGKILL while they write to a real disk.
 *
 * This tests recovery, the directory lock and the order of acknowledgements. Only a power cut can
 * test flushing (see crash.test.ts).
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { rounds, SEED } from "../../support/effort.ts";
import { KEYS, type KillReport } from "./kill-report.ts";

const CHILD = join(import.meta.dirname, "kill-child.js");
const WORK_MS_MAX = 60;

/** Tracks the acknowledged writes that the child has reported. */
class Ledger {
  readonly numbers = new Map<string, number>();
  readonly leases = new Set<number>();
  readonly results = new Map<number, number>();
  revision = 0;
  sent = 0;
  answered = 0;
  acknowledgements = 0;

  record(report: KillReport): void {
    switch (report.kind) {
      case "found":
        return this.#check(report);
      case "put":
        this.numbers.set(report.key, Math.max(report.number, this.numbers.get(report.key) ?? 0));
        this.revision = Math.max(this.revision, report.revision ?? 0);
        this.acknowledgements++;
        return;
      case "granted":
        this.leases.add(report.number);
        this.acknowledgements++;
        return;
      case "sending":
        this.sent = report.sequence;
        return;
      case "counted":
        assert.equal(
          report.result,
          report.sequence,
          "DUR-4 a command was not applied exactly once",
        );
        this.answered = report.sequence;
        this.acknowledgements++;
    }
  }

  #check({ revision, numbers, leases }: KillReport & { readonly kind: "found" }): void {
    assert.ok(revision >= this.revision, `DUR-3 revision ${revision} after ${this.revision}`);
    for (const key of [...KEYS, "left"]) {
      const found = numbers[key] ?? 0;
      const acknowledged = this.numbers.get(key) ?? 0;
      assert.ok(
        found >= acknowledged,
        `DUR-1 ${key} is ${found}, ${acknowledged} was acknowledged`,
      );
      // Recovery may find an unacknowledged write. Once found, that write must never be lost.
      this.numbers.set(key, found);
    }
    assert.equal(numbers["left"], numbers["right"], "DUR-2 two keys of one transaction differ");
    assert.equal(
      numbers["count"],
      this.answered,
      "DUR-4 a retried command was not applied exactly once",
    );
    const present = new Set(leases);
    for (const id of this.leases) assert.ok(present.has(id), `DUR-1 lease ${id} was acknowledged`);
    this.revision = revision;
  }
}

/**
 * Starts the child, checks its recovered state and kills it after a random delay. The delay begins
 * with the first report of the kind `delayFrom`.
 */
async function runIncarnation(
  directory: string,
  ledger: Ledger,
  random: Prng,
  delayFrom: "found" | "put",
): Promise<void> {
  const repeat = ledger.sent > ledger.answered ? ledger.sent : 0;
  // Pass the child the sequence number to retry (0 for none) and the last one that got a reply.
  const args = [CHILD, directory, String(repeat), String(ledger.answered)];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe"] });
  let stderr = "";
  child.stderr.on("data", (part: Buffer) => {
    stderr += part.toString();
  });
  const ended = new Promise<NodeJS.Signals | null>((resolve) =>
    child.once("close", (_code, signal) => resolve(signal)),
  );
  // Sometimes kill the child during recovery.
  const early = random.chance(1, 6);
  let killing = early ? setTimeout(() => child.kill("SIGKILL"), random.below(150)) : undefined;
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      if (!line.endsWith("}")) break;
      const report = JSON.parse(line) as KillReport;
      ledger.record(report);
      if (report.kind === delayFrom)
        killing ??= setTimeout(() => child.kill("SIGKILL"), random.below(WORK_MS_MAX));
    }
  } finally {
    clearTimeout(killing);
    child.kill("SIGKILL");
  }
  assert.equal(await ended, "SIGKILL", `the child exited before it was killed: ${stderr}`);
}

test("[DUR-1..4] [DRV-2] SIGKILL under load loses no acknowledged write and leaves no stale directory lock", async () => {
  const directory = await mkdtemp(join(tmpdir(), "quorate-kill-"));
  const random = prng(SEED);
  const ledger = new Ledger();
  let kills = 0;
  try {
    for (const kill of rounds({ count: 200, ms: 5_000 })) {
      kills++;
      try {
        // On a slow disk, no write may finish within the delay.
        const delayFrom = ledger.acknowledgements > kills ? "found" : "put";
        await runIncarnation(directory, ledger, random, delayFrom);
      } catch (error) {
        throw new Error(`kill ${kill} with QUORATE_SEED=${SEED}: ${String(error)}`, {
          cause: error,
        });
      }
    }
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
  assert.ok(ledger.acknowledgements > kills, `only ${ledger.acknowledgements} acknowledgements`);
});
