/**
 * Compares the JSON gateway with a real etcd, and tests the behaviour that is specific to Quorate.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dial } from "node:net";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { after, before, describe, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { toJson } from "../../../src/server/etcd/json.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import type { Message } from "../../../src/wire/protobuf.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import { EFFORT, randomSteps } from "./random-steps.ts";
import { TwoServers } from "./two-servers.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");
const [A, B, X] = [base64("a"), base64("b"), base64("x")] as const;

/** Debian's build of etcd returns 412 for FAILED_PRECONDITION. The official releases return 400. */
const STATUSES: Readonly<Record<number, number>> = { 412: 400 };

/**
 * Posts `body` and returns the reply's status and body, without the cluster id, member id and term.
 */
async function post(endpoint: string, path: string, body: string): Promise<unknown> {
  const response = await fetch(`http://${endpoint}/v3/${path}`, { method: "POST", body });
  return {
    status: STATUSES[response.status] ?? response.status,
    body: parseWithoutIds(await response.text()),
  };
}

function parseWithoutIds(text: string): unknown {
  const masked = text.replace(/"(cluster_id|member_id|raft_term)":"\d+",?/g, "");
  try {
    return JSON.parse(masked.replaceAll(",}", "}")) as unknown;
  } catch {
    return masked.trim();
  }
}

