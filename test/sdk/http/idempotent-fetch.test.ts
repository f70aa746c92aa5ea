/** The client that repeats requests safely, against servers that fail in every way that it knows. */
import assert from "node:assert/strict";
import { once as event } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, test } from "node:test";
import { idempotentFetch } from "../../../src/sdk/http/fetch.ts";

type Answer = (response: ServerResponse, request: IncomingMessage) => void;

/** Answers each request with the next of `answers`; gives the keys and bodies that came. */
async function against(
  answers: readonly Answer[],
  run: (url: string, seen: readonly (readonly [unknown, string])[]) => Promise<void>,
): Promise<void> {
  const seen: [unknown, string][] = [];
  const server = createServer(async (request, response) => {
    const parts: Buffer[] = [];
    for await (const part of request) parts.push(part as Buffer);
    seen.push([request.headers["idempotency-key"], Buffer.concat(parts).toString()]);
    answers[seen.length - 1]?.(response, request);
  }).listen(0, "127.0.0.1");
  await event(server, "listening");
  try {
    await run(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, seen);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

const status =
  (code: number, headers: Record<string, string> = {}): Answer =>
  (response) =>
    void response.writeHead(code, headers).end();
const post = { method: "POST", body: "a=1" };

describe("idempotentFetch", () => {
  test("[HTT-13] repeats with the same key and body until the outcome is known", async () => {
    const breaks: Answer = (_response, request) => void request.socket.destroy();
    const inFlight = status(409, { "retry-after": "1" });
    await against([breaks, status(502), status(504), inFlight, status(201)], async (url, seen) => {
      const startedAt = performance.now();
      const response = await idempotentFetch(url, post);
      assert.equal(response.status, 201);
      assert.ok(performance.now() - startedAt >= 990, "not before the time that the server named");
      assert.equal(seen.length, 5);
      assert.equal(new Set(seen.map((each) => each.join())).size, 1);
      assert.match(String(seen[0]?.[0]), /^[0-9a-f-]{36}$/);
      assert.equal(seen[0]?.[1], "a=1");
    });
  });

  test("[HTT-13] returns what a repetition cannot change: 422, 409 without Retry-After, 500", async () => {
    for (const code of [422, 409, 500])
      await against([status(code)], async (url, seen) => {
        const response = await idempotentFetch(url, post, { key: "mine" });
        assert.equal(response.status, code);
        assert.deepEqual(seen, [["mine", "a=1"]]);
      });
  });

  test("[HTT-13] returns a response whose Retry-After is longer than 5 minutes", async () => {
    const busy = status(503, { "retry-after": String(30 * 86_400) });
    await against([busy, status(201)], async (url, seen) => {
      assert.equal((await idempotentFetch(url, post)).status, 503);
      assert.equal(seen.length, 1);
    });
  });

  test("[HTT-13] ends with its attempts, and with its signal also while it waits", async () => {
    await against([status(503), status(503)], async (url) => {
      assert.equal((await idempotentFetch(url, post, { retry: { attempts: 2 } })).status, 503);
    });
    const leaving = new AbortController();
    const busy: Answer = (response) => {
      response.on("close", () => leaving.abort(new Error("enough")));
      response.writeHead(503, { "retry-after": "60", connection: "close" }).end();
    };
    await against([busy], async (url) => {
      await assert.rejects(idempotentFetch(url, { ...post, signal: leaving.signal }), /enough/);
    });
  });
});
