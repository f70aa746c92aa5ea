/** Tests how the HTTP backend opens, reuses and replaces its connections on Node. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import http from "node:http";
import { createSecureServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import https from "node:https";
import {
  type AddressInfo,
  connect as dial,
  createServer,
  type Server,
  type Socket,
} from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { after, describe, test, type TestContext } from "node:test";
import { connect as dialTls, setDefaultCACertificates } from "node:tls";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { protocolHandler } from "../../../src/protocol/handler.ts";
import { connect } from "../../../src/sdk/index.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { byToken, handling, listen } from "./gateway.ts";

const TOKEN = "write.a";
const TUNNEL_OPEN = "HTTP/1.1 200 OK\r\n\r\n";
const store = await connect("memory:");
after(() => store.close());

/** Listens until the test ends, and returns the port. */
async function portOf(t: TestContext, server: Server): Promise<number> {
  server.on("connection", (socket: Socket) => t.after(() => socket.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return (server.address() as AddressInfo).port;
}

function relay(client: Socket, port: number): void {
  const upstream = dial(port, "127.0.0.1");
  client.pipe(upstream).pipe(client);
  for (const each of [client, upstream]) each.on("error", () => {});
}

/** Starts a gateway that offers HTTP/2 and HTTP/1.1 over TLS, and returns its port. */
async function startGateway(t: TestContext, beforeReply = (): void => {}): Promise<number> {
  using folder = mkdtempDisposableSync(join(tmpdir(), "quorate-gateway-"));
  const authority = new Authority(join(folder.path, "authority"));
  const { cert, key } = authority.issue("server");
  setDefaultCACertificates([readFileSync(authority.cert, "utf8")]);
  const handler = protocolHandler(store, { authorize: byToken });
  const forward = async (
    request: Http2ServerRequest,
    response: Http2ServerResponse,
  ): Promise<void> => {
    const headers = { authorization: `Bearer ${TOKEN}`, "content-type": "application/json" };
    const init = { method: "POST", headers, body: await readText(request) };
    const reply = await handler.fetch(new Request(`http://gateway${request.url}`, init));
    const text = await reply.text();
    beforeReply();
    response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(text);
  };
  const tls = { cert: readFileSync(cert), key: readFileSync(key), allowHTTP1: true };
  return await portOf(
    t,
    createSecureServer(tls, (...both) => void forward(...both)),
  );
}

test("[HTB-1] a write does not use a connection that the gateway has just closed", async (t) => {
  const gateway = await listen(handling(store));
  t.after(() => gateway.close());
  await using q = await connect(gateway.url(TOKEN));
  for (let value = 1; value <= 5; value++) {
    // The client cannot react before the write, as if its event loop were blocked.
    gateway.cut();
    assert.deepEqual(await q.counter("closed").add(1), { ok: true, value });
  }
});

test("[HTB-7] watches do not block calls, whatever limit the global agent has", async (t) => {
  const gateway = await listen(handling(store));
  t.after(() => gateway.close());
  const { globalAgent } = http;
  Object.assign(http.Agent, { defaultMaxSockets: 1 });
  http.globalAgent = new http.Agent();
  t.after(() => {
    Object.assign(http.Agent, { defaultMaxSockets: Infinity });
    http.globalAgent = globalAgent;
  });
  await using q = await connect(gateway.url(TOKEN));
  await q.kv.put("limited", "first");
  await using changes = q.kv.watch("limited", { fromRevision: 1 });
  await changes.next();
  await q.kv.put("limited", "value");
  assert.equal((await q.kv.get("limited"))?.value, "value");
});

test("[HTB-7] a program that connects again and again leaves few sockets open", async (t) => {
  const [handle, sockets] = [handling(store), new Set<Socket>()];
  const gateway = await listen((request, response) => {
    sockets.add(request.socket);
    handle(request, response);
  });
  t.after(() => gateway.close());
  for (let left = 20; left > 0; left--) await (await connect(gateway.url(TOKEN))).close();
  assert.ok([...sockets].filter(({ destroyed }) => !destroyed).length <= 2);
});

test("[HTB-6] connect fails if the server switches protocols", { timeout: 30_000 }, async (t) => {
  const reply = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n";
  const server = createServer((socket) => socket.once("data", () => socket.write(reply)));
  await failsWith(connect(`http://127.0.0.1:${await portOf(t, server)}`), "UNAVAILABLE");
});

test("[HTB-6] connect refuses Bun before 1.5", async (t) => {
  process.versions["bun"] = "1.4.5";
  t.after(() => delete process.versions["bun"]);
  await failsWith(connect("http://127.0.0.1:1"), "CONFIG");
});

describe("over TLS", { skip: noOpenssl(), timeout: 120_000 }, () => {
  /** Returns a client whose new connections pass through `route.accept`. */
  async function behindBalancer(t: TestContext) {
    const [port, open] = [await startGateway(t, () => route.beforeReply()), [] as Socket[]];
    const pass = (socket: Socket): void => relay(socket, port);
    const route = { accept: pass, beforeReply: (): void => {} };
    const balancer = createServer((socket) => (open.push(socket), route.accept(socket)));
    const front = await portOf(t, balancer);
    const q = await connect(`https://${TOKEN}@127.0.0.1:${front}`);
    t.after(() => q.close());
    return { q, open, route, pass, port: front };
  }

  test("[HTB-3] a dead connection is replaced, even if the application has wrapped fetch", async (t) => {
    const own = fetch;
    globalThis.fetch = (...all) => own(...all);
    t.after(() => void (globalThis.fetch = own));
    const { q, open } = await behindBalancer(t);
    await q.kv.put("wrapped", "value");
    for (const socket of open) socket.unpipe().resume();
    // Each dead connection costs one call.
    for (let dead = open.length; dead > 0; dead--)
      await q.kv.get("wrapped", { timeoutMs: 200 }).catch(() => {});
    assert.equal((await q.kv.get("wrapped"))?.value, "value");
  });

  const HANDSHAKES: Readonly<Record<string, (socket: Socket) => void>> = {
    "is reset": (socket) => socket.once("data", () => socket.resetAndDestroy()),
    hangs: (socket) => socket.on("error", () => {}).resume(),
  };
  for (const [name, fault] of Object.entries(HANDSHAKES))
    test(`[HTB-1] a write is sent again if its handshake ${name}`, async (t) => {
      const { q, open, route, pass } = await behindBalancer(t);
      route.accept = (socket) => (fault(socket), (route.accept = pass));
      for (const socket of open) socket.destroy();
      const added = await q.counter(name).add(1, { timeoutMs: 60_000 });
      assert.deepEqual([added, route.accept], [{ ok: true, value: 1 }, pass]);
    });

  test("[HTB-2] a write whose new connection breaks after the handshake is indefinite", async (t) => {
    const { q, open, route } = await behindBalancer(t);
    route.beforeReply = () => open.at(-1)?.resetAndDestroy();
    for (const socket of open) socket.destroy();
    await failsWith(q.counter("broken").add(1), "UNAVAILABLE", "indefinite");
    assert.equal(await store.namespace("a").counter("broken").get(), 1);
  });

  /** Returns a client behind an outbound proxy. Its new tunnels pass through `route.accept`. */
  async function behindProxy(t: TestContext) {
    const [port, open] = [await startGateway(t), [] as Socket[]];
    const pass = (socket: Socket): void => (socket.write(TUNNEL_OPEN), relay(socket, port));
    const route = { accept: pass };
    const proxy = http.createServer().on("connect", (_, socket: Socket) => {
      open.push(socket);
      route.accept(socket);
    });
    const HTTPS_PROXY = `http://127.0.0.1:${await portOf(t, proxy)}`;
    t.after(http.setGlobalProxyFromEnv({ HTTPS_PROXY }));
    // Only the proxy can reach this port.
    const q = await connect(`https://${TOKEN}@127.0.0.1:1`);
    t.after(() => q.close());
    return { q, open, route, pass };
  }

  const TUNNELS = { "is refused": "HTTP/1.1 503 Unavailable\r\n\r\n", "stays silent": TUNNEL_OPEN };
  for (const [name, reply] of Object.entries(TUNNELS))
    test(`[HTB-1] a write is sent again if its tunnel ${name}, and that tunnel is closed`, async (t) => {
      const { q, open, route, pass } = await behindProxy(t);
      const closed = Promise.withResolvers<unknown>();
      route.accept = (socket) => {
        route.accept = pass;
        socket.on("end", closed.resolve).on("error", closed.resolve).resume().write(reply);
      };
      for (const socket of open) socket.destroy();
      assert.deepEqual(await q.counter(name).add(1, { timeoutMs: 60_000 }), { ok: true, value: 1 });
      await closed.promise;
    });

  for (const HTTPS_PROXY of ["socks5://ann:s3cret@127.0.0.1:1", "proxy.internal:3128"])
    test(`[HTB-5] the client does not bypass the proxy ${HTTPS_PROXY} unless NO_PROXY says so`, async (t) => {
      const port = await startGateway(t);
      const url = `https://${TOKEN}@127.0.0.1:${port}`;
      const { globalAgent } = https;
      t.after(() => (https.globalAgent = globalAgent));
      https.globalAgent = new https.Agent({ proxyEnv: { HTTPS_PROXY, NO_PROXY: "127.0.0.2" } });
      const error = await failsWith(connect(url), "CONFIG");
      assert.match(error.message, /HTTPS_PROXY.*NO_PROXY/);
      assert.doesNotMatch(error.message, /s3cret/);
      for (const NO_PROXY of ["*", "localhost, 127.0.0.1", `127.0.0.1:${port}`]) {
        https.globalAgent = new https.Agent({ proxyEnv: { HTTPS_PROXY, NO_PROXY } });
        await (await connect(url)).close();
      }
    });

  test("[HTB-5] the client does not bypass a SOCKS proxy that is set after it has connected", async (t) => {
    await using q = await connect(`https://${TOKEN}@127.0.0.1:${await startGateway(t)}`);
    const restore = http.setGlobalProxyFromEnv({ HTTPS_PROXY: "socks5://127.0.0.1:1" });
    const put = q.kv.put("late-proxy", "value", { timeoutMs: 500 });
    await failsWith(put.finally(restore), "TIMEOUT", "definite");
    assert.equal(await q.kv.get("late-proxy"), undefined);
  });

  test("[HTB-5] a package's global proxy agent is refused, unless NO_PROXY names the host", async (t) => {
    const { port } = await behindBalancer(t);
    const [{ globalAgent }, { env }] = [https, process];
    t.after(() => ([https.globalAgent, process.env] = [globalAgent, env]));
    for (const fields of [{ connect: dial }, { proxy: new URL("http://127.0.0.1:1") }]) {
      https.globalAgent = Object.assign(new https.Agent(), fields);
      process.env = { ...env, no_proxy: "other" };
      await assert.rejects(connect(`https://${TOKEN}@127.0.0.1:${port}`), /CONFIG.*proxy agent/);
      process.env = { ...env, no_proxy: "127.0.0.1" };
      await using q = await connect(`https://${TOKEN}@127.0.0.1:${port}`);
      assert.equal(await q.counter("unused").get(), 0);
    }
  });

  test("[HTB-1] [HTB-5] the agent of global-agent is used, and only unsent writes are repeated", async (t) => {
    const name = "through-agent";
    const { open, route, pass, port } = await behindBalancer(t);
    const { globalAgent } = https;
    t.after(() => (https.globalAgent = globalAgent));
    // Like that agent, this one hands over a socket before its handshake.
    const addRequest = (request: http.ClientRequest): void => {
      const socket = dial(port, "127.0.0.1", () =>
        request.onSocket(dialTls({ socket, host: "127.0.0.1" })),
      );
    };
    https.globalAgent = {
      protocol: "https:",
      addRequest,
      mustUrlUseProxy: () => true,
    } as unknown as https.Agent;
    // Only the agent can reach this port.
    await using q = await connect(`https://${TOKEN}@127.0.0.1:1`);
    route.accept = (socket) => (HANDSHAKES["is reset"]?.(socket), (route.accept = pass));
    assert.deepEqual([await q.counter(name).add(1), route.accept], [{ ok: true, value: 1 }, pass]);
    route.beforeReply = () => open.at(-1)?.resetAndDestroy();
    await failsWith(q.counter(name).add(1), "UNAVAILABLE", "indefinite");
    assert.equal(await store.namespace("a").counter(name).get(), 2);
  });

  test("[HTB-5] the global agent cannot make the client trust a wrong certificate", async (t) => {
    const port = await startGateway(t);
    setDefaultCACertificates([]);
    https.globalAgent.options.rejectUnauthorized = false;
    t.after(() => delete https.globalAgent.options.rejectUnauthorized);
    const error = await failsWith(connect(`https://${TOKEN}@127.0.0.1:${port}`), "UNAVAILABLE");
    assert.match(error.message, /certificate/);
  });
});