/** Reads a streamed reply line by line. */
class Lines {
  readonly #reader: ReadableStreamDefaultReader<string>;
  readonly status: number;
  #text = "";
  constructor(response: Response) {
    assert.ok(response.body !== null);
    this.status = response.status;
    this.#reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  }
  static async open(endpoint: string, path: string, body: string): Promise<Lines> {
    return new Lines(await fetch(`http://${endpoint}/v3/${path}`, { method: "POST", body }));
  }
  /** Returns the next line, or undefined at the end of the stream. */
  async next(): Promise<unknown> {
    for (;;) {
      const cut = this.#text.indexOf("\n");
      if (cut >= 0) {
        const line = this.#text.slice(0, cut);
        this.#text = this.#text.slice(cut + 1);
        return parseWithoutIds(line);
      }
      const { done, value } = await this.#reader.read();
      if (done) return undefined;
      this.#text += value;
    }
  }
  async close(): Promise<void> {
    await this.#reader.cancel();
  }
}

describe("JSON gateway compared with etcd", { timeout: 480_000, skip: etcdMissing }, () => {
  const two = new TwoServers();

  const compare = async (
    calls: readonly (readonly [path: string, body: string])[],
  ): Promise<void> => {
    await two.compare("calls", async ({ endpoint }) => {
      const seen: unknown[] = [];
      for (const [path, body] of calls) seen.push([path, body, await post(endpoint, path, body)]);
      return seen;
    });
  };

  test("[GW-1] JSON replies match etcd's, including field names and number formats", async () => {
    await compare([
      ["kv/range", `{"key":"${A}"}`],
      ["kv/put", `{"key":"${A}","value":"${B}"}`],
      ["kv/put", `{"key":"${A}","value":"${X}","prev_kv":true}`],
      ["kv/put", `{"key":"${B}","value":"","lease":"0"}`],
      ["kv/range", `{"key":"${A}","range_end":"AA=="}`],
      [
        "kv/range",
        `{"key":"${A}","range_end":"AA==","sort_order":"DESCEND","sort_target":"MOD","limit":1}`,
      ],
      ["kv/range", `{"key":"${A}","countOnly":true}`],
      ["kv/range", `{"key":"${A}","rangeEnd":"AA==","keys_only":true,"revision":"2"}`],
      [
        "kv/txn",
        `{"compare":[{"key":"${A}","target":"VERSION","version":"2"}],"success":[{"request_put":{"key":"${A}"}},{"requestRange":{"key":"${A}"}},{"request_delete_range":{"key":"${B}","prev_kv":true}},{"request_txn":{"compare":[{"key":"${X}","result":"GREATER","target":"CREATE","create_revision":4}],"failure":[{"request_put":{"key":"${X}"}}]}}]}`,
      ],
      [
        "kv/txn",
        `{"compare":[{"key":"${A}","target":3,"result":3,"value":"${A}"}],"failure":[{"request_range":{"key":"${A}"}}]}`,
      ],
      ["kv/deleterange", `{"key":"${X}"}`],
      ["kv/deleterange", `{"key":"${A}","range_end":"AA==","prev_kv":true}`],
      ["kv/compaction", `{"revision":3,"physical":true}`],
      ["lease/grant", `{"TTL":100,"ID":7}`],
      ["lease/grant", `{"TTL":"100","ID":"-8"}`],
      ["kv/put", `{"key":"${A}","lease":7}`],
      ["lease/timetolive", `{"ID":99,"keys":true}`],
      ["kv/lease/timetolive", `{"ID":"99"}`],
      ["lease/revoke", `{"ID":"-8"}`],
      ["lease/leases", `{}`],
      ["kv/lease/leases", ``],
      ["kv/lease/revoke", `{"ID":7}`],
      ["lock/lock", `{"name":"${A}","lease":404}`],
      ["lock/unlock", `{"key":"${A}"}`],
      ["election/leader", `{"name":"${A}"}`],
      ["election/resign", `{}`],
      ["cluster/member/remove", `{"ID":"7"}`],
      ["maintenance/transfer-leadership", `{"targetID":"18446744073709551615"}`],
    ]);
  });

  test("[GW-2] errors have etcd's HTTP status, code and message", async () => {
    await compare([
      ["kv/range", `{}`],
      ["kv/range", ``],
      ["kv/range", `null`],
      ["kv/put", `{"key":null}`],
      ["kv/put", `{"key":"${A}","lease":"404"}`],
      ["kv/range", `{"key":"${A}","revision":"99999"}`],
      ["kv/range", `{"key":"${A}","revision":"1"}`],
      ["kv/compaction", `{"revision":"1"}`],
      ["kv/txn", `{"success":[{}]}`],
      ["kv/txn", `{"success":[{"request_put":{"key":"${A}"}},{"request_put":{"key":"${A}"}}]}`],
      ["kv/txn", `{"success":null,"failure":[]}`],
      ["lease/grant", `{"TTL":"9000000001"}`],
      ["lease/revoke", `{"ID":404}`],
      ["kv/put", `{"key":"${A}"} trailing`],
      ["kv/put", `{"key":"${A}"}{"key":"${B}"}`],
      ["kv/put", `{"key":"${A}","unknown":{"more":[1]}}`],
      ["nothing", `{}`],
      ["kv/range/", `{}`],
    ]);
  });

  test("[GW-3] a malformed request gets etcd's HTTP status and code", async () => {
    const bodies: readonly (readonly [path: string, body: string])[] = [
      ["kv/put", "nonsense"],
      ["kv/put", "[1]"],
      ["kv/put", `{"key":"YQ"}`],
      ["kv/put", `{"key":"%%%%"}`],
      ["kv/put", `{"key":5}`],
      ["kv/range", `{"limit":"x"}`],
      ["kv/range", `{"limit":1.5}`],
      ["kv/range", `{"limit":"9223372036854775808"}`],
      ["kv/range", `{"sort_order":"WHAT"}`],
      ["kv/range", `{"keys_only":"true"}`],
      ["kv/txn", `{"success":{}}`],
    ];
    await two.compare("unreadable", async ({ endpoint }) => {
      const seen: unknown[] = [];
      for (const [path, body] of bodies) {
        const response = (await post(endpoint, path, body)) as { readonly body: object };
        const { error, message, code } = response.body as Readonly<Record<string, unknown>>;
        assert.equal(error, message);
        seen.push({ ...response, body: code, request: body });
      }
      return seen;
    });
  });

  test("[GW-1] random request sequences get the same replies as from etcd", async () => {
    for (const seed of seeds(EFFORT)) {
      const calls = randomSteps(seed, 60).map(([name, request]) => {
        const message = METHODS[name].request as unknown as Message<object>;
        const path = name === "deleteRange" ? "deleterange" : name;
        return [`kv/${path}`, JSON.stringify(toJson(message, request))] as const;
      });
      await compare(calls);
    }
  });

  test("[GW-4] a watch accepts several requests in one body and streams one reply per line", async () => {
    await two.compare("watch", async ({ endpoint }) => {
      const seen: unknown[] = [];
      const key = base64("watched");
      const end = base64("watchee");
      const create = `{"create_request":{"key":"${key}","range_end":"${end}","prev_kv":true}}`;
      const other = `{"create_request":{"key":"${X}","filters":["NODELETE"],"watch_id":"9"}}`;
      const lines = await Lines.open(
        endpoint,
        "watch",
        `${create}\n${other}{"cancel_request":{"watch_id":9}}`,
      );
      seen.push(await lines.next(), await lines.next(), await lines.next());
      await post(endpoint, "kv/put", `{"key":"${key}","value":"${A}"}`);
      seen.push(await lines.next());
      await post(endpoint, "kv/put", `{"key":"${key}","value":"${B}"}`);
      seen.push(await lines.next());
      await post(endpoint, "kv/deleterange", `{"key":"${key}"}`);
      seen.push(await lines.next());
      await lines.close();
      return seen;
    });
  });

  test("[GW-4] each keep-alive gets a reply, and the stream ends when the request body does", async () => {
    await two.compare("keep alive", async ({ endpoint }) => {
      await post(endpoint, "lease/grant", `{"TTL":100,"ID":70}`);
      const lines = await Lines.open(
        endpoint,
        "lease/keepalive",
        `{"ID":70}{"ID":"404"} {"ID":70}`,
      );
      const seen = [lines.status];
      const all: unknown[] = [seen];
      for (let line = await lines.next(); line !== undefined; line = await lines.next())
        all.push(line);
      const none = await Lines.open(endpoint, "lease/keepalive", "");
      return [...all, await none.next()];
    });
  });

  test("[GW-4] an election observer receives the leader and its new values", async () => {
    await two.compare("observe", async ({ endpoint }) => {
      await post(endpoint, "lease/grant", `{"TTL":100,"ID":71}`);
      const name = base64("chief");
      const seen = [
        await post(endpoint, "election/campaign", `{"name":"${name}","lease":71,"value":"${A}"}`),
      ];
      const lines = await Lines.open(endpoint, "election/observe", `{"name":"${name}"}`);
      seen.push(await lines.next());
      await post(endpoint, "kv/put", `{"key":"${base64("chief/47")}","value":"${B}","lease":71}`);
      seen.push(await lines.next());
      await lines.close();
      return seen;
    });
  });
});

describe("JSON gateway", { timeout: 240_000 }, () => {
  let server: RunningServer;
  let endpoint: string;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    endpoint = server.url.replace("quorate://", "");
  });
  after(async () => {
    await server.close();
  });

