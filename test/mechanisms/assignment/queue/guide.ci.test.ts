/** Runs the programs in the queue guides exactly as printed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { Recipe, type RunningProgram } from "../../../docs/guide/recipe.ts";
import { eventually } from "./fixture.ts";

const root = join(import.meta.dirname, "../../../../..");

test("[WRK-9] the guide to workers prints the history of a failed job", async () => {
  using recipe = new Recipe("workers");
  const page = readFileSync(join(root, "docs", "guide", "workers.md"), "utf8");
  const [, expected] = /```text\n([^]*?)```/.exec(page) ?? [];
  assert.equal(await recipe.run("history.ts", {}).waitForExit(), expected);
});

test("[DOC-31] each e-mail is sent once despite mail server errors and a killed worker", async (t) => {
  using recipe = new Recipe("queue");
  const backend = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => backend.close());

  const addresses = Array.from({ length: 20 }, (_, at) => `user-${at}@example.org`);
  const sent = new Map<string, string>();
  let requests = 0;
  const [busy, all] = [new AbortController(), new AbortController()];
  const mail = createServer((request, response) => {
    requests++;
    // The first worker never gets a response: it is killed while it waits.
    if (requests === 16) busy.abort();
    if (requests <= 16) return;
    const isDown = requests % 4 === 0;
    void json(request).then((body) => {
      if (!isDown)
        sent.set(String(request.headers["idempotency-key"]), (body as { to: string }).to);
      response.writeHead(isDown ? 503 : 200).end();
      if (sent.size === addresses.length) all.abort();
    });
  });
  await once(mail.listen(0, "127.0.0.1"), "listening");
  t.after(() => mail.close());
  const MAIL_URL = `http://127.0.0.1:${(mail.address() as AddressInfo).port}`;
  const start = (...args: readonly string[]): RunningProgram => {
    const program = recipe.start(process.execPath, args, { QUORATE_URL: backend.url, MAIL_URL });
    t.after(() => program.child.kill("SIGKILL"));
    return program;
  };
  await start("signup.js", ...addresses).waitForOutput("added welcome/user-0@example.org\n");

  const killed = start("worker.js");
  if (!busy.signal.aborted) await once(busy.signal, "abort");
  killed.child.kill("SIGKILL");
  const worker = start("worker.js");
  if (!all.signal.aborted) await once(all.signal, "abort");
  worker.child.kill("SIGTERM");
  await worker.waitForExit();
  assert.deepEqual([...sent.values()].toSorted(), addresses.toSorted());
});

test("[QUE-40] the guide's report job receives the results of its children", async () => {
  using recipe = new Recipe("queue");
  const printed = await recipe.run("report.ts", {}).waitForExit();
  assert.equal(printed, "{ ok: true, value: '120, 80, failed' }\n");
});

test("[QUE-50] the guide's program without a worker loop claims its job", async () => {
  using recipe = new Recipe("queue");
  assert.equal(await recipe.run("drain.ts", {}).waitForExit(), "sending to ann\n");
});

test("[WRK-6] the guide's pool ends a thread that computes, after a cancellation and a timeout", async (t) => {
  using recipe = new Recipe("workers");
  const backend = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => backend.close());
  await using q = await connect(backend.url);
  const primes = q.queue("primes", { timeoutMs: 600_000, keepResultMs: 3_600_000 });
  const worker = recipe.run("threads.ts", { QUORATE_URL: backend.url, THREADS: "1" });
  t.after(() => worker.child.kill("SIGKILL"));
  const [short, endless, retry] = [{ below: 100 }, { below: 1e15 }, { attempts: 1 }];
  // The only thread can run each short job only if the endless one before it was ended.
  const added = await primes.addMany([
    ...[short, endless, short].map((payload) => ({ payload })),
    { payload: endless, attemptTimeoutMs: 200, retry },
    { payload: null, retry },
    { payload: short },
  ]);
  await eventually("a start", async () => (await primes.get("#2"))?.state === "running");
  await primes.cancel("#2");
  const ends = await Promise.all(added.map(({ id }) => primes.result(id)));
  assert.deepEqual(
    ends.map((end) => (end.ok ? end.value : end.reason)),
    [25, "cancelled", 25, "failed", "failed", 25],
  );
  worker.child.kill("SIGTERM");
  await worker.waitForExit();
});
