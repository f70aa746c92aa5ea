/** Tests the Helm chart by starting its pods as local processes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { get } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { type Running, Shell } from "../../cli/shell.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { freePort, freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { addressOf, CHART, helmMissing, Pods } from "./pods.ts";

const limits = { skip: helmMissing || noOpenssl(), timeout: 480_000 };
const CLUSTER = "tlsSecret=clients,cluster.peerTlsSecret=members";
const STATELESS = "tlsSecret=clients,stateless.backendSecret=url,stateless.tokensSecret=tokens";

async function outputOf({ ended }: Running): Promise<string> {
  const { code, stdout, stderr } = await ended;
  assert.equal(code, 0, stderr);
  return stdout;
}

async function stop(pod: Running): Promise<void> {
  pod.signal("SIGTERM");
  await outputOf(pod);
}

test(
  "[DEPLOY-1] the chart passes helm lint, and needs its Secrets or insecure=true",
  limits,
  async () => {
    for (const values of [CLUSTER, STATELESS, "insecure=true"])
      execFileSync("helm", ["lint", "--strict", CHART, "--set", values]);
    await using pods = new Pods();
    for (const values of ["tlsSecret=clients", "stateless.backendSecret=url,tlsSecret=clients"])
      assert.throws(() => pods.render(values), /or insecure=true/);
    assert.throws(() => pods.render("tlsSecret=a,insecure=true"), /needs cluster.peerTlsSecret/);
    assert.throws(() => pods.render("tlsSecret=a,cluster.peerTlsSecret=a"), /must differ/);
    assert.match(
      String(execFileSync("helm", ["template", CHART, "--set", "insecure=true"])),
      /kind: NetworkPolicy[^]*- ports: \[\{ port: 2380 \}\]\s+from: \[\{ podSelector/,
    );
    for (const values of ["replica=5", "cluster.joins=true", "cluster.quotaMiB=2Gi", "insecure=no"])
      assert.throws(() => pods.render(`${CLUSTER},${values}`), /schema/, values);
    // Helm reads a stored number as a float, and would print this tag as 2.0261227e+07.
    assert.throws(() => pods.render(`${CLUSTER},image.tag=20261227`), /schema/);
  },
);

test(
  "[DEPLOY-2] [DEPLOY-3] the chart's members form a cluster, import a store, replace a volume, and restore a snapshot",
  limits,
  async (t) => {
    await using pods = new Pods();
    const [client, peer, probe] = await freePorts(3);
    const values = `${CLUSTER},ports.client=${client},ports.peer=${peer},ports.probe=${probe}`;
    pods.render(values);
    pods.issue("tls", new Authority(join(pods.directory, "clients")), "root");
    pods.issue("peer-tls", new Authority(join(pods.directory, "members")), "member");
    const statusOf = (pod: number, path: string): Promise<number> =>
      fetch(`http://${addressOf(pod)}:${probe}${path}`).then(
        ({ status }) => status,
        () => 0,
      );
    const latest: Running[] = [];
    const start = async (pod: number): Promise<Running> => {
      const running = (latest[pod] = pods.start(pod));
      await running.until(/"dataDir"/);
      return running;
    };
    const waitUntilReady = async (...all: readonly number[]): Promise<void> => {
      for (const pod of all)
        await until(
          async () => (await statusOf(pod, pods.pathOf("readinessProbe"))) === 200,
          () => `pod ${pod} is not ready`,
        ).catch(async (error: unknown) => {
          for (const each of latest) t.diagnostic(await each.until(/^/));
          throw error;
        });
    };

    // Without a majority, a member is alive but not ready.
    const first = await start(0);
    assert.equal(await statusOf(0, pods.pathOf("livenessProbe")), 200);
    assert.equal(await statusOf(0, pods.pathOf("readinessProbe")), 503);
    assert.equal(await statusOf(0, "/metrics"), 404);
    const [second, third] = await Promise.all([start(1), start(2)]);
    await waitUntilReady(0, 1, 2);

    // The data comes from another store, on a machine without the pods' certificates.
    const outside = new Shell();
    t.after(() => outside.close());
    const file = join(outside.directory, "shop.export");
    await outputOf(outside.start("quorate put city Bern --url file:./data"));
    await outputOf(outside.start("quorate export shop.export --url file:./data --yes"));
    await outputOf(pods.exec(0, `import ${file} --yes`));
    await outputOf(pods.exec(1, "put country Switzerland"));
    assert.notEqual(
      (await pods.exec(1, "get city", { QUORATE_CERT: "", QUORATE_KEY: "" }).ended).code,
      0,
    );

    // A member has lost its volume.
    pods.render(`${values},cluster.join=true`);
    await stop(third);
    rmSync(pods.volumeOf(2), { recursive: true });
    await outputOf(pods.exec(0, "cluster remove quorate-2"));
    const replacement = await start(2);
    await waitUntilReady(2);

    // All volumes are lost.
    await outputOf(pods.exec(2, "snapshot save backup.snap"));
    for (const [at, pod] of [first, second, replacement].entries()) {
      await stop(pod);
      rmSync(pods.volumeOf(at), { recursive: true });
    }
    await outputOf(
      pods.exec(0, `snapshot restore backup.snap --data-dir ${pods.volumeOf(0)}/data`),
    );
    const restored: Running[] = [];
    for (const pod of [0, 1, 2]) {
      restored.push(await start(pod));
      await waitUntilReady(pod);
    }
    const members = await outputOf(pods.exec(2, "cluster members"));
    assert.deepEqual(members.match(/(?<!\/)quorate-\d/g)?.toSorted(), [
      "quorate-0",
      "quorate-1",
      "quorate-2",
    ]);
    restored[0]?.signal("SIGKILL");
    await waitUntilReady(1, 2);
    assert.match(await outputOf(pods.exec(2, "get city")), /Bern/);
  },
);

test(
  "[DEPLOY-4] the stateless form checks tokens, renews its certificate, and outlives its database",
  { ...limits, skip: limits.skip || postgresMissing },
  async (t) => {
    await using pods = new Pods();
    const postgres = await startPostgres();
    t.after(() => postgres.stop());
    const port = await freePort();
    pods.render(`${STATELESS},ports.client=${port}`);
    let authority = new Authority(join(pods.directory, "first"));
    pods.issue("tls", authority, "server");
    const token = "a-token-of-the-test";
    const tokens = JSON.stringify([{ token, access: "write", namespace: "*" }]);
    writeFileSync(join(pods.secretFolder("tokens"), "tokens.json"), tokens);
    const statusOf = (path: string, headers = {}): Promise<number | undefined> =>
      new Promise((resolve, reject) => {
        const tls = { ca: readFileSync(authority.cert), servername: "quorate.default.svc" };
        const options = { host: addressOf(0), port, path, headers, agent: false, ...tls };
        get(options, (response) => resolve(response.resume().statusCode)).on("error", reject);
      });
    const server = pods.start(0, { QUORATE_BACKEND: postgres.url });
    await server.until(/"url"/);
    assert.equal(await statusOf("/v1/objects"), 401);
    assert.equal(await statusOf("/v1/objects", { authorization: `Bearer ${token}` }), 200);
    authority = new Authority(join(pods.directory, "second"));
    pods.issue("tls", authority, "server");
    await postgres.restart(async () => {
      assert.equal(await statusOf(pods.pathOf("livenessProbe")), 200);
      assert.equal(await statusOf(pods.pathOf("readinessProbe")), 503);
    });
    await until(
      async () => (await statusOf(pods.pathOf("readinessProbe"))) === 200,
      () => "the server is not ready again",
    );
    await stop(server);
  },
);
