/** Tests the option `signal` of a mounted handler. */
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { protocolHandler } from "../../src/protocol/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { until } from "../support/until.ts";
import { Caller } from "./secured.ts";

test(
  "[PRO-14] the signal ends streams, watches and long polls, and other calls go on",
  { timeout: 20_000 },
  async (t) => {
    await using q = await connect("memory:");
    const shutdown = new AbortController();
    const { node } = protocolHandler(q, {
      authorize: () => ({ access: "write", keyspace: true }),
      signal: shutdown.signal,
    });
    const server = createServer(node).listen(0, "127.0.0.1");
    t.after(() => server.close().closeAllConnections());
    await once(server, "listening");
    const caller = new Caller(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    await using remote = await connect(caller.url);
    const lease = () => caller.post("lock/lease", { name: "a", ttlMs: 60_000, waitMs: 60_000 });
    assert.equal((await lease()).headers.get("connection"), "keep-alive");
    assert.deepEqual(getEventListeners(shutdown.signal, "abort"), []);
    const wait = async (): Promise<void> => {
      const [poll, stream] = await Promise.all([lease(), caller.fetch("events?kind=lock&name=a")]);
      assert.deepEqual([poll.body["code"], poll.headers.get("connection")], ["SHUTDOWN", "close"]);
      assert.match(await stream.text(), /event: end\ndata: .*"SHUTDOWN"/);
    };
    const waiting = wait();
    remote
      .latch("never", { count: 1 })
      .wait()
      .catch(() => {});
    await until(
      () => getEventListeners(shutdown.signal, "abort").length >= 3,
      () => "three waiting requests",
    );

    shutdown.abort();
    await Promise.all([waiting, wait()]);
    const added = await caller.post("counter/add", { name: "a", by: 1 });
    assert.deepEqual([added.body["value"], added.headers.get("connection")], [1, "close"]);
    assert.deepEqual(await remote.counter("a").add(1), { ok: true, value: 2 });
    await once(server.close(), "close");
  },
);
