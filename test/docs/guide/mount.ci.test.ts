/** Runs the programs in docs/guide/http.md, and calls each over a real connection. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Recipe } from "./recipe.ts";

const STUBS = {
  "login.js": `import { existsSync } from "node:fs";
    const USERS = new Map([
      ["user=ada", { isAdmin: true, team: "shop" }],
      ["user=bob", { isAdmin: false, team: "shop" }],
    ]);
    export const userOf = async (cookie) => (existsSync("logout") ? undefined : USERS.get(cookie));
    export async function requireLogin(request, response, next) {
      request.user = await userOf(request.headers.cookie);
      return request.user === undefined ? response.status(401).json({}) : next();
    }`,
  // Next.js is too large for this test. This calls a route file in the same way.
  "next.js": `import { serve } from "@hono/node-server";
    import * as route from "./route.js";
    const fetch = (request) => route[request.method](request, { params: Promise.resolve({}) });
    serve({ fetch, port: Number(process.env.PORT) }, () => console.log("listening"));`,
};

interface Result {
  readonly status: number;
  readonly ok?: boolean;
  readonly id?: string;
  readonly object?: { readonly waiting: number };
}

/** Uses a lock and its event stream at `base`. Returns a function that waits for text in the stream. */
async function useLock(base: string): Promise<(text: string) => Promise<unknown>> {
  const headers = { cookie: "user=ada", "content-type": "application/json" };
  const send = async (path: string, init: RequestInit = {}): Promise<Result> => {
    const response = await fetch(base + path, { headers, ...init });
    return { ...((await response.json()) as object), status: response.status };
  };
  const post = (method: string, body: object, init: RequestInit = {}): Promise<Result> =>
    send(`/lock/${method}`, { method: "POST", body: JSON.stringify(body), ...init });
  const name = "a/../ü";
  const lease = { name, ttlMs: 600_000 };
  const query = `name=${encodeURIComponent(name)}`;
  const hasWaiters = (count: number): Promise<unknown> =>
    until(
      async () => (await send(`/lock?${query}`)).object?.waiting === count,
      () => `${count} waiters`,
      30_000,
    );

  assert.equal((await send("")).ok, true);
  for (const [cookie, status] of Object.entries({ "user=eve": 401, "user=bob": 403 }))
    assert.equal((await post("lease", lease, { headers: { ...headers, cookie } })).status, status);

  let events = "";
  const { body } = await fetch(`${base}/events?kind=lock&${query}`, { headers });
  const collect = new WritableStream<string>({ write: (text) => void (events += text) });
  // The stream breaks when the test kills the program.
  body
    ?.pipeThrough(new TextDecoderStream())
    .pipeTo(collect)
    .catch(() => {});
  const hasEvent = (text: string): Promise<unknown> =>
    until(
      () => events.includes(text),
      () => `${text} in ${events}`,
    );
  await hasEvent("data: null");
  const { id } = await post("lease", { ...lease, label: "first" });
  await hasEvent('"label":"first"');

  const leaving = new AbortController();
  const left = post("lease", { ...lease, waitMs: 60_000 }, { signal: leaving.signal });
  await hasWaiters(1);
  const staying = post("lease", { ...lease, waitMs: 60_000 });
  await hasWaiters(2);
  leaving.abort();
  await assert.rejects(left);
  await hasWaiters(1);
  assert.equal((await post("releaseLease", { name, id })).ok, true);
  assert.equal((await staying).ok, true);
  return hasEvent;
}

describe("a mounted handler", { concurrency: 2, timeout: 480_000 }, () => {
  for (const name of ["hono", "express", "fastify", "next", "roles"])
    test(`[PRO-21] ${name}: it checks the login, streams events, and drops a waiter that disconnects`, async (t) => {
      using recipe = new Recipe("http", STUBS);
      const port = await freePort();
      const app = recipe.run(`${name}.js`, { QUORATE_URL: "memory:", PORT: `${port}` });
      t.after(() => app.child.kill("SIGKILL"));
      await app.waitForOutput("listening");
      const base = `http://localhost:${port}/ops/quorate/v1`;
      const hasEvent = await useLock(base);
      if (name !== "roles") {
        writeFileSync(join(recipe.folder, "logout"), "");
        await hasEvent("UNAUTHENTICATED");
      }
      assert.equal(app.output(), "listening\n");
    });
});
