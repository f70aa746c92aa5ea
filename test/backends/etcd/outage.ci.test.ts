/** Tests that an etcd cluster that is away gets few connection attempts. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";

test(
  "[KS-16] in an outage of 20 s, a busy client of three members tries to connect at most 40 times",
  { skip: etcdMissing, timeout: 120_000 },
  async (t) => {
    const server = await startEtcd();
    t.after(() => server.stop());
    const sockets: Socket[] = [];
    t.after(() => sockets.forEach((socket) => socket.destroy()));
    let [isDown, attempts] = [false, 0];
    const proxies = [1, 2, 3].map(async () => {
      const proxy = createServer((client) => {
        attempts += Number(isDown);
        if (isDown) return void client.destroy();
        const member = dial(Number(server.endpoint.split(":")[1]), "127.0.0.1");
        for (const each of [client, member]) sockets.push(each.on("error", () => {}));
        client.pipe(member).pipe(client);
      });
      t.after(() => proxy.close());
      await once(proxy.listen(0, "127.0.0.1"), "listening");
      return `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    });
    const url = `etcd://${(await Promise.all(proxies)).join()}`;
    const lines: string[] = [];
    await using q = await connect(url, { logger: { warn: (line) => lines.push(line) } });
    q.queue("emails").work(() => {});
    await q.kv.put("k", "v");
    isDown = true;
    for (const socket of sockets) socket.destroy();
    for (const end = performance.now() + 20_000; performance.now() < end;)
      await q.kv.get("k", { timeoutMs: 100 }).catch(() => {});
    assert.ok(attempts <= 40, `${attempts} attempts`);
    isDown = false;
    await q.kv.get("k", { timeoutMs: 30_000 });
    const own = lines.filter((line) => line.startsWith("etcd://"));
    assert.match(own.join("\n"), /^.* is unavailable.*\n.* is available again.*$/);
  },
);
