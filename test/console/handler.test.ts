/** Tests how the console's files are served, and what `GET /v1/status` tells to whom. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { consoleHandler } from "../../src/console/index.ts";
import { stateOf } from "../../src/mechanisms/kit/methods/explanation.ts";
import { fingerprint } from "../../src/mechanisms/kit/values/fingerprint.ts";
import type { Status } from "../../src/protocol/status.ts";
import { connect } from "../../src/sdk/index.ts";
import { Caller, SECURED, serverWithUsers } from "../protocol/secured.ts";

for (const [basePath, path] of [
  [undefined, "/"],
  ["/ops/quorate", "/ops/quorate"],
  ["/ops/quorate", "/ops/quorate/"],
] as const)
  test(`[CONSOLE-1] the page at ${path} and its files load without permission, the data does not`, async () => {
    await using q = await connect("memory:");
    const { fetch } = consoleHandler(q, { basePath, authorize: () => undefined });
    const url = `http://localhost${path}`;
    const get = (target: string, encoding: string): Promise<Response> =>
      fetch(new Request(new URL(target, url), { headers: { "accept-encoding": encoding } }));
    const page = await (await get("", "gzip;q=0")).text();
    const files = [...page.matchAll(/(?:href|src)="(.*?)"/g)].map(([, target = ""]) => target);
    const types: unknown[] = [];
    for (const target of ["", ...files]) {
      const [packed, plain] = [await get(target, "br, gzip"), await get(target, "identity")];
      assert.equal(packed.headers.get("content-encoding"), "gzip");
      assert.equal(gunzipSync(await packed.arrayBuffer()).toString(), await plain.text());
      assert.equal(plain.headers.get("x-content-type-options"), "nosniff");
      const policy = plain.headers.get("content-security-policy") ?? "";
      assert.match(policy, /default-src 'none'; script-src 'self';.* frame-ancestors 'none'/);
      types.push(plain.headers.get("content-type")?.split(";")[0]);
    }
    assert.deepEqual(types, ["text/html", "image/svg+xml", "text/css", "text/javascript"]);
    assert.equal((await get("?asset=constructor", "gzip")).status, 404);
    assert.equal((await get(`${basePath ?? ""}/v1/objects`, "gzip")).status, 401);
  });

test("[PRE-8] all responses with a file share its bytes, so a flood costs little", async () => {
  await using q = await connect("memory:");
  const { fetch } = consoleHandler(q, { authorize: () => undefined });
  for (const encoding of ["gzip", "identity"]) {
    const read = async (): Promise<unknown> => {
      const headers = { "accept-encoding": encoding };
      const { body } = await fetch(new Request("http://localhost/", { headers }));
      return (await body?.getReader().read())?.value;
    };
    assert.ok((await read()) === ((await read()) ?? assert.fail()), encoding);
  }
});

for (const [title, start] of SECURED)
  test(`[CONSOLE-8] on ${title}, the status tells a tenant nothing of other namespaces`, async () => {
    await using secured = await start();
    await secured.q.namespace("acme").counter("own").add(1);
    const read = async (): Promise<object> => {
      const { at: _, ...status } = (await secured.writer.send("status?usage=true")).body;
      return status;
    };
    const before = (await read()) as Status;
    assert.deepEqual(Object.keys(before), [
      "ok",
      "alarms",
      ...(start === serverWithUsers ? [] : ["tenant"]),
      "largest",
    ]);
    assert.deepEqual(
      before.largest?.map(({ name }) => name),
      ["own"],
    );
    for (const other of [secured.q, secured.q.namespace("acme2"), secured.q.namespace("shop")])
      await other.counter("secret").add(1);
    assert.deepEqual(await read(), before);
    const outside = await new Caller(secured.writer.url, secured.token).send("status");
    assert.deepEqual(Object.keys(outside.body), ["ok", "at", "alarms"]);
  });

test("[CONSOLE-8] root sees the leader, and the objects that take the most bytes", async () => {
  await using secured = await serverWithUsers();
  const { q, writer } = secured;
  const times = (count: number, work: (at: number) => Promise<unknown>): Promise<unknown> =>
    Promise.all(Array.from({ length: count }, (_, at) => work(at)));
  // The first keys of this queue are small index entries, and another queue has more keys.
  await times(10, () => q.queue("videos").add("v".repeat(20_000), { delayMs: 600_000 }));
  await times(10, () =>
    q.namespace("acme").queue("a").add("a".repeat(10_000), { delayMs: 600_000 }),
  );
  await times(50, (at) => q.queue("pings").add(at));
  await times(40, (at) => q.counter(`c${at}`).add(1));
  const { body } = await new Caller(writer.url).post("login", { user: "root", password: "secret" });
  const root = new Caller(writer.url, String(body["token"]));
  const { store, largest = [] } = (await root.send("status?usage=true")).body as unknown as Status;
  assert.deepEqual(
    store?.members?.map(({ id }) => id),
    [store?.leader],
  );
  assert.deepEqual(
    largest.slice(0, 4).map(({ kind, name }) => `${kind} ${name ?? "others"}`),
    ["queue videos", "namespace acme", "queue pings", "counter others"],
  );
  assert.equal(Math.round((largest[0]?.bytes ?? 0) / 20_000), 10);
});

test("[PRO-13] a redact that is not a list of names is INVALID", async () => {
  await using q = await connect("memory:");
  for (const redact of ["email", [1], null] as never[])
    assert.throws(() => consoleHandler(q, { authorize: () => undefined, redact }), {
      code: "INVALID",
    });
});

test("[PRO-13] a search cannot test guesses of a redacted field", async () => {
  await using q = await connect("memory:");
  await q.queue("charges").add({ card: "4242" });
  const { fetch } = consoleHandler(q, { authorize: () => ({ access: "read" }), redact: ["card"] });
  const [headers, body] = [
    { "content-type": "application/json" },
    '{"name":"charges","search":"42"}',
  ];
  const request = new Request("http://localhost/v1/queue/list", { method: "POST", headers, body });
  assert.equal((await fetch(request)).status, 403);
});

test("[PRO-13] a handler that redacts shows no key of a limit, and resets a key that it is given", async () => {
  await using q = await connect("memory:");
  const api = q.limit("api", { rate: "1/d", onOutage: "closed" });
  for (const key of ["sesame-1", ["user", "sesame-2"]]) await api.allow(key);
  const { fetch } = consoleHandler(q, { authorize: () => ({ access: "write" }), redact: ["card"] });
  const send = (path: string, input?: object): Promise<Response> => {
    const body = JSON.stringify({ name: "api", ...input });
    const post = { method: "POST", headers: { "content-type": "application/json" }, body };
    return fetch(new Request(`http://localhost/v1/${path}`, input && post));
  };
  const events = (await send("events?kind=limit&name=api")).body?.getReader() ?? assert.fail();
  const shown = [""];
  while (!shown[0]?.includes("data:"))
    shown[0] += Buffer.from((await events.read()).value).toString();
  await events.cancel();
  for (const path of ["limit?name=api", "limit", "objects"])
    shown.push(await (await send(path)).text());
  for (const text of shown) {
    assert.doesNotMatch(text, /sesame/);
    assert.equal(new Set(text.match(/"key":\["\[redacted] \w+"]/g)).size, 2, text);
  }
  const [, id, data = ""] = /id: (\w+)\n.*\ndata: (.*)/.exec(shown[0]) ?? [];
  assert.equal(id, fingerprint(stateOf(JSON.parse(data) as never), q.commitment.sha256));
  assert.equal((await send("limit/list", { limit: 1 })).status, 403);
  await send("limit/reset", { key: "sesame-1", rate: "1/d" });
  assert.equal((await api.allow("sesame-1")).ok, true);
});
