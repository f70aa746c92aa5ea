/**
 * Tests fencing over HTTP, in each framework's middleware and in an object store with conditional
 * PUT.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createServer, type RequestListener } from "node:http";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import fastify from "fastify";
import { Hono } from "hono";
import { assertAsync, fc } from "../../support/properties.ts";
import * as forExpress from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import {
  fenced,
  fencingHeaders,
  guardedObject,
  type FencedOptions,
} from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { listen } from "./servers.ts";

type Serve = (
  options: FencedOptions<unknown>,
  handle: (fence: unknown) => string,
) => RequestListener | Promise<RequestListener>;

const frameworks: Readonly<Record<string, Serve>> = {
  fetch: (options, handle) =>
    getRequestListener(fenced(options, (_request, fence) => new Response(handle(fence)))),
  hono: (options, handle) => {
    const app = new Hono();
    app.put("*", forHono.fenced(options), (c) => c.text(handle(c.get("fence"))));
    return getRequestListener(app.fetch);
  },
  express: (options, handle) =>
    express()
      .use(forExpress.fenced(options))
      .use((_req, res) => void res.send(handle(res.locals["fence"]))),
  fastify: async (options, handle) => {
    const app = fastify();
    const onRequest = forFastify.fenced(options);
    app.put("*", { onRequest }, (request) => handle(Reflect.get(request, "fence")));
    await app.ready();
    return (req, res) => app.routing(req, res);
  },
};

for (const [name, serve] of Object.entries(frameworks))
  test(`[RES-3] only the newest holder reaches the handler (${name})`, async () => {
    await using q = await connect("memory:");
    const seen: unknown[] = [];
    const listener = await serve({ guard: () => q.guard("r") }, (fence) => `${seen.push(fence)}`);
    await using server = await listen(createServer(listener));
    const put = async (headers: Record<string, string>): Promise<number> =>
      (await fetch(server.url, { method: "PUT", headers })).status;
    const own = () => q.lock("Zürich; a, b").run(({ token, key }) => ({ token, holder: key }));
    const [first, second] = [await own(), await own()];
    const statuses = [];
    for (const owner of [first, second, second, first, { ...second, holder: "other" }])
      statuses.push(await put(fencingHeaders(owner)));
    assert.deepEqual(statuses, [200, 200, 200, 412, 412]);
    assert.equal(await put({}), 428);
    for (const wrong of ["7", "-1;holder=a", "9999999999999999;holder=a", "1;holder=%"])
      assert.equal(await put({ "fencing-token": wrong }), 400, wrong);
    await q.close();
    assert.equal(await put(fencingHeaders(second)), 503);
    assert.deepEqual(seen, [first, second, second]);
  });

/**
 * Returns a fake `fetch` for one S3 object with conditional writes. The ETag is the MD5 hash of the
 * content.
 */
function objectStore(versions: string[], honoursConditions = true) {
  return (_url: string, { method, headers, body }: RequestInit): Promise<Response> => {
    const last = versions.at(-1);
    const etag = last === undefined ? "" : `"${createHash("md5").update(last).digest("hex")}"`;
    if (method !== "PUT")
      return Promise.resolve(new Response(last, { status: etag ? 200 : 404, headers: { etag } }));
    const requestHeaders = new Headers(headers);
    const wanted =
      requestHeaders.get("if-none-match") === "*" ? "" : (requestHeaders.get("if-match") ?? etag);
    const passes = wanted === etag || !honoursConditions;
    if (passes) versions.push(body as string);
    return Promise.resolve(new Response(null, { status: passes ? 200 : 412 }));
  };
}

function tokensNeverDecrease(honoursConditions: boolean) {
  return fc.property(fc.scheduler(), async (scheduler) => {
    const versions: string[] = [];
    const store = objectStore(versions, honoursConditions);
    const fetch: typeof store = (url, init) =>
      scheduler.schedule(Promise.resolve()).then(() => store(url, init));
    const writers = [1, 2, 3].map(async (token) => {
      const object = guardedObject("http://s3/a", { owner: { token, holder: "h" }, fetch });
      await object.claim();
      await object.put("the same content");
    });
    for (const end of await scheduler.waitFor(Promise.allSettled(writers)))
      assert.ok(end.status === "fulfilled" || QuorateError.is(end.reason, "STALE_TOKEN"));
    const tokens = versions.map((each) => (JSON.parse(each) as { token: number }).token);
    assert.match(tokens.join(""), /^1*2*33$/);
  });
}

test("[RES-4] an object's token never decreases, in any interleaving of requests", async () => {
  await assertAsync(tokensNeverDecrease(true), 40);
  await assert.rejects(
    fc.assert(tokensNeverDecrease(false), { noGlobalPlugins: true, endOnFailure: true }),
    /Counterexample/,
    "the token can decrease without conditional writes",
  );
});

test("[RES-4] claim() returns the object's value and fences out other holders, and an interrupted put() is indefinite", async () => {
  const store = objectStore([]);
  const as = (token: number, holder: string, fetch = store) =>
    guardedObject("http://s3/a", { owner: { token, holder }, fetch });
  await as(1, "a").put({ offset: 7 });
  assert.deepEqual(await as(2, "b").claim(), { offset: 7 });
  await assert.rejects(as(1, "a").put(0), { code: "STALE_TOKEN", holder: "b" });
  await assert.rejects(as(2, "c").put(0), { code: "STALE_TOKEN" });
  await assert.rejects(as(3, "c", objectStore(["a picture"])).put(0), { code: "LAYOUT" });
  const cut: typeof store = (url, init) =>
    init.method === "PUT" ? Promise.reject(new Error("reset")) : store(url, init);
  await assert.rejects(as(3, "c", cut).put(0), { code: "UNAVAILABLE", outcome: "indefinite" });
});

test("[RES-4] [JSON-2] put() stores the value that it was given, and refuses one that JSON would lose", async () => {
  const owner = { token: 1, holder: "a" };
  const object = guardedObject("http://s3/a", { owner, fetch: objectStore([]) });
  const value = { offset: 1 };
  const putting = object.put(value);
  value.offset++;
  await putting;
  for (const offsets of [new Map([[0, 7]]), NaN, 7n])
    await assert.rejects(object.put({ offsets }), { code: "INVALID", message: /value\.offsets/ });
  assert.deepEqual(await object.claim(), { offset: 1 });
});

test("[RES-4] a 404 for a deleted object is a conflict, and other errors name the server's code", async () => {
  const versions: string[] = [];
  const store = objectStore(versions);
  const as = (fetch: typeof store) =>
    guardedObject("http://s3/a", { owner: { token: 1, holder: "a" }, fetch });
  const refuse = (status: number, code: string): Promise<Response> =>
    Promise.resolve(new Response(`<Error><Code>${code}</Code></Error>`, { status }));
  await as(store).put("first");
  const deleting: typeof store = (url, init) =>
    init.method === "PUT" && versions.splice(0).length > 0
      ? refuse(404, "NoSuchKey")
      : store(url, init);
  await as(deleting).put("second");
  assert.equal(await as(store).claim(), "second");
  const expected = { outcome: "definite", message: /status 404 \(NoSuchBucket\)/ };
  await assert.rejects(as(() => refuse(404, "NoSuchBucket")).put(0), expected);
});