  test("[GW-5] a request sent byte by byte succeeds, and the connection can be reused", async () => {
    const socket = dial(Number(endpoint.split(":")[1]), "127.0.0.1");
    let received = "";
    socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
    const body = `{"key":"${A}","value":"${B}"}`;
    const head = `POST /v3/kv/put HTTP/1.1\r\nHost: ${endpoint}\r\nContent-Length: ${body.length}\r\n\r\n`;
    for (const letter of head + body) {
      socket.write(letter);
      await new Promise((resolve) => setImmediate(resolve));
    }
    while (!received.includes('"revision":"2"')) await once(socket, "data");
    socket.write(head + body);
    while (!received.includes('"revision":"3"')) await once(socket, "data");
    socket.destroy();
  });

  test("[GW-5] an unsupported method returns 405, and an unknown path returns 404", async () => {
    const request = async (method: string, path: string): Promise<number> =>
      (await fetch(`http://${endpoint}${path}`, { method })).status;
    assert.equal(await request("GET", "/v3/kv/range"), 405);
    assert.equal(await request("OPTIONS", "/v3/kv/range"), 405);
    assert.equal(await request("POST", "/v3/kv/none"), 404);
    assert.equal(await request("GET", "/none"), 404);
    assert.equal(await request("POST", "/health"), 405);
  });

  test("[GW-6] cross-origin browser requests are rejected with 403", async () => {
    const put = async (headers: Record<string, string>): Promise<number> => {
      const request = httpRequest(`http://${endpoint}/v3/kv/put`, { method: "POST", headers });
      request.end(`{"key":"${A}"}`);
      const [response] = (await once(request, "response")) as [IncomingMessage];
      response.resume();
      return response.statusCode ?? 0;
    };
    assert.equal(await put({}), 200);
    assert.equal(await put({ origin: `http://${endpoint}` }), 200);
    assert.equal(await put({ origin: "http://example.org" }), 403);
    assert.equal(await put({ origin: "null" }), 403);
    assert.equal(await put({ origin: "http://localhost:1" }), 403);
    assert.equal(await put({ origin: "http://rebound.test", host: "rebound.test" }), 403);
    assert.equal(await put({ "sec-fetch-site": "cross-site" }), 403);
  });

  test("[GW-7] oversized requests are rejected with etcd's errors", async () => {
    const put = (bytes: number): Promise<unknown> =>
      post(
        endpoint,
        "kv/put",
        `{"key":"${A}","value":"${Buffer.alloc(bytes).toString("base64")}"}`,
      );
    const refused = (status: number, code: number, error: string): object => ({
      status,
      body: { error, message: error, code },
    });
    assert.equal(((await put(1_500_000)) as { readonly status: number }).status, 200);
    assert.deepEqual(await put(1_600_000), refused(400, 3, "etcdserver: request is too large"));
    assert.match(JSON.stringify(await put(2_200_000)), /429.*received message larger than max/);
    const endless = httpRequest(`http://${endpoint}/v3/kv/put`, { method: "POST" });
    endless.on("error", () => {});
    const answered = once(endless, "response");
    for (let at = 0; at < 64; at++) endless.write("x".repeat(1 << 16));
    const [response] = (await answered) as [IncomingMessage];
    assert.equal(response.statusCode, 429);
    endless.destroy();
  });

