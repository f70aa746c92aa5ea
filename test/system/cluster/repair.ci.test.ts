/**
 * Corrupts the log file of a real member. The member must report the corruption, recover its data
 * from the others and serve again.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { ProcessCluster, type Process } from "./processes.ts";
import { until } from "../../support/until.ts";
import { CLI } from "../../support/cli.ts";

const SEGMENT = "log-0000000001.seg";

function quorate(at: Process, ...words: readonly string[]): string {
  const flags = ["--url", `quorate://${at.client}`];
  return spawnSync(process.execPath, [CLI, ...words, ...flags], { encoding: "utf8" }).stdout;
}

async function put(q: Quorate, key: string): Promise<void> {
  const request = { kind: "put", key: utf8(key), value: utf8("v".repeat(100)) } as const;
  await q.commitment.keyspace.call(request, { timeoutMs: 20_000 });
}

describe("a member with a corrupt log", { timeout: 480_000 }, () => {
  const cluster = ProcessCluster.forSuite();

  test("[REP-14] the member reports the corruption, is repaired by its peers and rejoins the quorum", async () => {
    const leader = await cluster.leader();
    {
      await using q = await connect(cluster.url);
      for (let at = 0; at < 200; at++) await put(q, `key-${at}`);
    }
    const [corrupted, other] = cluster.members.filter((each) => each !== leader) as [
      Process,
      Process,
    ];
    for (const each of cluster.members) await each.kill();
    const file = join(corrupted.directory, SEGMENT);
    const bytes = readFileSync(file);
    bytes[1_100] = (bytes[1_100] ?? 0) ^ 0x10;
    writeFileSync(file, bytes);
    await corrupted.start();
    assert.match(corrupted.output, /is damaged and was set aside/);
    assert.ok(readdirSync(corrupted.directory).includes(`${SEGMENT}.damaged`));
    assert.match(quorate(corrupted, "status"), /alarms +CORRUPT/);
    await Promise.all([leader, other].map((each) => each.start()));
    await until(
      () => /is repaired/.test(corrupted.output),
      () => corrupted.output,
    );
    await cluster.leader();
    const shown = quorate(corrupted, "cluster", "status");
    assert.equal(
      shown.split("\n").filter((line) => /(leader|follower)/.test(line)).length,
      3,
      shown,
    );
    assert.ok(!shown.includes("CORRUPT"), shown);
    // With the healthy follower down, the quorum needs the repaired member.
    await other.kill();
    await using q = await connect(cluster.url);
    await put(q, "after");
    const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: utf8("key-199") });
    assert.equal(kvs.length, 1);
  });
});
