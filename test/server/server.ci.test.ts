/** Tests a real server with kills under load, invalid input and graceful shutdown. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as connectSocket, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { rounds } from "../support/effort.ts";
import { connect } from "../../src/sdk/index.ts";
import { type RunningServer, startServer } from "../../src/server/index.ts";
import { MAGIC, PROTOCOL, PROTOCOL_AT } from "../../src/wire/native/messages.ts";
import { CLI } from "../support/cli.ts";
import { freePort } from "../support/free-ports.ts";
import { until } from "../support/until.ts";

interface Running {
  readonly child: ChildProcess;
  readonly url: string;
}

async function serve(dataDir: string, port: number): Promise<Running> {
  const child = spawn(
    process.execPath,
    [CLI, "serve", "--data-dir", dataDir, "--listen", `127.0.0.1:${port}`, "--output", "json"],
    {
      stdio: ["ignore", "pipe", "inherit"],
    },
  );
  const [line] = (await once(child.stdout, "data")) as [Buffer];
  return { child, url: (JSON.parse(line.toString()) as { url: string }).url };
}

async function kill(child: ChildProcess): Promise<void> {
  const gone = once(child, "exit");
  child.kill("SIGKILL");
  await gone;
}

test("[REM-1] every acknowledged write is applied exactly once when the server is killed under load", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-kill-"));
  let { child, url } = await serve(dataDir, 0);
  const port = Number(url.split(":").at(-1));
  const q = await connect(url, { service: "load" });
  const { keyspace } = q.commitment;
  const stop = { now: false };
  const acknowledged = new Map<string, number>();
  let commands = 0;
  // The client retries each put until it succeeds. A key's version counts how many puts were
  // applied.
  const writers = Array.from({ length: 16 }, async (_, writer) => {
    const key = `writer-${writer}`;
    for (let number = 1; !stop.now; number++) {
      await keyspace.call(
        { kind: "put", key: utf8(key), value: utf8(String(number)) },
        { timeoutMs: 30_000 },
      );
      acknowledged.set(key, number);
      commands++;
    }
  });
  for (const _ of rounds({ count: 20, ms: 4_000 })) {
    const before = commands;
    while (commands < before + 200) await new Promise((resolve) => setImmediate(resolve));
    await kill(child);
    ({ child } = await serve(dataDir, port));
  }
  stop.now = true;
  await Promise.all(writers);
  for (const [key, number] of acknowledged) {
    const { kvs } = await keyspace.call({ kind: "range", key: utf8(key) });
    assert.equal(Number(kvs[0]?.value), number, `${key}: the last acknowledged write`);
    assert.equal(kvs[0]?.version, number, `${key}: each put happened once`);
  }
  await q.close();
  await kill(child);
  rmSync(dataDir, { recursive: true, force: true });
});

test("[REM-2] a watch resumes without gaps or duplicates after the server is killed", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-watch-"));
  let { child, url } = await serve(dataDir, 0);
  const port = Number(url.split(":").at(-1));
  const q = await connect(url, { service: "watch" });
  const { keyspace } = q.commitment;
  const watch = keyspace.watch({ key: utf8("w/"), end: utf8("w0") });
  await watch.ready;
  const total = 300;
  const seen: number[] = [];
  const watching = (async (): Promise<void> => {
    for await (const batch of watch) {
      for (const event of batch.events) seen.push(Number(event.kv.value));
      if (seen.length >= total) return;
    }
  })();
  for (let number = 0; number < total; number++) {
    if (number % 100 === 50) {
      await kill(child);
      ({ child } = await serve(dataDir, port));
    }
    await keyspace.call(
      { kind: "put", key: utf8(`w/${number % 7}`), value: utf8(String(number)) },
      { timeoutMs: 30_000 },
    );
  }
  await watching;
  assert.deepEqual(
    seen,
    Array.from({ length: total }, (_, number) => number),
  );
  await q.close();
  await kill(child);
  rmSync(dataDir, { recursive: true, force: true });
});

test("[REM-9] watches and requests continue across a graceful restart", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-restart-"));
  const first = await startServer({ listen: "127.0.0.1:0", dataDir });
  const listen = first.url.slice("quorate://".length);
  const q = await connect(first.url);
  const { keyspace } = q.commitment;
  const watch = keyspace.watch({ key: utf8("w") });
  await watch.ready;
  await first.close();
  const put = keyspace.call({ kind: "put", key: utf8("w"), value: utf8("after") });
  const second = await startServer({ listen, dataDir });
  await put;
  for await (const batch of watch) {
    assert.equal(batch.events[0]?.kv.value, "after");
    break;
  }
  await q.close();
  await second.close();
  rmSync(dataDir, { recursive: true, force: true });
});

test("[NAT-1] a malformed message closes only the connection that sent it", async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const port = Number(server.url.split(":").at(-1));
  const q = await connect(server.url);
  const socket = connectSocket(port, "127.0.0.1");
  await once(socket, "connect");
  socket.write(Buffer.concat([Buffer.from(MAGIC, "latin1"), Buffer.from([0, 0, 0, 2, 250, 1])]));
  socket.resume();
  await once(socket, "close");
  const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: utf8("a") });
  assert.deepEqual(kvs, []);
  await q.close();
  await server.close();
});

test("[NAT-13] a protocol version mismatch fails with an error that names both versions", async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const port = Number(server.url.split(":").at(-1));
  let isOther = false;
  const proxy = createServer((client) => {
    const there = connectSocket(port, "127.0.0.1");
    client.on("data", (bytes: Buffer) => {
      if (isOther && bytes[0] === 0 && bytes[1] === MAGIC.charCodeAt(1)) bytes[PROTOCOL_AT] = 0x39;
      there.write(bytes);
    });
    there.pipe(client);
    for (const each of [client, there]) each.on("error", () => {});
    client.on("close", () => there.destroy());
    clients.push(client);
  });
  const clients: Socket[] = [];
  proxy.listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const url = `quorate://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const isRefused = (error: unknown): boolean => {
    assert.ok(QuorateError.is(error, "PROTOCOL"), String(error));
    assert.match(
      error.message,
      new RegExp(`speaks protocol \\d+, .* protocol ${PROTOCOL}\\. Install`),
    );
    return true;
  };
  const q = await connect(url);
  await q.kv.get("a");
  isOther = true;
  await assert.rejects(connect(url), isRefused);
  // The server is replaced by another version while a client is connected.
  for (const each of clients) each.destroy();
  await assert.rejects(
    q.lock("a").run(() => {}),
    isRefused,
  );
  await q.close();
  proxy.close();
  await server.close();
});

test("[SRV-2] requests in flight during shutdown either succeed or time out", async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const q = await connect(server.url);
  const { keyspace } = q.commitment;
  await keyspace.call({ kind: "put", key: utf8("first"), value: utf8("v") });
  const before = Promise.allSettled(
    Array.from({ length: 50 }, (_, at) =>
      keyspace.call({ kind: "put", key: utf8(`k${at}`), value: utf8("v") }, { timeoutMs: 1_000 }),
    ),
  );
  await server.close();
  for (const each of await before) {
    if (each.status === "fulfilled") continue;
    // The timeout is definite if the draining server rejected the request. It is indefinite if the
    // request was in flight when the connection closed.
    const { code, outcome } = each.reason as QuorateError;
    assert.ok(
      ["TIMEOUT definite", "TIMEOUT indefinite"].includes(`${code} ${outcome}`),
      String(each.reason),
    );
  }
  await q.close();
});

test(
  "[SRV-2] shutdown ends although a client has stopped reading, or left pipelined requests",
  { timeout: 60_000 },
  async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    await using q = await connect(server.url);
    const body = JSON.stringify({ create_request: { key: btoa("k") } });
    const watch = `POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    const open = async (requests: string): Promise<Socket> => {
      const socket = connectSocket(Number(server.url.split(":").at(-1)), "127.0.0.1");
      t.after(() => socket.destroy());
      socket.on("error", () => {}).write(requests);
      await once(socket, "data");
      return socket.pause();
    };
    const untilWatchers = (count: number): Promise<unknown> =>
      until(
        () => server.driver.status().watchers === count,
        () => `${server.driver.status().watchers} watches are open`,
      );
    const pipelined = await open(watch + watch);
    await untilWatchers(2);
    pipelined.destroy();
    await untilWatchers(0);
    await open(watch);
    for (let puts = 0; puts < 24; puts++) await q.kv.put("k", "v".repeat(1 << 20));
    await q.close();
    await server.close();
  },
);

test("[SRV-1] a connection that is reset while the data loads does not end the process", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-reset-"));
  const port = await freePort();
  let resets = 0;
  // The start is fast, so repeat until some connections have arrived during one.
  while (resets < 3) {
    let server: RunningServer | undefined;
    const starting = startServer({ listen: `127.0.0.1:${port}`, dataDir });
    void starting.then((started) => (server = started));
    while (server === undefined) {
      const socket = connectSocket(port, "127.0.0.1").on("error", () => {});
      socket.on("connect", () => setImmediate(() => (resets++, socket.resetAndDestroy())));
      await new Promise((closed) => socket.once("close", closed));
    }
    await (await starting).close();
  }
  rmSync(dataDir, { recursive: true });
});

test("[SRV-3] health, readiness, metrics and version are served on the client port", async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const base = server.url.replace("quorate:", "http:");
  assert.equal(
    ((await (await fetch(`${base}/health`)).json()) as { health: string }).health,
    "true",
  );
  assert.equal((await fetch(`${base}/readyz`)).status, 200);
  assert.match(await (await fetch(`${base}/metrics`)).text(), /^quorate_revision 1$/m);
  assert.match(await (await fetch(`${base}/version`)).text(), /"quorate":"\d/);
  assert.equal((await fetch(`${base}/nothing`)).status, 404);
  assert.equal((await fetch(`${base}/health`, { method: "POST" })).status, 405);
  await server.close();
});
