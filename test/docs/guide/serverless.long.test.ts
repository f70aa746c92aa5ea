/** Runs the functions of docs/guide/serverless.md in a process that is frozen between invocations. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Recipe, type RunningProgram } from "./recipe.ts";

const CLI = join(import.meta.dirname, "../../../package/cli/main.js");
/** Longer than a session lasts, and than a client stays active. */
const FREEZE_MS = 12_000;

/** Stands in for the platform. Each line of the input is an invocation. */
const RUNTIME = `import { createInterface } from "node:readline";
  import { handler as drain } from "./drain.js";
  import { exportJobs, q } from "./shared.js";
  import { handler as start } from "./start.js";
  let kept;
  const functions = {
    start,
    drain,
    keep: async () => {
      kept = await q.lock("kept").acquire();
      await q.lock("short").lease({ ttlMs: 2_000 });
      const { id } = await q.lock(["export", "late"]).lease({ ttlMs: 900_000 });
      await exportJobs.add({ user: "late", lease: id }, { delayMs: 2_000 });
      return true;
    },
    // Nothing is awaited between the start of the invocation and these calls.
    thawed: () => Promise.all([
      q.lock("other").tryRun(() => {}).then(({ ok }) => ok),
      q.limit("calls", { rate: "9/s", onOutage: "closed" }).allow("ann", { timeoutMs: 30_000 }).then(({ ok }) => ok),
      q.lock("short").lease({ ttlMs: 1_000, waitMs: 30_000 }).then(({ ok }) => ok),
    ]),
    isLost: async () => [kept.signal.aborted, (await q.lock("kept").lease({ ttlMs: 1_000, waitMs: 30_000 })).ok],
  };
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, event] = JSON.parse(line);
    const result = await functions[name](event, { getRemainingTimeInMillis: () => 60_000 }).catch(String);
    console.log("result", JSON.stringify(result));
  }`;

/** Thaws `instance`, invokes a function, and freezes it again. */
async function invoke(instance: RunningProgram, name: string, event = {}): Promise<unknown> {
  const from = instance.output().length;
  instance.child.stdin?.write(`${JSON.stringify([name, event])}\n`);
  instance.child.kill("SIGCONT");
  const result = await until(
    () => /^result (.*)\n/m.exec(instance.output().slice(from))?.[1],
    instance.output,
  );
  instance.child.kill("SIGSTOP");
  return JSON.parse(result);
}

describe("a frozen function", { skip: postgresMissing, concurrency: true }, () => {
  for (const route of ["postgres://", "a gateway"])
    for (const sockets of ["kept", "cut"])
      test(`[FRW-6] goes on over ${route}, with its sockets ${sockets}`, async (t) => {
        using recipe = new Recipe("serverless", { "runtime.js": RUNTIME });
        const postgres = await startPostgres();
        const started: RunningProgram[] = [];
        t.after(async () => {
          for (const { child } of started) child.kill("SIGKILL");
          await postgres.stop();
        });
        const listen = `127.0.0.1:${await freePort()}`;
        let gateway: RunningProgram | undefined;
        const startGateway = async (): Promise<void> => {
          const args = [CLI, "serve", "--backend", postgres.url, "--listen", listen];
          started.push((gateway = recipe.start(process.execPath, args, {})));
          await until(() => fetch(`http://${listen}/readyz`).catch(() => false), gateway.output);
        };
        if (route === "a gateway") await startGateway();
        const QUORATE_URL = gateway === undefined ? postgres.url : `http://${listen}`;
        const instance = recipe.run("runtime.js", { QUORATE_URL });
        started.push(instance);
        const start = async (): Promise<unknown> =>
          ((await invoke(instance, "start", { user: "ann" })) as { statusCode: number }).statusCode;

        assert.equal(await start(), 202);
        assert.equal(await invoke(instance, "keep"), true);
        if (sockets === "cut" && gateway !== undefined) {
          gateway.child.kill("SIGKILL");
          await gateway.waitForExit(null);
          await startGateway();
        } else if (sockets === "cut") {
          const db = new pg.Client(postgres.url);
          await db.connect();
          await db.query(`select pg_terminate_backend(pid) from pg_stat_activity
            where backend_type = 'client backend' and pid <> pg_backend_pid()`);
          await db.end();
        }
        await sleep(FREEZE_MS);

        assert.deepEqual(await invoke(instance, "thawed"), [true, true, true]);
        assert.deepEqual(await invoke(instance, "isLost"), [true, true]);
        assert.equal(await start(), 409);
        assert.deepEqual(await invoke(instance, "drain"), { done: 2 });
        assert.equal(await start(), 202);
      });
});
