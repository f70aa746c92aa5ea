/** A hostile tenant beside a bystander. `QUORATE_EFFORT=600` makes each test last ten minutes. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { CLI } from "../../support/cli.ts";
import { isFull, rounds, SEED } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import { startBystander } from "./bystander.ts";
import { SMALL_HEAP, startSmallCluster } from "./small-cluster.ts";
import type * as Attack from "./tenant-attack.ts";

const TITLE = "[PRO-19] a hostile tenant ends no process, and another namespace keeps working";
const TOKEN = "t".repeat(20);
/** The default of a small server. */
const QUOTA_BYTES = 4 << 20;
const ROUNDS_PER_FILL = 8;
/** The short form must pass on a machine that other programs stall for seconds. */
const SESSION = isFull ? {} : { sessionTtlMs: 60_000 };

async function attack(
  t: TestContext,
  q: Quorate,
  urls: readonly string[],
  assertAlive: () => void,
) {
  // A server loads the protocol at its first request.
  await Promise.all(urls.map(async (url) => (await fetch(`${url}/v1`)).text()));
  const bystander = await startBystander(q);
  // Making the requests would block the bystander's event loop.
  const thread = new OffThread<typeof Attack>(import.meta.resolve("./tenant-attack.js"));
  let tenant: Awaited<ReturnType<typeof Attack.attackRound>> = { statuses: {}, bugs: [] };
  let mostBytes = 0;
  try {
    for (const round of rounds({ count: Infinity, ms: 1_000 })) {
      tenant = await thread.call("attackRound", urls, TOKEN, SEED).finally(assertAlive);
      mostBytes = Math.max(mostBytes, await measure(q, (round + 1) % ROUNDS_PER_FILL === 0));
    }
  } finally {
    await thread.end();
    t.diagnostic(JSON.stringify({ statuses: tenant.statuses, mostBytes }));
    t.diagnostic(
      `delayed jobs, and how late: ${JSON.stringify(await bystander.stop().finally(assertAlive))}`,
    );
  }
  assert.deepEqual(tenant.bugs, []);
  assert.ok((tenant.statuses[200] ?? 0) > 50, "few requests were valid");
  assert.ok(mostBytes < 3 * QUOTA_BYTES, `the tenant stored ${mostBytes} bytes`);
}

/** Returns the bytes that the tenant stores. Deleting them lets its next calls add data again. */
async function measure({ commitment: { keyspace } }: Quorate, deletes: boolean): Promise<number> {
  let bytes = 0;
  for (const prefix of ["due", "ns/acme"])
    for (let [key, more] = [utf8(`${prefix}/`), true]; more;) {
      const range = { key, end: utf8(`${prefix}0`), limit: 100, skipCount: true };
      const page = await keyspace.call({ kind: "range", ...range });
      const own = page.kvs.filter((kv) => /^(due\/\d+\/)?ns\/acme\//.test(kv.key));
      for (const kv of own) bytes += kv.key.length + kv.value.length;
      const success = own.map((kv) => ({ kind: "deleteRange", key: kv.key }) as const);
      if (deletes) await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
      [key, more] = [`${page.kvs.at(-1)?.key}\0` as typeof key, page.more];
    }
  return bytes;
}

test(`${TITLE}, on three small servers`, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-tenant-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "tokens.json");
  writeFileSync(file, JSON.stringify([{ token: TOKEN, access: "write", namespace: "acme" }]));
  const cluster = await startSmallCluster(["--token-file", file]);
  t.after(() => cluster.close());
  // With a token file, the SDK needs a user.
  for (const words of ["user add root", "user grant root root", "enable"])
    execFileSync(process.execPath, [CLI, "auth", ...words.split(" "), "--url", cluster.url], {
      input: "secret",
    });
  const credentials = { user: "root", password: "secret" };
  await using q = await connect(cluster.url, { ...SESSION, credentials });
  const urls = cluster.members.map(({ client }) => `http://${client}`);
  await attack(t, q, urls, () => {
    for (const { hasEnded, output } of cluster.members) assert.ok(!hasEnded, output);
  });
});

const APPLICATION = `
  import { createServer } from "node:http";
  import { connect } from "quorate";
  import { protocolHandler } from "quorate/protocol";
  const authorize = () => ({ access: "write", namespace: "acme", quotaBytes: ${QUOTA_BYTES} });
  const { node } = protocolHandler(await connect(process.argv[1]), { authorize });
  const server = createServer(node).listen(0, "127.0.0.1", () => console.log(server.address().port));
  process.stdin.resume().on("end", () => process.exit());`;

test(`${TITLE}, on a mounted handler over PostgreSQL`, { skip: postgresMissing }, async (t) => {
  const postgres = await startPostgres();
  t.after(() => postgres.stop());
  await using q = await connect(postgres.url, SESSION);
  const flags = [SMALL_HEAP, "--input-type=module", "-e", APPLICATION, postgres.url];
  const application = spawn(process.execPath, flags, { cwd: dirname(CLI) });
  let output = "";
  application.stderr.on("data", (part: Buffer) => (output += part.toString()));
  const ended = once(application, "exit");
  try {
    const [port] = (await Promise.race([once(application.stdout, "data"), ended])) as unknown[];
    await attack(t, q, [`http://127.0.0.1:${Number(String(port))}`], () =>
      assert.equal(application.exitCode ?? application.signalCode, null, output),
    );
  } finally {
    application.kill("SIGKILL");
    await ended;
  }
});
