/** Tests a rate limit whose commits lose against those of a nearer client of etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/sdk/index.ts";
import { type Link, TcpProxy } from "../../support/tcp-proxy.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";

const POLICY = { rate: "1000000/h", onOutage: "closed" } as const;

class DistantProxy extends TcpProxy {
  readonly #delayed = new Set<Link>();

  protected override inspect(link: Link): void {
    if (this.#delayed.has(link)) return;
    this.#delayed.add(link);
    link.server.on("data", () => {
      link.server.pause();
      void sleep(100).then(() => link.server.resume());
    });
  }
}

test("[LIM-19] [OPT-24] conflicts on etcd are no outage", { skip: etcdMissing }, async (t) => {
  const server = await startEtcd();
  t.after(() => server.stop());
  const proxy = await DistantProxy.start(`etcd://${server.endpoint}`);
  t.after(() => proxy.close());
  await using near = await connect(`etcd://${server.endpoint}`);
  await using far = await connect(proxy.url);
  const stop = new AbortController();
  const writing = (async (): Promise<void> => {
    while (!stop.signal.aborted) await near.limit("l", POLICY).allow("k");
  })();
  const decisions = [];
  for (let at = 0; at < 4; at++) decisions.push(await far.limit("l", POLICY).allow("k"));
  stop.abort();
  await writing;
  assert.deepEqual(
    decisions.filter(({ ok }) => !ok),
    [],
  );
});
