/** Runs `quorate conformance` against real processes. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { connect } from "../../src/sdk/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { etcdMissing, startEtcd } from "../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../backends/redis/redis-process.ts";
import { Shell } from "../cli/shell.ts";
import { ProcessCluster } from "../system/cluster/processes.ts";

function openShell(t: TestContext): Shell {
  const shell = new Shell();
  t.after(() => shell.close());
  return shell;
}

async function assertConforms(t: TestContext, shell: Shell, url: string): Promise<void> {
  const { code, stdout, stderr } = await shell.run(`quorate conformance ${url}`);
  const lines = stdout
    .trimEnd()
    .split("\n")
    .filter((line) => !line.startsWith("passed"));
  assert.match(lines.join("\n") + stderr, /^\d{2,} passed, 0 failed, 0 skipped$/);
  assert.equal(code, 0);
  t.diagnostic(lines.join());
}

async function assertConformsOver(t: TestContext, backend: string): Promise<void> {
  const shell = openShell(t);
  const token = "t".repeat(20);
  const tokens = [{ token, access: "write", namespace: "tenant", keyspace: true }];
  writeFileSync(join(shell.directory, "tokens.json"), JSON.stringify(tokens));
  shell.environment["QUORATE_TOKEN"] = token;
  const server = shell.start(`quorate serve --backend '${backend}' --token-file tokens.json`);
  const [, url = ""] = /serves (\S+)/.exec(await server.until(/serves \S+ over/)) ?? [];
  await assertConforms(t, shell, url);
  server.signal("SIGTERM");
  assert.equal((await server.ended).code, 0);
}

describe("quorate conformance", () => {
  test("[PRO-1] passes on a follower of a cluster", async (t) => {
    const cluster = await ProcessCluster.start(3, { flags: ["--election-ms", "3000"] });
    t.after(() => cluster.close());
    const leader = await cluster.leader();
    const follower = cluster.members.find((member) => member !== leader);
    await assertConforms(t, openShell(t), `http://${follower?.client}`);
  });

  test("[PRO-1] passes over PostgreSQL", { skip: postgresMissing }, async (t) => {
    const postgres = await startPostgres();
    t.after(() => postgres.stop());
    await assertConformsOver(t, postgres.url);
  });

  test("[PRO-1] passes over a default Redis", { skip: redisMissing }, async (t) => {
    const redis = await startRedis({ config: [] });
    t.after(() => redis.stop());
    await assertConformsOver(t, `${redis.url}?accept=best-effort`);
  });

  test("[PRO-1] passes over etcd", { skip: etcdMissing }, async (t) => {
    const etcd = await startEtcd();
    t.after(() => etcd.stop());
    await assertConformsOver(t, `etcd://${etcd.endpoint}`);
  });

  const BUGS: readonly (readonly [
    kind: string,
    bug: string,
    (real: Keyspace) => Keyspace["run"],
  ])[] = [
    [
      "counter",
      "applies a call twice",
      (real) =>
        (...call) =>
          real.run(...call).then(() => real.run(...call)),
    ],
    [
      "lock",
      "forgets a holder",
      (real) => async (procedure, args, options) => {
        const key = `${options?.prefix}lock/`;
        await real.call({ kind: "deleteRange", key: key as never, end: `${key}\xff` as never });
        return await real.run(procedure, args, options);
      },
    ],
  ];
  for (const [kind, bug, inject] of BUGS)
    test(`[PRO-1] fails on a server that ${bug}`, async (t) => {
      await using q = await connect("memory:");
      const { keyspace } = q.commitment;
      const commitment = { ...q.commitment, keyspace: { ...keyspace, run: inject(keyspace) } };
      const gateway = await startGateway({ commitment }, { listen: "127.0.0.1:0", warn: () => {} });
      t.after(() => gateway.close());
      const run = openShell(t).start(`quorate conformance ${gateway.url} --kind ${kind}`);
      await run.until(new RegExp(`failed +${kind}: .*\n +step \\d+, .* expected `));
      if (kind === "counter") assert.equal((await run.ended).code, 1);
    });
});
