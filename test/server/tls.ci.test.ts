/**
 * Tests TLS for all protocols on the client port: certificate checks, certificate reloading and
 * handshake floods.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import {
  copyFileSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { get as httpsGet } from "node:https";
import { connect as connectTcp, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { connect as connectTls } from "node:tls";
import { utf8 } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { connect, type ConnectOptions } from "../../src/sdk/index.ts";
import type { Quorate } from "../../src/sdk/quorate.ts";
import { startServer, type RunningServer, type ServerOptions } from "../../src/server/index.ts";
import { until } from "../support/until.ts";
import { Authority, noOpenssl } from "./authority.ts";
import { oneAddress, RawConnection } from "./raw-connection.ts";

type Tls = NonNullable<ConnectOptions["tls"]>;

describe("TLS on the client port", { skip: noOpenssl(), timeout: 480_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-tls-"));
  let ours: Authority;
  let other: Authority;
  const closing: (() => Promise<void> | void)[] = [];
  before(() => {
    ours = new Authority(join(directory, "ours"));
    other = new Authority(join(directory, "other"));
  });
  afterEach(async () => {
    for (const close of closing.splice(0).toReversed()) await close();
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  async function start(options: ServerOptions): Promise<RunningServer> {
    const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true, ...options });
    closing.push(() => server.close());
    return server;
  }
  async function openClient(url: string, tls?: Tls): Promise<Quorate> {
    const q = await connect(url, { tls });
    closing.push(() => q.close());
    return q;
  }
  async function assertConnects(url: string, tls?: Tls): Promise<void> {
    const q = await openClient(url, tls);
    assert.ok((await q.lock("a").tryAcquire({ waitMs: 5_000 })).ok);
    await q.close();
  }
  async function assertRejected(url: string, tls: Tls | undefined, what: RegExp): Promise<void> {
    const error: unknown = await connect(url, { tls }).then(
      (q) => q.close(),
      (reason: unknown) => reason,
    );
    assert.ok(QuorateError.is(error), "the connection was not rejected");
    assert.equal(error.outcome, "definite");
    assert.match(error.message, what);
  }
  const portOf = (url: string): number => Number(new URL(url).port);

  test("[TLS-1] native, HTTP and gRPC clients work over TLS, and a plaintext client is rejected", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("server");
    const { url } = await start({ certFile, keyFile });
    assert.match(url, /^quorates:\/\/127\.0\.0\.1:\d+$/);
    const ca = readFileSync(ours.cert);
    await assertConnects(url, { ca: ours.cert });
    await assertConnects(url.replace("quorates", "quorate"), { ca: ca.toString() });
    const port = portOf(url);
    const [page] = (await once(
      httpsGet({ host: "127.0.0.1", port, path: "/readyz", ca }),
      "response",
    )) as [{ statusCode: number; resume(): void }];
    assert.equal(page.statusCode, 200);
    page.resume();
    const session = connectHttp2(`https://127.0.0.1:${port}`, { ca });
    closing.push(() => session.destroy());
    const call = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.Maintenance/Status",
      "content-type": "application/grpc",
      te: "trailers",
    });
    call.end(Buffer.alloc(5));
    const [trailers] = (await once(call.resume(), "trailers")) as [Record<string, string>];
    assert.equal(trailers["grpc-status"], "0");
    await assertRejected(`quorate://127.0.0.1:${port}`, undefined, /^(PROTOCOL|UNAVAILABLE) /);
    const plain = await start({});
    await assertRejected(plain.url.replace("quorate", "quorates"), undefined, /does not speak TLS/);
  });

  test("[SRV-6] without the etcd API, a client that offers HTTP/2 and HTTP/1 gets HTTP/1", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("server");
    const port = portOf((await start({ certFile, keyFile, etcdApi: false })).url);
    const offer = { ca: readFileSync(ours.cert), ALPNProtocols: ["h2", "http/1.1"] };
    const socket = connectTls({ host: "127.0.0.1", port, ...offer });
    closing.push(() => void socket.destroy());
    await once(socket, "secureConnect");
    assert.equal(socket.alpnProtocol, "http/1.1");
  });

  test("[TLS-2] the client rejects a server certificate that is untrusted, expired or for another name", async () => {
    const ca = ours.cert;
    const cases = [
      [
        other.issue("unknown"),
        { ca },
        /certificate that is not accepted: .*(self-signed|issuer|verify)/,
      ],
      [other.issue("unasked"), undefined, /certificate that is not accepted/],
      [ours.issue("elsewhere", "DNS:elsewhere"), { ca }, /not accepted: .*does not match/],
      [ours.issue("expired", undefined, -1), { ca }, /not accepted: certificate has expired/],
    ] as const;
    for (const [{ cert: certFile, key: keyFile }, tls, what] of cases) {
      const { url } = await start({ certFile, keyFile });
      await assertRejected(url, tls, what);
    }
    const { cert: certFile, key: keyFile } = ours.issue("named", "DNS:elsewhere");
    const { url } = await start({ certFile, keyFile });
    await assertConnects(url, { ca, serverName: "elsewhere" });
  });

  test("[TLS-3] the server rejects a client whose certificate is missing, untrusted, expired or revoked", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("mutual");
    const good = ours.issue("client");
    const revoked = ours.issue("revoked");
    const clientCrlFile = ours.revoke(revoked);
    const trust = { trustedCaFile: ours.cert, clientCertAuth: true, clientCrlFile };
    const { url } = await start({ certFile, keyFile, ...trust });
    const ca = ours.cert;
    await assertConnects(url, { ca, ...good });
    const what = /^UNAVAILABLE .*(refused the handshake|cannot be used|cannot be reached)/;
    await assertRejected(url, { ca }, what);
    for (const identity of [other.issue("stranger"), ours.issue("late", undefined, -1), revoked])
      await assertRejected(url, { ca, ...identity }, what);
    await assertConnects(url, { ca, ...good });
  });

  test("[TLS-3] a revoked serial number applies only to its issuer, however the name is written", async () => {
    const createIssuer = (folder: string, name: string) => {
      const authority = new Authority(join(directory, folder), name);
      authority.setLastSerial("80");
      return { authority, client: authority.issue("client") };
    };
    const east = createIssuer("east", "/O=acme/CN=east");
    const respelled = createIssuer("respelled", "/CN=East/O=ACME/DC=example");
    const west = createIssuer("west", "/O=acme/CN=west");
    const trustedCaFile = join(directory, "issuers.pem");
    const roots = [east, respelled, west].map(({ authority }) => readFileSync(authority.cert));
    writeFileSync(trustedCaFile, Buffer.concat(roots));
    const { cert: certFile, key: keyFile } = ours.issue("issuers");
    const clientCrlFile = east.authority.revoke(east.client);
    const { url } = await start({ certFile, keyFile, trustedCaFile, clientCrlFile });
    await assertConnects(url, { ca: ours.cert, ...west.client });
    for (const { client } of [east, respelled])
      await assertRejected(url, { ca: ours.cert, ...client }, /^UNAVAILABLE /);
  });

  test("[TLS-3] an expired revocation list in DER is still enforced and logs one warning", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("listed");
    const good = ours.issue("unlisted");
    const revoked = ours.issue("revoked-too");
    ours.revoke(revoked);
    const warnings: string[] = [];
    const trust = { trustedCaFile: ours.cert, clientCrlFile: ours.outdatedList() };
    const warn = (message: string): void => void warnings.push(message);
    const { url } = await start({ certFile, keyFile, ...trust, warn });
    await assertConnects(url, { ca: ours.cert, ...good });
    await assertRejected(url, { ca: ours.cert, ...revoked }, /^UNAVAILABLE /);
    await assertConnects(url, { ca: ours.cert, ...good });
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? "", /revocation list .* out of date since 2020-01-02T00:00:00/);
  });

  test("[TLS-4] the server reloads its certificate without a restart and ignores an invalid replacement", async () => {
    const certFile = join(directory, "live.pem");
    const keyFile = join(directory, "live.key");
    let ages = 0;
    const install = (cert: string, key: string): void => {
      copyFileSync(key, keyFile);
      copyFileSync(cert, certFile);
      // Set distinct modification times, because file timestamps may be too coarse to tell two
      // writes apart.
      for (const file of [certFile, keyFile]) utimesSync(file, 1_000 + ++ages, 1_000 + ages);
    };
    const [first, second] = [ours.issue("first"), ours.issue("second")];
    install(first.cert, first.key);
    const warnings: string[] = [];
    const { url } = await start({ certFile, keyFile, warn: (each) => warnings.push(each) });
    const servedName = async (): Promise<string> => {
      const socket = connectTls({
        host: "127.0.0.1",
        port: portOf(url),
        ca: readFileSync(ours.cert),
      });
      await once(socket, "secureConnect");
      const name = socket.getPeerCertificate().subject.CN;
      socket.destroy();
      return String(name);
    };
    const q = await openClient(url, { ca: ours.cert });
    const held = await q.lock("held").acquire();
    assert.equal(await servedName(), "first");
    install(second.cert, second.key);
    assert.equal(await servedName(), "second");
    // Simulate a half-finished renewal, in which the key does not match the certificate.
    install(first.cert, second.key);
    assert.equal(await servedName(), "second");
    assert.equal(await servedName(), "second");
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? "", /not renewed, still using the previous ones: .*mismatch/);
    rmSync(certFile);
    assert.equal(await servedName(), "second");
    assert.equal(await servedName(), "second");
    assert.equal(warnings.length, 2);
    install(first.cert, first.key);
    assert.equal(await servedName(), "first");
    assert.ok(!held.signal.aborted);
    await q.commitment.keyspace.call({ kind: "put", key: utf8("k"), value: utf8("v") });
  });

  test("[TLS-5] invalid TLS options and a non-loopback address without TLS fail with CONFIG", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("options");
    const { key: wrong } = ours.issue("wrong");
    const broken = join(directory, "broken.pem");
    writeFileSync(broken, "no certificate");
    const cases: readonly [ServerOptions, RegExp][] = [
      [{ certFile }, /both --cert-file and --key-file/],
      [{ keyFile }, /both --cert-file and --key-file/],
      [{ trustedCaFile: ours.cert }, /both --cert-file and --key-file/],
      [{ certFile, keyFile, clientCertAuth: true }, /--client-cert-auth needs --trusted-ca-file/],
      [{ certFile, keyFile, clientCrlFile: broken }, /--client-crl-file needs --trusted-ca-file/],
      [{ certFile, keyFile: wrong }, /mismatch/],
      [{ certFile: broken, keyFile }, /cannot be used/],
      [{ certFile, keyFile, trustedCaFile: broken }, /cannot be used/],
      [{ certFile, keyFile, trustedCaFile: ours.cert, clientCrlFile: broken }, /CRL/],
      [{ certFile: join(directory, "none"), keyFile }, /ENOENT/],
      [{ listen: "0.0.0.0:0" }, /Set --cert-file and --key-file/],
    ];
    for (const [options, what] of cases) {
      const started = startServer({ listen: "127.0.0.1:0", ...options });
      await assert.rejects(started, (error: unknown) => {
        assert.ok(QuorateError.is(error, "CONFIG"), String(error));
        assert.match(error.message, what);
        return true;
      });
    }
    const { url } = await start({ certFile, keyFile });
    await assertRejected(url, { ca: broken }, /^CONFIG .*option tls/);
    await assertRejected(url, { ca: join(directory, "none") }, /^CONFIG .*option tls.*ENOENT/);
  });

  test("[TLS-6] unfinished handshakes are limited in number and duration, and do not block other clients", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("flooded");
    const { url } = await start({ certFile, keyFile });
    const q = await openClient(url, { ca: ours.cert });
    const flood: Socket[] = [];
    closing.push(() => void flood.map((socket) => socket.destroy()));
    let ended = 0;
    const began = performance.now();
    const dialled: Promise<unknown>[] = [];
    for (let count = 0; count < 1_100; count++) {
      const socket = connectTcp({ host: "127.0.0.1", port: portOf(url) });
      socket.on("error", () => {});
      socket.once("close", () => void ended++);
      // Half of the connections send the first bytes of a handshake.
      socket.once("connect", () => count % 2 === 0 && socket.write(Buffer.from([22, 3, 1, 2, 0])));
      socket.resume();
      flood.push(socket);
      // Connect in batches. A connection that overflows the listen backlog may wait up to 30 s for
      // its retry.
      dialled.push(once(socket, "connect"));
      if (count % 100 === 99) await Promise.all(dialled);
    }
    await until(
      () => ended >= 1_100 - 1_024,
      () => `${ended} ended`,
    );
    // Existing and new clients are served, because the server dropped the oldest handshakes.
    assert.ok((await q.lock("b").tryAcquire()).ok);
    await assertConnects(url, { ca: ours.cert });
    assert.ok(
      flood[0]?.destroyed === true || flood[0]?.closed === true,
      "the oldest connection is still open",
    );
    if (performance.now() - began < 5_000)
      assert.ok(ended < 300, `${ended} connections were closed early`);
    await until(
      () => ended === 1_100,
      () => `${ended} ended`,
    );
    await assertConnects(url, { ca: ours.cert });
  });

  test("[TLS-3] a decoy in the client's chain does not hide a revoked intermediate CA", async () => {
    const { cert: certFile, key: keyFile } = ours.issue("chains");
    const team = new Authority(join(directory, "team"), "/CN=team");
    const [real, decoy, client] = [ours.certify(team), other.certify(team, -1), team.issue("ann")];
    const { url } = await start({
      certFile,
      keyFile,
      trustedCaFile: ours.cert,
      clientCrlFile: ours.revoke(),
    });
    let session: Buffer | undefined;
    const isServed = (...issuers: readonly string[]): Promise<boolean> =>
      new Promise((resolve) => {
        const cert = Buffer.concat([client.cert, ...issuers].map((path) => readFileSync(path)));
        const [ca, key] = [readFileSync(ours.cert), readFileSync(client.key)];
        connectTls({ host: "127.0.0.1", port: portOf(url), ca, cert, key, session })
          .on("session", (given: Buffer) => (session = given))
          .on("data", () => resolve(true))
          .on("error", () => {})
          .on("close", () => resolve(false))
          .write("GET /livez HTTP/1.0\r\n\r\n");
      });
    assert.deepEqual([await isServed(real), await isServed(real)], [true, true]);
    ours.revoke({ cert: real });
    assert.deepEqual([await isServed(real), await isServed(decoy, real)], [false, false]);
  });

  test(
    "[TLS-6] a flood does not cut off the handshake of another address",
    { skip: oneAddress },
    async (t) => {
      const { cert: certFile, key: keyFile } = ours.issue("crowded");
      const { url } = await start({ certFile, keyFile });
      // No handshake times out, however slow the machine is.
      t.mock.timers.enable({ apis: ["setTimeout"] });
      const closed: Promise<string>[] = [];
      for (const from of ["127.0.0.1", ...Array<string>(1_024).fill("127.0.0.2")]) {
        const connection = new RawConnection(url, "", from).read();
        closed.push(connection.closed.then(() => from));
        await once(connection.socket, "connect");
      }
      const first = await Promise.race(closed);
      t.mock.timers.reset();
      assert.equal(first, "127.0.0.2");
    },
  );
});
