/** Runs the gateway of docs/guide/serverless.md on Node, and its workers in workerd. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { build } from "esbuild";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { type RunningServer, startServer } from "../../../src/server/index.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Recipe, type RunningProgram } from "./recipe.ts";

const WORKERD = "workerd@1.20261211.1";

/** Routes to the guide's workers, and to what else the tests try on the module's connection. */
const MAIN = `import { env } from "cloudflare:workers";
  import { connect } from "quorate";
  import { rateLimit } from "quorate/fetch";
  import { idempotent } from "quorate/hono";
  import report from "./report.js";
  import signUp from "./worker.js";
  const q = connect.lazy(env.QUORATE_URL, { token: env.QUORATE_TOKEN });
  const routes = {
    "sign-up": (request) => signUp.fetch(request),
    report: (request) => report.fetch(request, env),
    ready: () => Response.json([typeof rateLimit, typeof idempotent]),
    session: () => q.lock("a").acquire().catch(({ code }) => Response.json(code)),
    explain: async () => Response.json((await q.explain("emails")).map(({ kind }) => kind)),
    // Responds at once, so that workerd drops the call in the middle.
    abandon: () => (q.limit("signups", { rate: "5/h", onOutage: "closed" }).allow("gone"), Response.json(null)),
    work: () => new Promise((resolve) => {
      const stop = new AbortController();
      const worker = q.queue("pings").work((job) => {
        stop.abort();
        resolve(worker.done.then(() => Response.json(job.payload)));
      }, { signal: stop.signal });
    }),
  };
  export default { fetch: (request) => routes[new URL(request.url).pathname.slice(1)](request) };`;

/** Has no compatibility flags, so Node's modules and globals are missing. */
const configFor = (port: number, gatewayPort: number): string => `
  using Workerd = import "/workerd/workerd.capnp";
  const config :Workerd.Config = (
    services = [
      (name = "main", worker = (
        modules = [(name = "bundle.js", esModule = embed "bundle.js")],
        compatibilityDate = "2025-06-01",
        bindings = [
          (name = "QUORATE_URL", text = "http://127.0.0.1:${gatewayPort}/quorate"),
          (name = "QUORATE_TOKEN", text = "secret"),
        ],
      )),
      (name = "internet", network = (allow = ["local"])),
    ],
    sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
  );`;

/** Returns the path of the executable itself, so that stopping it leaves no process behind. */
function workerdPath(): string {
  const script = `node -p "require(fs.realpathSync('$(command -v workerd)').replace(/bin.workerd$/, '')).default"`;
  return execFileSync("npx", ["-y", "-p", WORKERD, "-c", script], { encoding: "utf8" }).trim();
}

describe("a worker in workerd", { timeout: 300_000 }, () => {
  let [port, gatewayPort] = [0, 0];
  let recipe: Recipe;
  let server: RunningServer;
  let q: Quorate;
  let gateway: RunningProgram;
  let workerd: RunningProgram;

  const startGateway = (): Promise<void> => {
    gateway = recipe.run("gateway.ts", { QUORATE_URL: server.url, PORT: String(gatewayPort) });
    return gateway.waitForOutput("listening");
  };
  const post = (path: string, body: unknown = null): Promise<Response> =>
    fetch(`http://127.0.0.1:${port}/${path}`, { method: "POST", body: JSON.stringify(body) });
  const json = async (path: string): Promise<unknown> => await (await post(path)).json();
  /** A busy machine can make the limit report an outage, so this waits for another status. */
  const signUp = (email: string): Promise<Response> =>
    until(
      () => post("sign-up", { email }).then((response) => response.status !== 503 && response),
      () => workerd.output(),
    );

  before(async () => {
    [port, gatewayPort] = [await freePort(), await freePort()];
    recipe = new Recipe("serverless", {
      "services.js": `export const serviceOf = (header) => header === "Bearer secret" ? "shop" : undefined;`,
      "main.js": MAIN,
      "config.capnp": configFor(port, gatewayPort),
    });
    await build({
      ...{ absWorkingDir: recipe.folder, entryPoints: ["main.js"], outfile: "bundle.js" },
      ...{ bundle: true, format: "esm", platform: "neutral", conditions: ["workerd"] },
      external: ["cloudflare:workers"],
    });
    server = await startServer({ listen: "127.0.0.1:0" });
    q = await connect(server.url);
    await startGateway();
    workerd = recipe.start(workerdPath(), ["serve", "config.capnp"], {});
    await until(
      () => json("ready").catch(() => false),
      () => workerd.output(),
    );
  });

  after(async () => {
    for (const each of [workerd, gateway]) each?.child.kill("SIGKILL");
    await q?.close();
    await server?.close();
    recipe?.[Symbol.dispose]();
  });

  test("[HTB-20] the bundle contains neither Node's modules nor zod", () => {
    assert.doesNotMatch(readFileSync(join(recipe.folder, "bundle.js"), "utf8"), /"node:|ZodError/);
  });

  test("[HTB-21] concurrent requests share one connection for a limit, once and a queue", async () => {
    // The first calls of the connection are dropped while it opens.
    await Promise.all([post("abandon"), post("abandon")]);
    const emails = ["ann", "bob", "cat"];
    for (const email of emails) assert.equal((await signUp(email)).status, 200);
    const all = emails.flatMap((email) => Array.from({ length: 7 }, () => signUp(email)));
    await post("abandon");
    const admitted = (await Promise.all(all)).filter(({ status }) => status !== 429);
    assert.ok(admitted.length > 0 && admitted.length <= 12, `${admitted.length} were admitted`);
    for (const each of admitted) assert.match(await each.text(), /"ok":true.*"duplicate":true/);
    const jobs = q.namespace("shop").queue("emails").list({ state: "ready" });
    const payloads: unknown[] = [];
    for await (const { payload } of jobs) payloads.push(payload);
    assert.deepEqual(
      payloads,
      emails.map((to) => ({ to })),
    );
    assert.deepEqual(await json("explain"), ["queue"]);
  });

  test("[HTB-21] a request can work on a queue, and is woken by a new job", async () => {
    const working = json("work");
    await q.namespace("shop").queue("pings").add("ping", { delayMs: 300 });
    assert.equal(await working, "ping");
  });

  test("[HTB-21] the shared connection refuses a session, and one of a request has it", async () => {
    assert.equal(await json("session"), "GUARANTEE");
    const reports = (await Promise.all([1, 2, 3].map(() => json("report")))) as {
      value?: number;
    }[];
    assert.equal(new Set(reports.map(({ value }) => value ?? assert.fail())).size, 3);
  });

  test("[HTB-21] the shared connection recovers from an outage that outlasts its requests", async () => {
    gateway.child.kill("SIGKILL");
    await gateway.waitForExit(null);
    const during = await Promise.all(["dan", "eve"].map((email) => post("sign-up", { email })));
    assert.deepEqual(
      during.map(({ status }) => status),
      [503, 503],
    );
    assert.equal((await post("sign-up", { email: "dan" })).status, 503);
    await startGateway();
    assert.equal((await signUp("dan")).status, 200);
    assert.doesNotMatch(workerd.output(), /different request|Uncaught/);
  });
});
