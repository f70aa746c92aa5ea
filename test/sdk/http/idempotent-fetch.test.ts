/** Tests the retries of `idempotentFetch` against servers that fail in various ways. */
import assert from "node:assert/strict";
import { once as event } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { idempotentFetch } from "../../../src/sdk/http/fetch.ts";

type Responder = (response: ServerResponse, request: IncomingMessage) => void;

/**
 * Starts a server that uses `responders` in order, one per request. Calls `run` with the URL and
 * the list of received keys and bodies.
 */
async function withServer(
  responders: readonly Responder[],
  run: (url: string, seen: readonly (readonly [unknown, string])[]) => Promise<void>,
): Promise<void> {
  const seen: [unknown, string][] = [];
  const server = createServer(async (request, response) => {
    const parts: Buffer[] = [];
    for await (const part of request) parts.push(part as Buffer);
    seen.push([request.headers["idempotency-key"], Buffer.concat(parts).toString()]);
    responders[seen.length - 1]?.(response, request);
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
  (code: number, headers: Record<string, string> = {}): Responder =>
  (response) =>
    void response.writeHead(code, headers).end();
const breaks: Responder = (_response, request) => void request.socket.destroy();
const UNKNOWN = { "idempotent-outcome": "unknown" };
const post = { method: "POST", body: "a=1" };

describe("idempotentFetch", () => {
  test("[HTT-13] retries with the same key and body until the outcome is known", async () => {
    const inFlight = status(409, { "retry-after": "1" });
    await withServer(
      [breaks, status(502), status(504), inFlight, status(201)],
      async (url, seen) => {
        const startedAt = performance.now();
        const response = await idempotentFetch(url, post);
        assert.equal(response.status, 201);
        assert.ok(performance.now() - startedAt >= 990, "the client honours Retry-After");
        assert.equal(seen.length, 5);
        assert.equal(new Set(seen.map((each) => each.join())).size, 1);
        assert.match(String(seen[0]?.[0]), /^[0-9a-f-]{36}$/);
        assert.equal(seen[0]?.[1], "a=1");
      },
    );
  });

  test("[HTT-13] never reports 429 or 503 for a request that may have taken effect", async () => {
    const options = { key: "mine", retry: { attempts: 3, minMs: 1, maxMs: 1 } };
    await withServer([breaks, status(429), status(201)], async (url) => {
      assert.equal((await idempotentFetch(url, post, options)).status, 201);
    });
    for (const responders of [
      [status(504), status(429), status(503)],
      [breaks, status(429, { "retry-after": "3600" })],
      [status(303, { location: "/paid" }), status(429, { "retry-after": "3600" })],
      [status(429, UNKNOWN), status(429), status(429)],
      [status(503), status(503), status(503, UNKNOWN)],
    ])
      await withServer(responders, async (url) => {
        const error = { code: "UNAVAILABLE", outcome: "indefinite", message: /key mine/ };
        await assert.rejects(idempotentFetch(url, post, options), error);
      });
  });

  test("[HTT-13] does not retry 422, 429, 500, or 409 without Retry-After", async () => {
    for (const code of [422, 429, 409, 500])
      await withServer([status(code)], async (url, seen) => {
        const response = await idempotentFetch(url, post, { key: "mine" });
        assert.equal(response.status, code);
        assert.deepEqual(seen, [["mine", "a=1"]]);
      });
  });

  test("[HTT-13] does not retry if Retry-After is longer than 5 minutes", async () => {
    const busy = status(503, { "retry-after": String(30 * 86_400) });
    await withServer([busy, status(201)], async (url, seen) => {
      assert.equal((await idempotentFetch(url, post)).status, 503);
      assert.equal(seen.length, 1);
    });
  });

  test("[HTT-13] every attempt uses the dispatcher of the request", async () => {
    await withServer([status(200), status(200)], async (url, seen) => {
      let uses = 0;
      const dispatcher = { dispatch: () => assert.fail(`refusal ${++uses}`) };
      const init = { ...post, dispatcher } as unknown as RequestInit;
      const options = { retry: { attempts: 2, minMs: 1, maxMs: 1 } };
      await assert.rejects(idempotentFetch(url, init, options));
      await assert.rejects(idempotentFetch(new Request(url, init), undefined, options));
      assert.deepEqual([uses, seen], [4, []]);
    });
  });

  test("[HTT-13] the signal ends an attempt, also after a garbage collection", async () => {
    setFlagsFromString("--expose-gc");
    const leaving = new AbortController();
    const late: Responder = (response) => {
      (runInNewContext("gc") as () => void)();
      leaving.abort(new Error("enough"));
      response.end();
    };
    await withServer([late], async (url) => {
      await assert.rejects(idempotentFetch(url, { ...post, signal: leaving.signal }), /enough/);
      const stalled = { ...post, body: new ReadableStream(), duplex: "half" } as const;
      await assert.rejects(idempotentFetch(url, { ...stalled, signal: leaving.signal }), /enough/);
    });
  });

  test("[HTT-13] the signal ends the reading of a body, also after a garbage collection", async () => {
    setFlagsFromString("--expose-gc");
    let finish = (): unknown => undefined;
    const stalls: Responder = (response) => {
      response.write("a");
      finish = () => response.end();
    };
    await withServer([stalls, stalls], async (url) => {
      for (const send of [
        (signal: AbortSignal) => idempotentFetch(url, { ...post, signal }),
        (signal: AbortSignal) => idempotentFetch(new Request(url, { ...post, signal })),
      ]) {
        const leaving = new AbortController();
        const { text } = await send(leaving.signal).then((each) => ({ text: each.text() }));
        await turn();
        (runInNewContext("gc") as () => void)();
        leaving.abort();
        finish();
        await assert.rejects(text, { name: "AbortError" });
      }
    });
  });

  test("[HTT-13] repeats the body where requests have no `body` property, as in Firefox", async (t) => {
    t.mock.getter(Request.prototype, "body", () => undefined);
    await withServer([status(503), status(201), status(200)], async (url, seen) => {
      const options = { retry: { attempts: 2, minMs: 1, maxMs: 1 } };
      assert.equal((await idempotentFetch(url, post, options)).status, 201);
      assert.equal((await idempotentFetch(url)).status, 200);
      assert.deepEqual(
        seen.map(([, body]) => body),
        ["a=1", "a=1", ""],
      );
    });
  });

  test("[HTT-13] stops after the last attempt, or when the signal aborts during a backoff", async () => {
    await withServer([status(503), status(503)], async (url) => {
      assert.equal((await idempotentFetch(url, post, { retry: { attempts: 2 } })).status, 503);
    });
    const leaving = new AbortController();
    const busy: Responder = (response) => {
      response.on("close", () => leaving.abort(new Error("enough")));
      response.writeHead(503, { "retry-after": "60", connection: "close" }).end();
    };
    await withServer([busy], async (url) => {
      await assert.rejects(idempotentFetch(url, { ...post, signal: leaving.signal }), /enough/);
    });
  });
});

test("[HTT-13] quoteKey sends the key as a quoted string", async () => {
  await withServer([status(200), status(200)], async (url, seen) => {
    for (const quoteKey of [false, true])
      await idempotentFetch(url, { method: "POST" }, { key: "k", quoteKey });
    assert.deepEqual(
      seen.map(([key]) => key),
      ["k", '"k"'],
    );
  });
});