  test("[GW-8] a lock request fails with 504 when its Grpc-Timeout expires", async () => {
    await post(endpoint, "lock/lock", `{"name":"${X}"}`);
    const lock = fetch(`http://${endpoint}/v3/lock/lock`, {
      method: "POST",
      headers: { "Grpc-Timeout": "50m" },
      body: `{"name":"${X}"}`,
    });
    assert.equal((await lock).status, 504);
    for (;;) {
      const found = await post(
        endpoint,
        "kv/range",
        `{"key":"${base64("x/")}","range_end":"${base64("x0")}"}`,
      );
      if ((found as { body: { count: string } }).body.count === "1") break;
    }
  });

  test("[GW-9] on shutdown, open streams and pending requests end with UNAVAILABLE", async () => {
    const own = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    const there = own.url.replace("quorate://", "");
    const lines = await Lines.open(there, "watch", `{"create_request":{"key":"${A}"}}`);
    await lines.next();
    await post(there, "lock/lock", `{"name":"${X}"}`);
    const waiting = post(there, "lock/lock", `{"name":"${X}"}`);
    while (own.driver.status().keys !== 2) await new Promise((resolve) => setImmediate(resolve));
    await own.close();
    assert.deepEqual(await lines.next(), {
      error: {
        grpc_code: 14,
        http_code: 503,
        message: "etcdserver: server stopped",
        http_status: "Service Unavailable",
      },
    });
    assert.equal(((await waiting) as { readonly status: number }).status, 503);
  });

  test("[GW-10] /health, /livez, /readyz and /version behave as in etcd", async () => {
    const get = async (path: string): Promise<readonly [number, string]> => {
      const response = await fetch(`http://${endpoint}${path}`);
      return [response.status, await response.text()];
    };
    assert.deepEqual(await get("/health"), [200, '{"health":"true","reason":""}\n']);
    assert.deepEqual(await get("/livez"), [200, "ok\n"]);
    assert.deepEqual(await get("/readyz"), [200, "ok\n"]);
    assert.deepEqual(await get("/readyz/linearizable_read"), [200, "ok\n"]);
    assert.match((await get("/readyz?verbose"))[1], /^\[\+\]data_corruption ok\n.*\nok\n$/s);
    assert.equal((await get("/livez/data_corruption"))[0], 404);
    assert.match((await get("/version"))[1], /"etcdserver":"3\.5\.\d+","etcdcluster":"3\.5\.0"/);
    const own = BigInt.asUintN(64, server.driver.status().memberId);
    const alarm = (action: string, kind: string, memberId = own): Promise<unknown> =>
      post(
        endpoint,
        "maintenance/alarm",
        `{"action":"${action}","memberID":"${memberId}","alarm":"${kind}"}`,
      );
    await alarm("ACTIVATE", "NOSPACE");
    assert.deepEqual(await get("/health"), [200, '{"health":"true","reason":"ALARM NOSPACE"}\n']);
    assert.deepEqual(await get("/health?exclude=NOSPACE"), [
      200,
      '{"health":"true","reason":""}\n',
    ]);
    assert.equal((await get("/readyz"))[0], 200);
    await alarm("ACTIVATE", "CORRUPT");
    assert.equal((await get("/health"))[0], 503);
    const [status, text] = await get("/readyz");
    assert.equal(status, 503);
    assert.match(text, /^\[-\]data_corruption failed: alarm CORRUPT$/m);
    await alarm("DEACTIVATE", "CORRUPT");
    await alarm("DEACTIVATE", "NOSPACE");
    assert.equal((await get("/health"))[0], 200);
    await alarm("ACTIVATE", "NOSPACE", 77n);
    await alarm("DEACTIVATE", "NOSPACE", 77n);
    assert.equal((await get("/health"))[0], 200);
  });

  test("[GW-10] /health uses the format of etcd 3.4 when the server reports that version", async () => {
    const old = await startServer({
      listen: "127.0.0.1:0",
      etcdApi: true,
      reportVersion: "3.4.23",
    });
    const response = await fetch(`${old.clientUrls[0]}/health`);
    assert.equal(await response.text(), '{"health":"true"}\n');
    await old.close();
  });
});
