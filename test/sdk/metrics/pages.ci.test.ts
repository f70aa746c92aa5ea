/** Tests `/metrics` of the server and of the gateway. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { type AuthCommand, SYSTEM } from "../../../src/contract/auth.ts";
import { OPEN_END } from "../../../src/contract/requests.ts";
import { hostPasswords } from "../../../src/host/passwords.ts";
import { connect } from "../../../src/sdk/index.ts";
import { startGateway } from "../../../src/server/gateway.ts";
import { startServer } from "../../../src/server/index.ts";
import { onPostgres } from "../../backends/postgres/fixture.ts";
import { Recipe } from "../../docs/guide/recipe.ts";
import { freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { sumOf, valueOf } from "./samples.ts";

async function scrape(url: string | undefined, authorization?: string): Promise<string> {
  const response = await fetch(`${url}/metrics`, {
    headers: authorization ? { authorization } : {},
  });
  assert.equal(response.status, 200);
  return await response.text();
}

const readyIn = (name: string): string => `quorate_jobs{kind="queue",name="${name}",state="ready"}`;

function assertHidden(text: string): void {
  assert.doesNotMatch(text, /secret/);
  assert.equal(valueOf(text, readyIn("(hidden)")), 2);
}

test("[MON-6] with authentication, the server shows names only to a user who may read every key", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => server.close());
  const [url] = server.clientUrls;
  await using q = await connect(server.url);
  for (const name of ["secret-a", "secret-b"]) await q.queue(name).add(1);
  assert.equal(valueOf(await scrape(url), readyIn("secret-a")), 1);

  const password = await hostPasswords.hash("p");
  const reader = (name: string, key: string, end: string): AuthCommand[] => [
    { kind: "addUser", name, password },
    { kind: "addRole", name },
    {
      kind: "grantPermission",
      name,
      permission: { access: "read", key: utf8(key), end: utf8(end) },
    },
    { kind: "grantRole", name, role: name },
  ];
  for (const order of [
    { kind: "addUser", name: "root", password },
    { kind: "grantRole", name: "root", role: "root" },
    ...reader("monitor", OPEN_END, OPEN_END),
    ...reader("tenant", "ns/acme/", "ns/acme0"),
    { kind: "enable" },
  ] as const)
    await new Promise((done) =>
      server.driver.submit({ kind: "auth", order }, undefined, done, SYSTEM),
    );
  const basic = (credentials: string): string => `Basic ${btoa(credentials)}`;
  assert.equal(valueOf(await scrape(url, basic("monitor:p")), readyIn("secret-a")), 1);
  for (const header of [undefined, basic("tenant:p"), basic("monitor:wrong"), "Bearer made-up"])
    assertHidden(await scrape(url, header));
});

test("[MON-6] in a cluster, only the leader exports the objects", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-metrics-"));
  const ports = await freePorts(2);
  const initialCluster = ports.map((port) => ({
    name: `m${port}`,
    peerUrls: [`http://127.0.0.1:${port}`],
  }));
  const servers = await Promise.all(
    ports.map((port) => {
      const member = { memberName: `m${port}`, peerListen: `127.0.0.1:${port}`, initialCluster };
      return startServer({ listen: "127.0.0.1:0", dataDir: join(folder, `${port}`), ...member });
    }),
  );
  t.after(async () => {
    await Promise.all(servers.map((server) => server.close()));
    rmSync(folder, { recursive: true });
  });
  await until(
    () => servers.every(({ driver }) => driver.status().leader !== 0n),
    () => "a leader",
  );
  await using q = await connect(servers[0]?.url);
  await q.queue("emails").add(1);
  const pages = await Promise.all(servers.map(({ clientUrls }) => scrape(clientUrls[0])));
  const shown = pages.map((text) =>
    [valueOf(text, "etcd_server_is_leader"), valueOf(text, readyIn("emails"))].join(),
  );
  assert.deepEqual(shown.toSorted(), ["0,", "1,1"]);
});

test("[MON-1] the program in the guide serves the metrics of objects", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => server.close());
  await using q = await connect(server.url);
  await q.queue("emails").add(1);
  using recipe = new Recipe("monitoring");
  const [port] = await freePorts(1);
  const program = recipe.run("monitored.ts", { QUORATE_URL: server.url, PORT: `${port}` });
  t.after(() => program.child.kill("SIGKILL"));
  await program.waitForOutput("listening");
  assert.equal(valueOf(await scrape(`http://127.0.0.1:${port}`), readyIn("emails")), 1);
});

onPostgres("the gateway's metrics", 1, (test) => {
  test("[MON-6] the gateway shows names only for a token of the whole store, and reports an outage", async ({
    client,
    proxy,
  }) => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-metrics-"));
    const [tokenFile, all, tenant] = [join(folder, "tokens"), "a".repeat(16), "t".repeat(16)];
    const tokens = [
      { token: all, access: "read", namespace: "*" },
      { token: tenant, access: "write", namespace: "acme" },
    ];
    writeFileSync(tokenFile, JSON.stringify(tokens));
    const q = await client(proxy.url);
    const gateway = await startGateway(q, { listen: "127.0.0.1:0", tokenFile, warn: () => {} });
    try {
      for (const name of ["secret-a", "secret-b"]) await q.queue(name).add(1);
      await q.limit("secret-limit", { rate: "1/s", onOutage: "open" }).allow("ann");
      const scrapeAll = (): Promise<string> => scrape(gateway.url, `Bearer ${all}`);
      const text = await scrapeAll();
      assert.equal(valueOf(text, readyIn("secret-a")), 1);
      assert.equal(sumOf(text, "quorate_limit_decisions_total{"), 1);
      for (const header of [undefined, `Bearer ${tenant}`, "Bearer made-up"])
        assertHidden(await scrape(gateway.url, header));

      const untilUnavailable = (count: number): Promise<string> =>
        until(
          async () => {
            const now = await scrapeAll();
            return valueOf(now, "quorate_backend_unavailable") === count && now;
          },
          () => `${count} connections to be unavailable`,
        );
      proxy.set("away");
      assert.equal(valueOf(await untilUnavailable(1), readyIn("secret-a")), 1);
      proxy.set("up");
      assert.equal(valueOf(await untilUnavailable(0), "quorate_backend_outages_total"), 1);
    } finally {
      await gateway.close();
      rmSync(folder, { recursive: true });
    }
  });
});
