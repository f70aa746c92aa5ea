/**
 * Tests how a member starts: option validation, health endpoints, and the identity stored in its
 * data directory.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import { startServer, type RunningServer, type ServerOptions } from "../../../src/server/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";

describe("starting members", { timeout: 240_000 }, () => {
  let directory = "";
  const running: RunningServer[] = [];
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "quorate-starting-"));
  });
  afterEach(async () => {
    await Promise.all(running.splice(0).map((server) => server.close()));
    rmSync(directory, { recursive: true, force: true });
  });

  async function start(options: ServerOptions): Promise<RunningServer> {
    const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true, ...options });
    running.push(server);
    return server;
  }
  const at = (name: string): string => join(directory, name);
  const waitForLeader = (server: RunningServer): Promise<unknown> =>
    until(
      () => server.driver.memberState().leader > 0,
      () => JSON.stringify(server.driver.memberState()),
    );
  const page = async (server: RunningServer, path: string): Promise<string> => {
    const response = await fetch(`${server.url.replace("quorate", "http")}${path}`);
    return `${response.status} ${(await response.text()).trim()}`;
  };

  test("[CLS-12] invalid cluster options are rejected at startup with a definite error", async () => {
    const [port] = await freePorts(1);
    const url = `http://127.0.0.1:${port}`;
    const peerListen = `127.0.0.1:${port}`;
    const cases: readonly (readonly [ServerOptions, RegExp])[] = [
      [
        { peerListen, initialCluster: [{ name: "b", peerUrls: [url] }] },
        /does not list this member, default/,
      ],
      [
        {
          peerListen,
          initialCluster: [
            { name: "default", peerUrls: [url] },
            { name: "b", peerUrls: [url] },
          ],
        },
        /lists the same member twice/,
      ],
      [{ peerListen: "0.0.0.0:0", insecureBind: true }, /--peer-advertise/],
      [{ peerListen: "0.0.0.0:0" }, /peers would not be authenticated/],
      [{ listen: "0.0.0.0:0", insecureBind: true, peerListen }, /--advertise/],
      [{ peerListen: "127.0.0.1:0", join: `quorate://127.0.0.1:${port}` }, /cannot be reached/],
    ];
    for (const [options, wanted] of cases)
      await assert.rejects(
        startServer({ listen: "127.0.0.1:0", dataDir: at("none"), ...options }),
        (error) => {
          assert.ok(QuorateError.is(error) && error.outcome === "definite");
          assert.match(error.message, wanted);
          return true;
        },
      );
    await assert.rejects(startServer({ listen: "127.0.0.1:0", peerListen }), /data directory/);
  });

  test("[CLS-13] a restarted member keeps its identity even if the initial cluster options change", async () => {
    const [port] = await freePorts(1);
    const peerListen = `127.0.0.1:${port}`;
    const dataDir = at("one");
    const first = await start({ peerListen, dataDir, memberName: "m1" });
    await waitForLeader(first);
    const { id, identity } = first.driver.memberState();
    await first.close();
    const initialCluster = [{ name: "m1", peerUrls: [`http://${peerListen}`] }];
    const initialClusterToken = "another";
    const second = await start({ ...{ peerListen, dataDir, initialCluster }, initialClusterToken });
    await waitForLeader(second);
    assert.deepEqual(
      [second.driver.memberState().id, second.driver.memberState().identity],
      [id, identity],
    );
    assert.deepEqual(second.driver.members()[0]?.peerUrls, [`http://${peerListen}`]);
  });

  test("[CLS-18] a server with a corrupt identity file fails before it joins the cluster", async () => {
    const first = await start({ dataDir: at("first"), peerListen: "127.0.0.1:0" });
    await waitForLeader(first);
    mkdirSync(at("second"));
    writeFileSync(join(at("second"), "identity.json"), "{ not");
    const joining = { dataDir: at("second"), peerListen: "127.0.0.1:0", join: first.url };
    await assert.rejects(start(joining), (error: unknown) => {
      assert.ok(QuorateError.is(error, "DAMAGED"), String(error));
      assert.equal(error.outcome, "definite");
      assert.match(error.failure.object, /identity\.json/);
      return true;
    });
    assert.equal(first.driver.members().length, 1);
  });

  test("[CLS-14] a standalone server accepts new members after a restart with a peer address", async () => {
    const dataDir = at("alone");
    const alone = await start({ dataDir });
    assert.deepEqual(alone.driver.members().length, 1);
    await alone.close();
    const first = await start({ dataDir, peerListen: "127.0.0.1:0", memberName: "m1" });
    await waitForLeader(first);
    const options = { dataDir: at("m2"), peerListen: "127.0.0.1:0", memberName: "m2" };
    const second = await start({ ...options, join: first.url });
    await until(
      () =>
        second.driver.members().length === 2 &&
        second.driver.members().every(({ learner, name }) => !learner && name !== ""),
      () => JSON.stringify(second.driver.members()),
    );
    await until(
      () => second.driver.members().every(({ peerUrls }) => peerUrls.length === 1),
      () => JSON.stringify(second.driver.members()),
    );
  });

  test("[CLS-16] the cluster learns the new address of a member that restarts on another port", async () => {
    const [one = 0, other = 0, moved = 0] = await freePorts(3);
    const initialCluster = [one, other].map((port) => ({
      name: `m${port}`,
      peerUrls: [`http://127.0.0.1:${port}`],
    }));
    const member = (port: number): ServerOptions => ({
      dataDir: at(`m${port}`),
      memberName: `m${port}`,
      peerListen: `127.0.0.1:${port}`,
      initialCluster,
    });
    const [first, second] = [await start(member(one)), await start(member(other))];
    await waitForLeader(first);
    await second.close();
    const peerUrls = [`http://127.0.0.1:${moved}`];
    const peerListen = `127.0.0.1:${moved}`;
    const back = await start({ ...member(other), peerListen, peerAdvertise: peerUrls });
    await until(
      () =>
        [first, back].every(({ driver }) =>
          driver.members().some((each) => each.peerUrls.join() === peerUrls.join()),
        ),
      () => JSON.stringify(first.driver.members()),
    );
  });

  test("[CLS-15] the health endpoints report a missing leader and the learner role", async () => {
    const [one, other] = await freePorts(2);
    const initialCluster = [one, other].map((port) => ({
      name: `m${port}`,
      peerUrls: [`http://127.0.0.1:${port}`],
    }));
    const leaderless = await start({
      dataDir: at("waits"),
      memberName: `m${one}`,
      peerListen: `127.0.0.1:${one}`,
      initialCluster,
    });
    assert.equal(
      await page(leaderless, "/health"),
      '503 {"health":"false","reason":"RAFT NO LEADER"}',
    );
    assert.match(await page(leaderless, "/health?serializable=true"), /^200 /);
    assert.match(await page(leaderless, "/metrics"), /^etcd_server_has_leader 0$/m);
    assert.match(await page(leaderless, "/readyz/non_learner"), /^200/);
    const first = await start({ dataDir: at("m1"), peerListen: "127.0.0.1:0" });
    await waitForLeader(first);
    const learner = await start({
      dataDir: at("m2"),
      memberName: "m2",
      peerListen: "127.0.0.1:0",
      join: first.url,
      learner: true,
    });
    await until(
      () => learner.driver.members().length === 2,
      () => JSON.stringify(learner.driver.members()),
    );
    assert.match(await page(learner, "/readyz/non_learner"), /^503 .*is a learner/);
    assert.match(await page(learner, "/health"), /^200/);
    const added = await fetch(`${first.clientUrls[0]}/v3/cluster/member/add`, {
      method: "POST",
      body: JSON.stringify({ peerURLs: ["http://127.0.0.1:1"], isLearner: true }),
    });
    assert.match(await added.text(), /too many learner members in cluster/);
  });

  test("[CLS-15] a member that joins is never ready before it votes", async () => {
    const first = await start({ dataDir: at("m1"), peerListen: "127.0.0.1:0" });
    await waitForLeader(first);
    const joiner = await start({
      dataDir: at("m2"),
      memberName: "m2",
      peerListen: "127.0.0.1:0",
      // The leader cannot reach it, so it does not receive the entry that adds it.
      peerAdvertise: ["http://127.0.0.1:1"],
      join: first.url,
    });
    assert.match(await page(joiner, "/readyz/non_learner"), /^503 .*is a learner/);
    const status = await fetch(`${joiner.clientUrls[0]}/v3/maintenance/status`, {
      method: "POST",
      body: "{}",
    });
    assert.match(await status.text(), /"isLearner":true/);
    assert.deepEqual(joiner.driver.members(), []);
  });
});
