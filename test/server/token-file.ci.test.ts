/** A server that has a token file and no users. Its port serves the data only for a token. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { startServer, type ServerOptions } from "../../src/server/index.ts";
import { etcdctlMissing } from "../backends/etcd/etcd-process.ts";
import { etcdctl } from "../backends/etcd/etcdctl.ts";
import { Caller } from "../protocol/secured.ts";
import { CLI } from "../support/cli.ts";
import { freePort } from "../support/free-ports.ts";
import { until } from "../support/until.ts";

const TOKEN = "t".repeat(16);
const REFUSED = { code: "PERMISSION_DENIED", outcome: "definite", message: /token file/ };
const EVERY_KEY = JSON.stringify({ key: btoa("\0"), range_end: btoa("\0") });

interface Protected extends AsyncDisposable {
  readonly url: string;
  readonly httpUrl: string;
  readonly folder: string;
  /** Runs the CLI against this server, with a password as its input. Rejects unless it succeeds. */
  quorate(...args: string[]): Promise<{ readonly stdout: string }>;
}

async function startProtected(options: ServerOptions = {}): Promise<Protected> {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(mkdtempDisposableSync(join(tmpdir(), "quorate-tokens-"))).path;
  const tokenFile = join(folder, "tokens.json");
  writeFileSync(tokenFile, JSON.stringify([{ token: TOKEN, access: "write", namespace: "acme" }]));
  const dataDir = join(folder, "data");
  const usual = { listen: "127.0.0.1:0", tokenFile, dataDir, etcdApi: true };
  const server = await startServer({ ...usual, ...options });
  stack.defer(() => server.close());
  return {
    url: server.url,
    httpUrl: server.clientUrls[0] ?? assert.fail(),
    folder,
    quorate: (...args) => {
      const run = promisify(execFile)(process.execPath, [CLI, "--url", server.url, ...args]);
      run.child.stdin?.on("error", () => {}).end("secret\n");
      return run;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

async function addJob({ httpUrl }: Protected): Promise<void> {
  const job = { name: "payroll", payload: "secret" };
  assert.equal((await new Caller(httpUrl, TOKEN).post("queue/add", job)).status, 200);
}

async function firstChange(q: Quorate): Promise<void> {
  for await (const _ of q.kv.watch({ prefix: "" })) break;
}

async function assertClosed({ url, httpUrl }: Protected): Promise<void> {
  await using q = await connect(url);
  await assert.rejects(q.namespace("acme").queue("payroll").explain(), REFUSED);
  await assert.rejects(q.namespace("acme").queue("payroll").add("forged"), REFUSED);
  await assert.rejects(q.kv.put("key", "value"), REFUSED);
  await assert.rejects(firstChange(q), REFUSED);
  const range = await fetch(`${httpUrl}/v3/kv/range`, { method: "POST", body: EVERY_KEY });
  assert.equal(range.status, 403);
}

test("[PRO-26] without a token, neither the SDK, the etcd API nor a backup reaches the data", async () => {
  await using server = await startProtected();
  await addJob(server);
  await assertClosed(server);
  const backup = server.quorate("snapshot", "save", join(server.folder, "backup"));
  await assert.rejects(backup, { stderr: /PERMISSION_DENIED.*token file/s });
  assert.doesNotMatch(await (await fetch(`${server.httpUrl}/metrics`)).text(), /payroll/);
});

test("[PRO-26] health checks and the data directory work, and the first user opens the port", async () => {
  await using server = await startProtected();
  await addJob(server);
  for (const page of ["readyz", "livez", "health"])
    assert.equal((await fetch(`${server.httpUrl}/${page}`)).status, 200);
  await server.quorate("status");
  await using local = await connect(`file:${join(server.folder, "data")}`);
  assert.equal((await local.namespace("acme").queue("payroll").explain()).ready, 1);

  await server.quorate("auth", "user", "add", "root");
  await server.quorate("auth", "user", "grant", "root", "root");
  await server.quorate("auth", "enable");
  await using q = await connect(server.url, { credentials: { user: "root", password: "secret" } });
  assert.equal((await q.namespace("acme").queue("payroll").explain()).ready, 1);
  await server.quorate("--user", "root:secret", "auth", "disable");
  await assertClosed(server);
});

test(
  "[PRO-26] etcdctl checks the health and adds a user, but reads nothing",
  { skip: etcdctlMissing },
  async () => {
    await using server = await startProtected();
    await addJob(server);
    const run = (...args: string[]) => etcdctl(server.httpUrl, args);
    assert.equal((await run("endpoint", "health")).code, 0);
    assert.equal((await run("user", "add", "root:secret")).code, 0);
    assert.match((await run("get", "", "--prefix")).stderr, /permission denied/);
    const backup = await run("snapshot", "save", join(server.folder, "backup"));
    assert.match(backup.stderr, /permission denied/);
  },
);

test("[PRO-26] a member joins, and refuses callers without a token too", async () => {
  await using first = await startProtected({ peerListen: `127.0.0.1:${await freePort()}` });
  await addJob(first);
  const peerListen = `127.0.0.1:${await freePort()}`;
  await using second = await startProtected({ memberName: "second", peerListen, join: first.url });
  await until(
    async () => (await fetch(`${second.httpUrl}/readyz`)).ok,
    () => "the second member is not ready",
  );
  assert.match((await first.quorate("cluster", "members")).stdout, /second/);
  await addJob(second);
  await assertClosed(second);
});
