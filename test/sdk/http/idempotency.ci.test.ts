/** Tests idempotency keys over HTTP. The same cases run against every adapter. */
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import express from "express";
import fastify, { type FastifyReply } from "fastify";
import { Hono } from "hono";
import { gate } from "../../mechanisms/assignment/queue/fixture.ts";
import type {
  OnceAttempt,
  OnceHandle,
  OnceOptions,
} from "../../../src/mechanisms/suppression/once/once.ts";
import { idempotent } from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { servers, listen, post, type Handler, type Reply, type TestServer } from "./servers.ts";

const rerun: OnceOptions = { keepMs: 86_400_000, onUnknown: "rerun" };
const quick: OnceOptions = { ...rerun, inFlight: "reject" };
const hold: OnceOptions = { ...rerun, onUnknown: "hold" };

async function problemOf(response: Response): Promise<readonly unknown[]> {
  assert.equal(response.headers.get("content-type"), "application/problem+json");
  const { type, status, title, detail } = (await response.json()) as Record<string, string>;
  assert.ok(title && detail);
  assert.equal(Number(status), response.status);
  return [response.status, type?.replace("urn:quorate:problem:", "")];
}

for (const [name, serve] of Object.entries(servers))
  describe(`idempotency keys with ${name}`, () => {
    const testWith = (
      title: string,
      options: OnceOptions,
      run: (serveOne: (handler: Handler) => Promise<TestServer>) => Promise<void>,
    ): void =>
      void test(title, async () => {
        await using q = await connect("memory:");
        const served: TestServer[] = [];
        try {
          await run(async (handler) => {
            const one = await serve(q.once("payments", options), handler);
            served.push(one);
            return one;
          });
        } finally {
          for (const each of served) await each[Symbol.asyncDispose]();
        }
      });

    testWith(
      "[HTT-1] a POST with a missing or invalid key gets 400, and a GET needs no key",
      rerun,
      async (serveOne) => {
        let runs = 0;
        const server = await serveOne(({ effectKey }) => ({ body: { run: ++runs, effectKey } }));
        const refused = await post(server);
        assert.equal(refused.headers.get("x-outer"), name === "fetch" ? null : "yes");
        assert.deepEqual(await problemOf(refused), [400, "key-missing"]);
        for (const key of ["two words", "x".repeat(256)])
          assert.deepEqual(await problemOf(await post(server, { key })), [400, "key-invalid"]);
        assert.equal(runs, 0);
        assert.equal((await fetch(server.url)).status, 200);
        assert.equal(runs, 1);
        // A quoted key (a Structured Fields string) equals the unquoted key.
        await post(server, { key: '"k"' });
        await post(server, { key: "k" });
        assert.equal(runs, 2);
      },
    );

    testWith(
      "[HTT-2] reusing a key with a different payload gets 422, but field order does not matter",
      rerun,
      async (serveOne) => {
        const { opened, open } = gate();
        const begun = gate();
        const server = await serveOne(async () => {
          begun.open();
          await opened;
          return { status: 201, body: { ok: true } };
        });
        const first = post(server, { key: "k", body: '{"a":1,"b":{"c":2,"d":[3,4]}}' });
        await begun.opened;
        const other = await post(server, { key: "k", body: { a: 2 } });
        assert.deepEqual(await problemOf(other), [422, "mismatch"]);
        open();
        assert.equal((await first).status, 201);
        const same = await post(server, { key: "k", body: '{ "b": {"d":[3,4],"c":2}, "a": 1 }' });
        assert.equal(same.status, 201);
        assert.equal(same.headers.get("idempotent-replayed"), "true");
        const reordered = await post(server, { key: "k", body: '{"a":1,"b":{"c":2,"d":[4,3]}}' });
        assert.equal(reordered.status, 422);
        const [one, two] = await Promise.all(
          [1, 2].map((cents) => post(server, { key: "l", body: { cents } })),
        );
        assert.deepEqual(
          [one?.status, two?.status].toSorted((a = 0, b = 0) => a - b),
          [201, 422],
        );
      },
    );

    // The Express and Fastify parsers round large numbers, so their handlers see identical
    // payloads.
    if (name === "fetch" || name === "hono")
      testWith("[HTT-2] large numbers are compared without rounding", rerun, async (serveOne) => {
        const server = await serveOne(() => ({ status: 201 }));
        const send = async (account: string): Promise<number> =>
          (await post(server, { key: "k", body: `{"text":"\\"1","account":${account}}` })).status;
        assert.equal(await send("175928847299117063"), 201);
        assert.equal(await send("175928847299117064"), 422);
        assert.equal(await send('"175928847299117063"'), 422);
        assert.equal(await send("175928847299117063"), 201);
      });

    testWith("[HTT-2] a retry may change the multipart boundary", rerun, async (serveOne) => {
      const server = await serveOne(() => ({ status: 201 }));
      const send = async (boundary: string, byte: number): Promise<number> => {
        const head = `--${boundary}\r\ncontent-disposition: form-data; name="a"\r\n\r\n`;
        const parts = [Buffer.from(head), [byte], Buffer.from(`\r\n--${boundary}--\r\n`)];
        const headers = { "content-type": `multipart/form-data; boundary=${boundary}` };
        const body = Uint8Array.from(parts.flatMap((part) => [...part]));
        return (await post(server, { key: "k", body, headers })).status;
      };
      assert.equal(await send("one", 200), 201);
      assert.equal(await send("another", 200), 201);
      assert.equal(await send("another", 201), 422);
    });

    testWith(
      "[HTT-3] with inFlight `reject`, a duplicate of a running request gets 409 with Retry-After",
      quick,
      async (serveOne) => {
        const { opened, open } = gate();
        const begun = gate();
        const server = await serveOne(async () => {
          begun.open();
          await opened;
          return { body: { ok: true } };
        });
        const first = post(server, { key: "k" });
        await begun.opened;
        const again = await post(server, { key: "k" });
        assert.match(again.headers.get("retry-after") ?? "", /^[1-9]\d*$/);
        assert.deepEqual(await problemOf(again), [409, "in-flight"]);
        open();
        assert.equal((await first).headers.get("idempotent-replayed"), null);
      },
    );

    testWith(
      "[HTT-3] by default, a duplicate of a running request waits and gets the same response",
      rerun,
      async (serveOne) => {
        let runs = 0;
        const server = await serveOne(async () => {
          await new Promise((resolve) => setImmediate(resolve));
          return { body: { run: ++runs } };
        });
        const all = await Promise.all(Array.from({ length: 8 }, () => post(server, { key: "k" })));
        for (const each of all) assert.deepEqual(await each.json(), { run: 1 });
      },
    );

    testWith(
      "[HTT-4] a replay has the same status, headers and body, plus Idempotent-Replayed",
      rerun,
      async (serveOne) => {
        const body = Uint8Array.from({ length: 70_000 }, (_, at) => (at * 7) % 256);
        const headers = {
          "content-type": "image/png",
          location: "/payments/1",
        };
        const server = await serveOne(() => ({ status: 202, headers, body }));
        const request = { key: "k", body: new Uint8Array([1, 2, 255]) };
        const first = await post(server, request);
        const second = await post(server, request);
        for (const each of [first, second]) {
          assert.equal(each.status, 202);
          assert.equal(each.headers.get("content-type"), "image/png");
          assert.equal(each.headers.get("location"), "/payments/1");
          assert.deepEqual(new Uint8Array(await each.arrayBuffer()), body);
        }
        assert.equal(first.headers.get("idempotent-replayed"), null);
        assert.equal(second.headers.get("idempotent-replayed"), "true");
      },
    );

    if (name !== "fetch")
      testWith(
        "[HTT-4] headers from other middleware are not replayed",
        rerun,
        async (serveOne) => {
          const server = await serveOne(() => ({ headers: { "set-cookie": "a=1", "x-own": "1" } }));
          for (const session of ["one", "two"]) {
            const sent = await post(server, { key: "k", headers: { "x-session": session } });
            assert.equal(
              sent.headers.get("idempotent-replayed"),
              session === "one" ? null : "true",
            );
            assert.equal(sent.headers.get("x-session"), session);
            assert.equal(sent.headers.get("x-own"), "1");
            const own = session === "one" ? ["a=1"] : [];
            assert.deepEqual(sent.headers.getSetCookie(), [`session=${session}`, ...own]);
          }
        },
      );

    // Skip Fastify. It writes the headers immediately, so the handler's response cannot be replaced
    // with another process's response.
    if (name !== "fastify")
      test("[HTT-4] if another process stored a response first, that response is sent with this request's middleware headers", async () => {
        const value = { status: 201, headers: [["x-own", "theirs"]], text: "{}" };
        const run: OnceHandle["run"] = async <T>(_key: string, work: (once: never) => unknown) => {
          await work({} as never);
          return { ok: true, value: value as T, duplicate: true };
        };
        const handler = (): Reply => ({ headers: { "x-own": "mine", "set-cookie": "a=1" } });
        await using server = await serve({ run } as OnceHandle, handler);
        const sent = await post(server, { key: "k", headers: { "x-session": "one" } });
        assert.equal(sent.status, 201);
        assert.equal(sent.headers.get("x-own"), "theirs");
        assert.equal(sent.headers.get("x-session"), name === "fetch" ? null : "one");
        assert.deepEqual(sent.headers.getSetCookie(), name === "fetch" ? [] : ["session=one"]);
      });

    test("[HTT-16] cookies and credentials are stored and replayed only if they are named", async () => {
      await using q = await connect("memory:");
      const once = q.once("logins", { keepMs: 600_000, onUnknown: "rerun" });
      const secrets = {
        "set-cookie": ["a=s3cret", "b=s3cret"],
        authorization: "s3cret",
        "x-auth-token": "s3cret",
      };
      await using server = await serve(once, () => ({
        headers: { ...secrets, "x-api-key": "named" },
      }));
      for (const expected of [4, 0]) {
        const { headers } = await post(server, { key: "k" });
        assert.equal(
          [...headers.values()].filter((each) => each.includes("s3cret")).length,
          expected,
        );
        assert.equal(headers.get("x-api-key"), "named");
      }
      assert.doesNotMatch(JSON.stringify(await once.get("ann/k")), /s3cret/);
    });

    testWith("[HTT-5] each scope has its own keys", rerun, async (serveOne) => {
      let runs = 0;
      const server = await serveOne(() => ({ body: { run: ++runs } }));
      for (const account of ["ann", "bob"])
        await post(server, { key: "k", headers: { "x-account": account } });
      assert.equal(runs, 2);
      const nobody = await post(server, { key: "k", headers: { "x-account": "" } });
      assert.equal(nobody.status, 500);
    });

    testWith(
      "[HTT-6] with `rerun`, a retry runs a failed handler again with the same effectKey",
      rerun,
      async (serveOne) => {
        const seen: OnceAttempt[] = [];
        const server = await serveOne(async (once) => {
          seen.push(once);
          await new Promise((resolve) => setImmediate(resolve));
          if (once.attempt < 2) throw new Error("timeout at the card processor");
          return once.attempt < 3 ? { status: 502 } : { status: 201 };
        });
        const statuses = [];
        for (let at = 0; at < 4; at++) statuses.push((await post(server, { key: "k" })).status);
        assert.deepEqual(statuses, [500, 502, 201, 201]);
        assert.deepEqual(
          seen.map((each) => each.attempt),
          [1, 2, 3],
        );
        assert.equal(new Set(seen.map((each) => each.effectKey)).size, 1);
      },
    );

    testWith(
      "[HTT-6] with `hold`, a retry after the handler threw gets 409 outcome-unknown",
      hold,
      async (serveOne) => {
        let runs = 0;
        const server = await serveOne(() => {
          runs++;
          throw new Error("timeout at the card processor");
        });
        assert.equal((await post(server, { key: "k" })).status, 500);
        const again = await post(server, { key: "k" });
        assert.equal(again.headers.get("retry-after"), null);
        assert.deepEqual(await problemOf(again), [409, "outcome-unknown"]);
        assert.equal(runs, 1);
      },
    );

    testWith(
      "[HTT-7] after forget, a retry runs the handler again, whatever the status was",
      hold,
      async (serveOne) => {
        const statuses = [429, 503, 402, 201];
        const server = await serveOne(({ forget }) => {
          if (statuses.length > 1) forget();
          return { status: statuses.shift() ?? 500 };
        });
        for (const expected of [429, 503, 402, 201, 201]) {
          const { status, headers } = await post(server, { key: "k" });
          assert.deepEqual([status, headers.get("idempotent-outcome")], [expected, null]);
        }
      },
    );

    testWith(
      "[HTT-6] without forget, 408, 429 and 503 leave the outcome unknown",
      hold,
      async (serveOne) => {
        let current = 0;
        const server = await serveOne(() => ({ status: current }));
        for (current of [408, 429, 503]) {
          const request = { key: String(current) };
          const { status, headers } = await post(server, request);
          assert.deepEqual(await problemOf(await post(server, request)), [409, "outcome-unknown"]);
          assert.deepEqual([status, headers.get("idempotent-outcome")], [current, "unknown"]);
        }
      },
    );

    test("[HTT-7] a refusal by a later rateLimit frees the key", async () => {
      await using q = await connect("memory:");
      const reasons = ["limited", "outage"] as const;
      let calls = 0;
      const limit: forHono.Limit = {
        allow: async () => {
          const reason = reasons[calls++];
          if (reason === undefined) return { ok: true, headers: {} };
          return { ok: false, reason, why: "no", retryAfterMs: 1, headers: {} };
        },
      };
      await using server = await serve(q.once("o", hold), () => ({ status: 201 }), limit);
      for (const expected of [429, 503, 201, 201]) {
        const { status, headers } = await post(server, { key: "k" });
        assert.deepEqual([status, headers.get("idempotent-outcome")], [expected, null]);
      }
    });

    test("[HTT-19] the result that an operator gives to resolve is replayed", async () => {
      await using q = await connect("memory:");
      const once = q.once("o", hold);
      await using server = await serve(once, () => ({ status: 500 }));
      const cases: readonly (readonly [result: unknown, status: number, text?: string])[] = [
        [{ paid: true }, 200],
        [{ status: 201, id: 7, text: "paid" }, 200],
        [{ status: 201, headers: [7] }, 200],
        ["paid", 200],
        [{ status: 201, text: "paid" }, 201, "paid"],
        [{ status: 402, headers: [["x-why", "declined"]] }, 402, ""],
        [{ status: 201, headers: [["Content-Length", "2"]], text: "paid" }, 201, "paid"],
        [null, 204, ""],
      ];
      for (const [at, [result, status, text = JSON.stringify(result)]] of cases.entries()) {
        await post(server, { key: `k${at}` });
        assert.equal((await once.resolve(`ann/k${at}`, { result })).ok, true);
        const replay = await post(server, { key: `k${at}` });
        assert.deepEqual([replay.status, await replay.text()], [status, text]);
      }
    });

    test("[HTT-19] a resolved header that HTTP does not allow makes the replay fail", async () => {
      await using q = await connect("memory:");
      const once = q.once("o", hold);
      await using server = await serve(once, () => ({ status: 503 }));
      for (const [key, header] of Object.entries({ a: ["location", "/платёж"], b: ["a b", ""] })) {
        await post(server, { key });
        await once.resolve(`ann/${key}`, { result: { status: 201, headers: [header] } });
        const signal = AbortSignal.timeout(10_000);
        assert.equal((await post(server, { key, signal })).status, 500);
      }
    });

    testWith(
      "[HTT-8] a client that disconnects does not stop the handler, and its retry gets the response",
      hold,
      async (serveOne) => {
        for (const [key, isStream] of [
          ["json", false],
          ["stream", true],
        ] as const) {
          const begun = gate();
          const { opened, open } = gate();
          const parts = async function* (): AsyncGenerator<Uint8Array> {
            for (let at = 0; at < 40; at++) yield new Uint8Array(10_000).fill(at);
          };
          let runs = 0;
          const server = await serveOne(async () => {
            runs++;
            begun.open();
            await opened;
            return { status: 201, body: isStream ? parts() : { ok: true } };
          });
          const leaving = new AbortController();
          const left = post(server, { key, signal: leaving.signal });
          await begun.opened;
          leaving.abort();
          await assert.rejects(left);
          await until(
            () => server.disconnects() > 0,
            () => "the server has not noticed the disconnect",
          );
          open();
          const again = await post(server, { key });
          assert.equal(again.status, 201);
          assert.equal((await again.arrayBuffer()).byteLength, isStream ? 400_000 : 11);
          assert.equal(runs, 1);
        }
      },
    );

    testWith(
      "[HTT-9] a streamed response is sent without buffering and is replayed in full",
      hold,
      async (serveOne) => {
        const { opened, open } = gate();
        const server = await serveOne(() => ({
          body: (async function* () {
            yield Buffer.from("one ");
            await opened;
            yield Buffer.from("two");
          })(),
        }));
        const first = await post(server, { key: "k" });
        const reader = first.body?.getReader();
        assert.equal(Buffer.from((await reader?.read())?.value ?? []).toString(), "one ");
        open();
        assert.equal(Buffer.from((await reader?.read())?.value ?? []).toString(), "two");
        assert.equal((await reader?.read())?.done, true);
        const again = await post(server, { key: "k" });
        assert.equal(await again.text(), "one two");
        assert.equal(again.headers.get("idempotent-replayed"), "true");
      },
    );

    testWith("[HTT-9] a stream that fails leaves the outcome unknown", hold, async (serveOne) => {
      const server = await serveOne(() => ({
        body: (async function* () {
          yield Buffer.from("one ");
          await new Promise((resolve) => setImmediate(resolve));
          throw new Error("the source is gone");
        })(),
      }));
      await post(server, { key: "k" })
        .then((response) => response.text())
        .catch(() => {});
      const again = await until(
        async () => {
          const response = await post(server, { key: "k" });
          return response.status === 409 && response;
        },
        () => "the status is not 409",
      );
      assert.deepEqual(await problemOf(again), [409, "outcome-unknown"]);
    });

    testWith(
      "[HTT-10] a response over 1 MiB is sent, but a retry gets 409 response-not-stored",
      rerun,
      async (serveOne) => {
        let runs = 0;
        const body = new Uint8Array((1 << 20) + 1).fill(1);
        const server = await serveOne(() => {
          runs++;
          return { status: 201, body };
        });
        assert.equal(
          (await (await post(server, { key: "k" })).arrayBuffer()).byteLength,
          body.length,
        );
        const again = await post(server, { key: "k" });
        assert.deepEqual(await problemOf(again), [409, "response-not-stored"]);
        assert.equal(runs, 1);
        const largest = await serveOne(() => ({ body: body.subarray(1) }));
        for (let at = 0; at < 2; at++) {
          const stored = await post(largest, { key: "largest" });
          assert.equal((await stored.arrayBuffer()).byteLength, 1 << 20);
        }
      },
    );

    test("[HTT-11] if the backend is unavailable, the response is 503 and the handler does not run", async () => {
      const q = await connect("memory:");
      let runs = 0;
      await using server = await serve(q.once("payments", rerun), () => ({
        body: { run: ++runs },
      }));
      await q.close();
      const response = await post(server, { key: "k" });
      assert.match(response.headers.get("retry-after") ?? "", /^[1-9]\d*$/);
      assert.deepEqual(await problemOf(response), [503, "unavailable"]);
      assert.equal(runs, 0);
    });
  });

