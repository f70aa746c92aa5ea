/** Tests a client whose member is reachable, but cut off from the other members of a real etcd. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launch } from "../../support/launch.ts";
import { type Link, TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { etcdMissing } from "./etcd-process.ts";
import { connectToFirst } from "./first-member.ts";

const OPTIONS = { skip: etcdMissing, timeout: 180_000 };

class PeerProxy extends TcpProxy {
  /** The peer URL of the member that is cut off. etcd sends its own in a header of each request. */
  refused: string | undefined;

  protected override inspect(link: Link, text: string): void {
    if (this.refused !== undefined && text.includes(this.refused)) link.server.destroy();
  }
}

/** Starts three members. Returns their client URLs, and a function that cuts the first one off. */
async function startCluster(t: TestContext): Promise<{ urls: string[]; cut: () => void }> {
  const all = (await freePorts(6)).map((port) => `http://127.0.0.1:${port}`);
  const proxies = await Promise.all(all.slice(3).map((url) => PeerProxy.start(url)));
  const peers = proxies.map(({ url }) => new URL(url).origin);
  await Promise.all(
    proxies.map(async (proxy, at) => {
      const directory = mkdtempSync(join(tmpdir(), "quorate-etcd-"));
      const flags = [
        `--name=m${at}`,
        `--data-dir=${directory}`,
        `--listen-client-urls=${all[at]}`,
        `--advertise-client-urls=${all[at]}`,
        `--listen-peer-urls=${all[3 + at]}`,
        `--initial-advertise-peer-urls=${peers[at]}`,
        `--initial-cluster=${peers.map((url, each) => `m${each}=${url}`).join()}`,
      ];
      const member = await launch(["etcd", ...flags], directory, /ready to serve client requests/);
      t.after(async () => {
        await member.kill();
        proxy.close();
        rmSync(directory, { recursive: true, force: true });
      });
    }),
  );
  const cut = (): void => {
    for (const proxy of proxies) {
      proxy.refused = peers[0];
      proxy.reset();
    }
    proxies[0]?.set("away");
  };
  return { urls: all.slice(0, 3).map((url) => url.replace("http", "etcd")), cut };
}

/** Connects through a load balancer, which sends only the first two connections to the first member. */
async function connectToBalancer(
  t: TestContext,
  [first = "", second = ""]: string[],
): Promise<Quorate> {
  const balancer = await TcpProxy.start(first);
  t.after(() => balancer.close());
  balancer.onSent = () => {
    if (balancer.attempts >= 2) balancer.port = Number(new URL(second).port);
  };
  return await connect(balancer.url);
}

test("[ETCD-9] clients leave a member that is cut off", OPTIONS, (t) =>
  checkPartition(t, connectToFirst),
);

test("[ETCD-15] clients of a load balancer leave a member that is cut off", OPTIONS, (t) =>
  checkPartition(t, connectToBalancer),
);

async function checkPartition(t: TestContext, open: typeof connectToFirst): Promise<void> {
  const { urls, cut } = await startCluster(t);
  await using other = await connect(urls[1] as string);
  await using watcher = await open(t, urls);
  await using holder = await open(t, urls);
  const held = await holder.lock("report").acquire();
  const watch = watcher.commitment.keyspace.watch(
    { key: utf8("key") },
    { signal: AbortSignal.timeout(60_000) },
  );
  await watch.ready;
  cut();
  await until(
    () => other.kv.put("key", "value", { timeoutMs: 1_000 }).catch(() => false),
    () => "the majority accepts no write",
  );
  await t.test("a watch", async () => {
    for await (const { events } of watch) return assert.equal(events[0]?.kv.value, "value");
    assert.fail("the watch got no event");
  });
  await t.test("the renewals of a lock", async () => {
    await assert.rejects(other.lock("report").acquire({ timeoutMs: 12_000 }), { code: "TIMEOUT" });
    assert.equal(held.signal.aborted, false);
  });
}
