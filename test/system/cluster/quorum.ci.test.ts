/** Tests `quorate cluster` while members are down, with and without a quorum. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Shell, type Outcome } from "../../cli/shell.ts";
import { ProcessCluster } from "./processes.ts";

describe("a cluster with members down", { timeout: 480_000 }, () => {
  const shell = new Shell();
  const cluster = ProcessCluster.forSuite();
  after(() => shell.close());

  /** Runs `quorate cluster` with `at` as the only endpoint. */
  const runCluster = (words: string, at: { readonly client: string }): Promise<Outcome> =>
    shell.run(`quorate cluster ${words} --url quorate://${at.client}`);

  test("[CLS-9] [CLI-22] while one of three members is down, only that member can be removed", async () => {
    const [first, second, third] = cluster.members;
    assert.ok(first !== undefined && second !== undefined && third !== undefined);
    await first.kill();
    await cluster.leader([second, third]);
    const refused = await runCluster("remove m2", third);
    assert.equal(refused.code, 3, refused.stdout + refused.stderr);
    assert.match(refused.stderr, /CONTENTION.*only 1 of the 2 remaining voters are reachable/);
    const removed = await runCluster("remove m1", third);
    assert.equal(removed.code, 0, removed.stderr);
    assert.doesNotMatch(removed.stdout, /^m1 /m);
    assert.match(removed.stdout, /^m2 /m);
  });

  test("[CLI-22] without a leader, `status` shows which members are reachable and exits with 1", async () => {
    const [, second, third] = cluster.members;
    assert.ok(second !== undefined && third !== undefined);
    await second.kill();
    const alone = await runCluster("status", third);
    assert.equal(alone.code, 1, alone.stdout + alone.stderr);
    const rowOf = (at: string): string =>
      alone.stdout.split("\n").find((row) => row.includes(at)) ?? "";
    assert.match(rowOf(third.client), /^- +[\da-f]+ +follower +\d+ +\d+ +0 /);
    assert.match(rowOf(second.client), /^- +- +unreachable /);
    assert.match(alone.stderr, /no leader answers/);
    const json = await runCluster("status --timeout-ms 100 --output json", third);
    assert.equal(json.code, 1, json.stdout + json.stderr);
    const { members } = JSON.parse(json.stdout) as {
      readonly members: readonly { readonly role: string }[];
    };
    assert.deepEqual(members.map(({ role }) => role).toSorted(), ["follower", "unreachable"]);
    // A request that waited for a leader would outlast this test.
    const own = await shell.run(
      `quorate status --timeout-ms 600000 --url quorate://${third.client}`,
    );
    assert.equal(own.code, 0, own.stderr);
  });
});