test("[HTT-10] if a Hono handler sends its response directly, a retry gets 409 response-not-stored", async () => {
  await using q = await connect("memory:");
  const app = new Hono().use(forHono.idempotent(q.once("raw", rerun), { scope: () => "ann" }));
  app.post("/", () => RESPONSE_ALREADY_SENT);
  const send = async (): Promise<Response> =>
    app.request("/", { method: "POST", headers: { "idempotency-key": "k" } });
  assert.equal((await send()).headers.get("x-hono-already-sent"), "true");
  assert.deepEqual(await problemOf(await send()), [409, "response-not-stored"]);
});

describe("idempotency keys with express and multer", () => {
  test("[HTT-2] reusing a key with a different file gets 422, with memory and disk storage", async () => {
    await using q = await connect("memory:");
    const folder = await mkdtemp(join(tmpdir(), "uploads-"));
    const app = express().set("env", "test");
    let uploads = 0;
    // Imitates how multer parses a form with one file.
    app.post("/:storage", express.raw(), async (req, _res, next) => {
      const buffer = req.body as Buffer;
      const path = join(folder, String(++uploads));
      await writeFile(path, buffer);
      const bytes = { memory: { buffer }, disk: { path }, cloud: {} }[req.params.storage];
      const file = { fieldname: "photo", originalname: "me.jpg", ...bytes };
      Object.assign(req, { body: {} }, uploads % 2 ? { file } : { files: { photo: [file] } });
      next();
    });
    app.use(idempotent(q.once("uploads", rerun), { scope: () => "ann" }));
    app.use((_req, res) => void res.sendStatus(201));
    await using server = await listen(createServer(app));
    try {
      const send = async (storage: string, byte: number): Promise<number> => {
        const served = { url: server.url.replace("payments", storage) };
        return (await post(served, { key: storage, body: Uint8Array.of(byte) })).status;
      };
      for (const storage of ["memory", "disk"]) {
        assert.equal(await send(storage, 1), 201);
        assert.equal(await send(storage, 2), 422);
        assert.equal(await send(storage, 1), 201);
      }
      assert.equal(await send("cloud", 1), 500, "a file that cannot be read is an error");
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});

test("a refusal by a later Fastify hook stops the handler", async () => {
  await using q = await connect("memory:");
  const app = fastify();
  let calls = 0;
  const refuse = async (_request: unknown, reply: FastifyReply) => void reply.code(403).send();
  const preHandler = [forFastify.idempotent(q.once("pay", rerun), { scope: () => "ann" }), refuse];
  app.post("/", { preHandler }, () => ++calls);
  const url = await app.listen({ host: "127.0.0.1", port: 0 });
  const { status } = await fetch(url, { method: "POST", headers: { "idempotency-key": "k" } });
  await app.close();
  assert.deepEqual({ status, calls }, { status: 403, calls: 0 });
});

for (const hasLeft of [false, true])
  test(`[HTT-6] in Express, an error after the first chunk leaves the outcome unknown${hasLeft ? ", also if the client has left" : ""}`, async () => {
    await using q = await connect("memory:");
    const [begun, mayWrite] = [gate(), gate()];
    const app = express().set("env", "test").use(express.json());
    const once = q.once("o", { ...hold, inFlight: "reject" });
    app.post("/payments", idempotent(once, { scope: () => "ann" }), async (_req, res) => {
      begun.open();
      await mayWrite.opened;
      res.write("row 1\n");
      throw new Error("the query failed");
    });
    await using server = await listen(createServer(app));
    const leaving = new AbortController();
    const first = post(server, { key: "k", signal: leaving.signal }).then((each) => each.text());
    const failed = assert.rejects(first);
    await begun.opened;
    if (hasLeft) leaving.abort();
    await until(
      () => !hasLeft || server.disconnects() > 0,
      () => "the server has not noticed the disconnect",
    );
    mayWrite.open();
    await failed;
    await until(
      async () => /outcome-unknown/.test(await (await post(server, { key: "k" })).text()),
      () => "the outcome is not unknown",
    );
  });

test("[HTT-16] in Express, later middleware that wraps writeHead sets its cookie", async () => {
  await using q = await connect("memory:");
  const app = express().use(express.json(), idempotent(q.once("o", rerun), { scope: () => "ann" }));
  app.post("/payments", (_req, res) => {
    const writeHead = res.writeHead.bind(res) as (...all: unknown[]) => typeof res;
    res.writeHead = (...all: unknown[]) => (
      res.setHeader("set-cookie", "cart=1"),
      writeHead(...all)
    );
    res.json({});
  });
  await using server = await listen(createServer(app));
  assert.equal((await post(server, { key: "k" })).headers.get("set-cookie"), "cart=1");
});

test("[HTT-2] in Hono, a repeated form is replayed although earlier middleware has read it", async () => {
  await using q = await connect("memory:");
  const app = new Hono().use((c, next) => c.req.formData().then(next));
  app.use(forHono.idempotent(q.once("o", rerun), { scope: () => "ann" }));
  app.post("/", (c) => c.text("paid", 201));
  const request = { method: "POST", body: new FormData(), headers: { "idempotency-key": "k" } };
  request.body.set("cents", "42");
  await app.request("/", request);
  const { status, headers } = await app.request("/", request);
  assert.deepEqual([status, headers.get("idempotent-replayed")], [201, "true"]);
});

test("[HTT-2] a short multipart boundary hides no difference between two forms", async () => {
  await using q = await connect("memory:");
  const app = new Hono().use(forHono.idempotent(q.once("o", rerun), { scope: () => "ann" }));
  app.post("/", (c) => c.text("paid", 201));
  const headers = { "idempotency-key": "k", "content-type": "multipart/form-data; boundary=0" };
  for (const [cents, status] of [
    [1, 201],
    [100, 422],
  ]) {
    const body = `--0\r\ncontent-disposition: form-data; name="cents"\r\n\r\n${cents}\r\n--0--\r\n`;
    assert.equal((await app.request("/", { method: "POST", headers, body })).status, status);
  }
});
