/** What an operator meets around a move, with the real command. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { rootCertificates } from "node:tls";
import { Stores } from "../../../src/cli/move/open.ts";
import type { Context } from "../../../src/cli/context.ts";
import { ExportTarget } from "../../../src/cli/move/export-file.ts";
import { inspect, run } from "../../../src/cli/move/move.ts";
import { startServer } from "../../../src/server/index.ts";
import { Shell } from "../../cli/shell.ts";
import { until } from "../../support/until.ts";
import { fill, memory, moveOf, serves, storeOf } from "./in-process.ts";

test("[MIG-12] status names the move, and a source gives its data again if the target is lost", async (t) => {
  const shell = new Shell();
  t.after(() => shell.close());
  const quorate = async (line: string, code: number): Promise<string> => {
    const ended = await shell.run(`quorate ${line}`);
    assert.equal(ended.code, code, ended.stdout + ended.stderr);
    return ended.stdout + ended.stderr;
  };
  const rescue = "export saved --url file:./a --yes --target-is-lost";
  await quorate("put greeting hello --url file:./a", 0);
  assert.match(await quorate(rescue, 2), /has not moved/);
  await quorate("migrate --from file:./a --to file:./b --yes", 0);
  rmSync(join(shell.directory, "b"), { recursive: true });
  assert.match(await quorate("status --url file:./a", 1), /not serving .* has moved to file:.\/b/);
  assert.match(await quorate("export saved --url file:./a --yes", 2), /--target-is-lost/);
  await quorate(rescue, 0);
  await quorate("import saved --url file:./c --yes", 0);
  assert.match(await quorate("get greeting --url file:./c", 0), /hello/);
});

test("[MIG-5] a Quorate server that is named by etcd:// is refused as a source", async (t) => {
  const [server, shell] = [
    await startServer({ listen: "127.0.0.1:0", etcdApi: true }),
    new Shell(),
  ];
  t.after(() => Promise.all([server.close(), shell.close()]));
  const url = server.url.replace("quorate:", "etcd:");
  const { code, stderr } = await shell.run(`quorate migrate --from ${url} --to file:./b --yes`);
  assert.equal(code, 2, stderr);
  assert.ok(stderr.includes(`Name it ${server.url}`), stderr);
});

test("[MIG-14] etcd is refused as a target before either side is opened", async () => {
  await using shell = new Shell();
  // No side exists, so an attempt to open one would give another error.
  for (const command of [
    "migrate --from file:./missing --to etcd://127.0.0.1:1",
    "import missing.export --url etcds://127.0.0.1:1",
  ]) {
    const { code, stderr } = await shell.run(`quorate ${command} --yes`);
    assert.equal(code, 2, stderr);
    assert.match(stderr, /^CONFIG \(definite\) .*cannot be the target of a move/);
  }
});

test("[MIG-5] [MIG-6] an export that cannot be written leaves its source open", async (t) => {
  const [a, shell] = [await memory("a"), new Shell()];
  t.after(() => Promise.all([a.close(), shell.close()]));
  await fill(a, 1);
  // Even root cannot create this file, because the name of the partial one is too long.
  const move = moveOf(storeOf(a), new ExportTarget(join(shell.directory, "x".repeat(250))));
  const refusal = { code: "CONFIG", outcome: "definite", message: /cannot be written/ };
  await assert.rejects(inspect(move, ""), refusal);
  await assert.rejects(run(move), refusal);
  assert.ok(await serves(a));
});

/** Returns the first bytes that a move sends to a store with this scheme. */
async function firstBytes(
  t: TestContext,
  scheme: string,
  other: string,
  login: Partial<Context>,
): Promise<string> {
  let first = "";
  const server = createServer((socket) =>
    socket
      .on("error", () => {})
      .once("data", (it) => ((first ||= it.toString()), socket.destroy())),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const stop = new AbortController();
  const context = { ...login, timeoutMs: 60_000, interrupt: stop.signal } as Context;
  await using stores = new Stores(context, url, other);
  const opening = stores.source(url).catch(() => {});
  await until(
    () => first !== "",
    () => `a connection to ${url}`,
  );
  stop.abort();
  await opening;
  return first;
}

test("[MIG-13] the TLS flags and the user reach the store that they are meant for", async (t) => {
  const login = { tls: { ca: rootCertificates[0] } };
  const isTls = async (scheme: string, other: string): Promise<boolean> =>
    (await firstBytes(t, scheme, other, login)).startsWith("\x16\x03");
  for (const scheme of ["quorate", "redis", "etcd"])
    assert.ok(await isTls(scheme, "file:./b"), scheme);
  assert.ok(await isTls("etcds", "quorates://b"));
  assert.ok(!(await isTls("quorate", "quorates://b")));
  const user = { credentials: { user: "root", password: "hunter2" } };
  assert.match(await firstBytes(t, "redis", "file:./b", user), /hunter2/);
  assert.doesNotMatch(await firstBytes(t, "redis", "quorate://b", user), /hunter2/);
});
