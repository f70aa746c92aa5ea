/**
 * Tests that a server on a non-loopback address requires TLS and client authentication, at startup
 * and afterwards.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request as httpsRequest } from "node:https";
import type { IncomingMessage } from "node:http";
import { connect as connectTcp } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { SYSTEM, type AuthCommand, type Identity } from "../../src/contract/auth.ts";
import type { Reply } from "../../src/contract/requests.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { hostPasswords } from "../../src/host/passwords.ts";
import { connect } from "../../src/sdk/index.ts";
import { startServer, type RunningServer, type ServerOptions } from "../../src/server/index.ts";
import { peerDialler } from "../../src/server/cluster/peer-sockets.ts";
import { discoverCluster } from "../../src/store/service/peers/discovery.ts";
import { Forwarder } from "../../src/store/service/peers/forwarder.ts";
import { Authority, noOpenssl } from "./authority.ts";
import { freePort } from "../support/free-ports.ts";
import { until } from "../support/until.ts";

const EVERYWHERE = "0.0.0.0:0";

describe("non-loopback addresses", { skip: noOpenssl(), timeout: 240_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-reachable-"));
  const closing: (() => Promise<void>)[] = [];
  let authority: Authority;
  let tls: { readonly certFile: string; readonly keyFile: string };
  let directories = 0;
  before(() => {
    authority = new Authority(join(directory, "authority"));
    const { cert: certFile, key: keyFile } = authority.issue("server");
    tls = { certFile, keyFile };
  });
  afterEach(async () => {
    for (const close of closing.splice(0).toReversed()) await close();
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  const newData = (): string => join(directory, `data-${++directories}`);
  async function start(options: ServerOptions): Promise<RunningServer> {
    const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true, ...options });
    closing.push(() => server.close());
    return server;
  }
  async function assertRejected(
    options: ServerOptions,
    remedies: readonly RegExp[],
  ): Promise<void> {
    await assert.rejects(startServer(options), (error) => {
      assert.ok(QuorateError.is(error, "CONFIG"), String(error));
      assert.equal(error.outcome, "definite");
      for (const remedy of remedies) assert.match(error.failure.remedy ?? "", remedy);
      return true;
    });
  }
  const submitAuth = async (
    server: RunningServer,
    each: AuthCommand,
    identity: Identity = SYSTEM,
  ): Promise<Reply> =>
    await new Promise((done) =>
      server.driver.submit({ kind: "auth", order: each }, undefined, done, identity),
    );
  /**
   * Creates a data directory with authentication enabled. The users `root` and `other` have the
   * password `p`.
   */
  async function withUsers(): Promise<string> {
    const dataDir = newData();
    const server = await startServer({ listen: "127.0.0.1:0", dataDir });
    const password = await hostPasswords.hash("p");
    for (const each of [
      { kind: "addUser", name: "root", password },
      { kind: "addUser", name: "other", password },
      { kind: "grantRole", name: "root", role: "root" },
      { kind: "enable" },
    ] as const)
      assert.ok((await submitAuth(server, each)).ok, each.kind);
    await server.close();
    return dataDir;
  }
  const localUrl = (server: RunningServer): string => server.url.replace("0.0.0.0", "localhost");
  const ca = (): string => authority.cert;

  test("[SRV-1] a non-loopback address without TLS is rejected, even with authentication enabled", async () => {
    const dataDir = newData();
    await assertRejected({ listen: EVERYWHERE, dataDir }, [
      /--cert-file/,
      /127\.0\.0\.1/,
      /--insecure-/,
    ]);
    assert.equal(existsSync(dataDir), false);
    await assertRejected({ listen: EVERYWHERE, dataDir: await withUsers() }, [/--cert-file/]);
    await assertRejected({ listen: ["127.0.0.1:0", "[::]:0"] }, [/--cert-file/]);
  });

  test("[SRV-1] a non-loopback address with TLS but no client authentication is rejected with a remedy", async () => {
    const remedies = [/auth enable/, /--trusted-ca-file/, /--insecure-bind/];
    await assertRejected({ listen: EVERYWHERE, ...tls }, remedies);
    await assertRejected({ listen: ["127.0.0.1:0", EVERYWHERE], ...tls }, remedies);
    const dataDir = newData();
    await assertRejected({ listen: EVERYWHERE, ...tls, dataDir }, remedies);
    // The failed start has released the data directory and the address.
    const { url } = await start({ ...tls, dataDir });
    assert.match(url, /127\.0\.0\.1/);
  });

  test("[SRV-1] a starting server sends nothing until it has checked that authentication is enabled", async () => {
    const port = await freePort();
    let receivedBytes = 0;
    let connected = 0;
    /** Connects repeatedly until `over` aborts. */
    const probe = async (over: AbortSignal): Promise<void> => {
      while (!over.aborted) {
        const socket = connectTcp(port, "127.0.0.1");
        socket.on("connect", () => connected++);
        socket.on("data", (bytes: Buffer) => (receivedBytes += bytes.length));
        socket.on("error", () => {});
        socket.write("GET /version HTTP/1.1\r\nHost: a\r\n\r\n");
        await new Promise<void>((closed) => socket.once("close", () => closed()));
      }
    };
    // Startup is fast, so repeat until a connection arrives during startup.
    while (connected === 0) {
      const over = new AbortController();
      const probing = probe(over.signal);
      await assertRejected({ listen: `0.0.0.0:${port}`, ...tls, dataDir: newData() }, [
        /auth enable/,
      ]);
      over.abort();
      await probing;
    }
    assert.equal(receivedBytes, 0);
  });

  test("[SRV-1] a non-loopback address is allowed with client certificates, users or `insecureBind`", async () => {
    const client = authority.issue("client");
    const mutual = await start({ listen: EVERYWHERE, ...tls, trustedCaFile: ca() });
    const byCertificate = await connect(localUrl(mutual), { tls: { ca: ca(), ...client } });
    assert.ok((await byCertificate.lock("a").tryAcquire()).ok);
    await byCertificate.close();
    const guarded = await start({ listen: EVERYWHERE, ...tls, dataDir: await withUsers() });
    const byPassword = await connect(localUrl(guarded).replace("://", "://root:p@"), {
      tls: { ca: ca() },
    });
    assert.ok((await byPassword.lock("a").tryAcquire()).ok);
    await byPassword.close();
    for (const options of [{}, tls]) {
      const { url } = await start({ listen: EVERYWHERE, insecureBind: true, ...options });
      assert.match(url, /0\.0\.0\.0/);
    }
  });

  test("[SRV-1] a new member that relies on users is refused before it joins, and its remedy works", async () => {
    const peers = { ...tls, peerListen: "127.0.0.1:0" };
    const first = await start({ peerListen: "127.0.0.1:0", dataDir: await withUsers() });
    const second = {
      ...peers,
      memberName: "m2",
      dataDir: newData(),
      join: first.url.replace("://", "://root:p@"),
    };
    const exposed = { ...second, listen: EVERYWHERE, advertise: ["https://localhost:1"] };
    await assertRejected(exposed, [/Join with --listen 127/]);
    assert.equal(first.driver.members().length, 1);
    const joined = await start(second);
    await until(
      () => joined.driver.members().filter(({ learner }) => !learner).length === 2,
      () => JSON.stringify(joined.driver.members()),
    );
    await joined.close();
    assert.ok((await start(exposed)).driver.users.state.enabled);
  });

  test("[PEER-14] a member needs a peer address, and its client port serves no peer", async () => {
    const first = await start({ peerListen: "127.0.0.1:0", dataDir: newData() });
    const joining = { listen: "127.0.0.1:0", dataDir: newData(), join: first.url };
    await assertRejected(joining, [/--peer-listen/]);
    const [own, ...others] = first.driver.members();
    assert.deepEqual(others, []);
    await discoverCluster(own?.peerUrls[0] ?? "", peerDialler({}), hostClock);
    await assert.rejects(discoverCluster(first.url, peerDialler({}), hostClock));
  });

  test("[PEER-TLS-4] clients and members can share a CA only with an allowed peer name", async () => {
    const { cert: peerCertFile, key: peerKeyFile } = authority.issue("member");
    const other = new Authority(join(directory, "other"));
    const both = join(directory, "both.pem");
    writeFileSync(both, Buffer.concat([readFileSync(other.cert), readFileSync(ca())]));
    const addresses = { listen: "127.0.0.1:0", peerListen: "127.0.0.1:0", dataDir: newData() };
    const member = { ...addresses, ...tls, trustedCaFile: ca(), peerCertFile, peerKeyFile };
    for (const peerTrustedCaFile of [ca(), both])
      await assertRejected({ ...member, peerTrustedCaFile }, [/--peer-cert-allowed-cn/]);
    await start({ ...member, peerTrustedCaFile: ca(), peerCertAllowedCn: "member" });
    await start({ ...member, peerTrustedCaFile: other.cert, dataDir: newData() });
  });

  test("[PEER-3] a peer that is not a member is logged", async () => {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    const { driver } = await start({ peerListen: "127.0.0.1:0", dataDir: newData(), warn });
    const cluster = String(driver.status().clusterId);
    const urls = { peerUrls: [], clientUrls: [] };
    const forwarder = new Forwarder({
      ...{ dial: peerDialler({}), clock: hostClock, entropy: hostEntropy, runLocally: () => {} },
      self: { ...urls, cluster, id: 77, identity: "7", name: "" },
      leader: () => driver.members()[0],
    });
    await new Promise((done) => forwarder.submitCommand({ kind: "list" }, done));
    forwarder.close();
    assert.match(warnings.join(), /member 77 connected from 127\.0\.0\.1:\d+/);
  });

  test("[SRV-8] a member that joins serves nothing before it knows the users", async () => {
    const first = await start({ peerListen: "127.0.0.1:0", dataDir: await withUsers() });
    const joiner = await start({
      ...{ peerListen: "127.0.0.1:0", memberName: "m2", dataDir: newData() },
      // The leader cannot reach it, so it receives no entries.
      peerAdvertise: ["http://127.0.0.1:1"],
      join: first.url.replace("://", "://root:p@"),
    });
    for (const [path, body] of [
      ["kv/range", { key: "YQ==", serializable: true }],
      ["maintenance/snapshot", {}],
    ] as const) {
      const request = { method: "POST", body: JSON.stringify(body) };
      const { ok } = await fetch(`${joiner.clientUrls[0]}/v3/${path}`, request);
      assert.equal(ok, false, path);
    }
    assert.equal((await fetch(`${joiner.clientUrls[0]}/v1`)).ok, false);
  });

  for (const host of ["example.com", "localhost"])
    test(`[SRV-4] a leader on loopback cannot open a member that depends on users (advertised as ${host})`, async () => {
      const first = await start({ peerListen: "127.0.0.1:0", dataDir: await withUsers() });
      const advertise = [`https://${host}:1`];
      const second = {
        ...{ ...tls, peerListen: `127.0.0.1:${await freePort()}`, dataDir: newData(), advertise },
        ...{ memberName: "m2", learner: true, join: first.url.replace("://", "://root:p@") },
      };
      const joined = await start(second);
      await until(
        () => joined.driver.members().some(({ clientUrls }) => clientUrls[0] === advertise[0]),
        () => JSON.stringify(joined.driver.members()),
      );
      await joined.close();
      const exposed = await start({ ...second, listen: EVERYWHERE });
      const disabled = await submitAuth(first, { kind: "disable" });
      if (host !== "localhost")
        return assert.equal(disabled.ok || disabled.failure.code, "AUTH_REFUSED");
      await until(
        () => !exposed.driver.users.state.enabled,
        () => "the member has not applied the command",
      );
      await using q = await connect(localUrl(exposed), { tls: { ca: ca() } });
      const read = { kind: "range", key: utf8("a"), consistency: "serializable" } as const;
      await assert.rejects(q.commitment.keyspace.call(read), /authentication is disabled/);
    });

  test("[SRV-4] no API can disable authentication while a non-loopback address depends on it", async () => {
    const dataDir = await withUsers();
    const server = await start({ listen: EVERYWHERE, ...tls, dataDir });
    const disable = { kind: "auth", order: { kind: "disable" } } as const;
    const as = async (name: string): Promise<unknown> => {
      const q = await connect(localUrl(server).replace("://", `://${name}:p@`), {
        tls: { ca: ca() },
      });
      const failed: unknown = await q.commitment.keyspace.call(disable).catch((e: unknown) => e);
      await q.close();
      return failed;
    };
    const refusal = await as("root");
    assert.ok(QuorateError.is(refusal, "AUTH_REFUSED"), String(refusal));
    assert.equal(refusal.outcome, "definite");
    assert.match(refusal.failure.remedy ?? "", /loopback.*--trusted-ca-file.*--insecure-bind/);
    assert.ok(
      QuorateError.is(await as("other"), "PERMISSION_DENIED"),
      "other users must still be denied",
    );
    const inside = await submitAuth(server, { kind: "disable" });
    assert.equal(inside.ok, false);
    const attached = await connect(`file:${dataDir}`);
    const local: unknown = await attached.commitment.keyspace
      .call(disable)
      .catch((e: unknown) => e);
    assert.ok(QuorateError.is(local, "AUTH_REFUSED"), String(local));
    await attached.close();
    const post = async (path: string, body: object, token = ""): Promise<string> => {
      const { port } = new URL(server.url);
      const request = httpsRequest({
        host: "127.0.0.1",
        port,
        path,
        method: "POST",
        ca: readFileSync(ca()),
        headers: token === "" ? {} : { Authorization: token },
      });
      request.end(JSON.stringify(body));
      const [response] = (await once(request, "response")) as [IncomingMessage];
      let text = "";
      for await (const part of response) text += String(part);
      return text;
    };
    const login = await post("/v3/auth/authenticate", { name: "root", password: "p" });
    const { token } = JSON.parse(login) as { readonly token: string };
    const { code, message } = JSON.parse(await post("/v3/auth/disable", {}, token)) as {
      readonly code: number;
      readonly message: string;
    };
    assert.deepEqual([code, message.split(":")[0]], [9, "quorate"]);
    assert.equal(server.driver.users.state.enabled, true);
    await server.close();
    const loopback = await start({ dataDir });
    assert.ok((await submitAuth(loopback, { kind: "disable" })).ok);
  });
});
