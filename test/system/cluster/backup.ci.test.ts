/** Tests that a backup of a cluster has every acknowledged write, or fails. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { inspectSnapshot } from "../../../src/cli/snapshot-store.ts";
import { connect } from "../../../src/sdk/index.ts";
import { Shell } from "../../cli/shell.ts";
import { ProcessCluster } from "./processes.ts";

describe("a backup of a cluster", { timeout: 480_000 }, () => {
  const shell = new Shell();
  const cluster = ProcessCluster.forSuite({ linked: true });
  after(() => shell.close());
  const at = (name: string): string => join(cluster.directory, name);

  test("[CLI-18] [SNP-5] a member that is cut off or stopped gives its old data only with --allow-stale", async () => {
    const leader = await cluster.leader();
    const [behind, follower] = cluster.members.filter((each) => each !== leader);
    assert.ok(behind !== undefined && follower !== undefined);
    await cluster.links.ruleAllLinks(behind.name, { kind: "cut" });
    await using q = await connect(`quorate://${leader.client}`);
    await q.kv.put("late", "x", { timeoutMs: 60_000 });
    const save = (name: string, flags: string) =>
      shell.run(`quorate snapshot save ${at(name)} --timeout-ms 60000 ${flags}`);
    const own = `--url quorate://${behind.client}`;
    const assertRefused = async (from: string): Promise<void> => {
      const { code, stderr } = await save("refused", from);
      assert.match(stderr, /may lack acknowledged writes[^]*--allow-stale/);
      assert.ok(code !== 0 && !existsSync(at("refused")));
    };
    const etcdApi = `http://${behind.client}/v3/maintenance/snapshot`;
    const [streamed] = await Promise.all([
      fetch(etcdApi, { method: "POST", body: "{}" }).then((response) => response.text()),
      assertRefused(own),
      save("current", `${own},${follower.client}`),
      save("old", `${own} --allow-stale`),
    ]);
    assert.doesNotMatch(streamed, /"blob"/);
    assert.match(streamed, /"code": ?14|"grpc_code": ?14/);
    await behind.kill();
    await assertRefused(`--data-dir ${behind.directory}`);
    await save("stopped", `--data-dir ${behind.directory} --allow-stale`);
    const saved = await Promise.all(["current", "old", "stopped"].map(at).map(inspectSnapshot));
    assert.deepEqual(
      saved.map(({ keys }) => keys),
      [1, 0, 0],
    );
  });
});
