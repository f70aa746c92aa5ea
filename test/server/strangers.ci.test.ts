/** Tests what a client gets from a server with users before it has logged in. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import { SYSTEM } from "../../src/contract/auth.ts";
import type { Reply } from "../../src/contract/requests.ts";
import { hostPasswords } from "../../src/host/passwords.ts";
import { connect } from "../../src/sdk/index.ts";
import { JsonValues } from "../../src/server/etcd/json-values.ts";
import { frame } from "../../src/server/grpc/framing.ts";
import { HEALTH } from "../../src/server/grpc/health-messages.ts";
import { FRAME } from "../../src/server/http/http2-frames.ts";
import { type RunningServer, startServer } from "../../src/server/index.ts";
import { Task } from "../../src/store/service/fair-scheduler.ts";
import { Forwarder } from "../../src/store/service/peers/forwarder.ts";
import { METHODS } from "../../src/wire/etcd/messages.ts";
import type { ClientMessage } from "../../src/wire/native/messages.ts";
import { until } from "../support/until.ts";
import { RawClient } from "./etcd/grpc-client.ts";
import * as by from "./http2/frames.ts";
import { nativeFrames, nativeStart, oneAddress, RawConnection } from "./raw-connection.ts";

const key = utf8("k");
const LARGE = "v".repeat(1 << 20) as Bytes;
const HELLO: ClientMessage = { kind: "hello", program: "test", version: "2" };
const READ: ClientMessage = { kind: "request", id: 1, request: { kind: "range", key } };
const login = (password: string, user = "root"): ClientMessage => ({
  kind: "authenticate",
  user,
  password,
});

describe("before the login", { skip: oneAddress, timeout: 240_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-strangers-"));
  const opened: RawConnection[] = [];
  let leader: RunningServer;
  let follower: RunningServer;
  let token: string;
  const dial = (bytes: Uint8Array | string, from?: string, to = leader): RawConnection => {
    const connection = new RawConnection(to.url, bytes, from).read();
    opened.push(connection);
    return connection;
  };
  const post = (path: string, body: string, headers = {}): Promise<Response> =>
    fetch(`${leader.clientUrls[0]}${path}`, {
      method: "POST",
      body,
      headers: { "content-type": "application/json", ...headers },
    });
  const codeOf = async (connection: RawConnection): Promise<string> => {
    await until(
      () => connection.messages("reply").length + connection.messages("goAway").length > 0,
      () => "no reply",
    );
    const reply = connection.messages("reply")[0]?.reply;
    if (reply === undefined) return connection.messages("goAway")[0]?.failure.code ?? "";
    return reply.ok ? "ok" : reply.failure.code;
  };

  before(async () => {
    // With the long timeout, a slow flush does not make the leader step down.
    const settings = { etcdApi: true, electionMs: 30_000 };
    const common = { listen: "127.0.0.1:0", peerListen: "127.0.0.1:0", ...settings };
    leader = await startServer({ ...common, dataDir: join(directory, "1") });
    const joining = { memberName: "m2", join: leader.url, learner: true };
    follower = await startServer({ ...common, ...joining, dataDir: join(directory, "2") });
    const password = await hostPasswords.hash("p");
    for (const order of [
      { kind: "addUser", name: "root", password },
      { kind: "grantRole", name: "root", role: "root" },
      { kind: "enable" },
    ] as const) {
      const reply = await new Promise<Reply>((done) =>
        leader.driver.submit({ kind: "auth", order }, undefined, done, SYSTEM),
      );
      assert.ok(reply.ok);
    }
    await until(
      () => follower.driver.users.state.enabled,
      () => "the follower lags",
    );
    const response = await post("/v1/login", '{"user":"root","password":"p"}');
    ({ token } = (await response.json()) as { readonly token: string });
  });
  afterEach(() => opened.splice(0).forEach(({ socket }) => socket.destroy()));
  after(async () => {
    await follower.close();
    await leader.close();
    rmSync(directory, { recursive: true });
  });

  test("[PRE-1] a long native frame is refused from its head, and the connection goes on", async () => {
    const put = { kind: "put", key, value: LARGE } as const;
    const bytes = nativeStart(
      { kind: "request", id: 7, request: put },
      { kind: "watchOpen", id: 8, request: { key: LARGE } },
      login("p"),
      { kind: "request", id: 9, request: put },
    );
    const connection = dial(bytes.subarray(0, 100));
    assert.equal(await codeOf(connection), "UNAUTHENTICATED");
    connection.socket.write(bytes.subarray(100));
    await until(
      () => connection.messages("reply").length === 2,
      () => "no second reply",
    );
    const replies = connection
      .messages("reply")
      .map(({ id, of, reply }) => [id, of, reply.ok || reply.failure.code]);
    assert.deepEqual(replies, [
      [7, "put", "UNAUTHENTICATED"],
      [9, "put", true],
    ]);
    assert.equal(connection.messages("watchEnded")[0]?.failure.code, "UNAUTHENTICATED");
    await using q = await connect(leader.url);
    await assert.rejects(q.kv.put("k", LARGE), { code: "UNAUTHENTICATED", outcome: "definite" });
  });

  test("[PRE-1] a long message of the etcd API is refused before it has arrived", async () => {
    const message = frame(METHODS.put.request, { key, value: LARGE });
    const raw = new RawClient(new URL(leader.url).host);
    const stream = raw.open(METHODS.put.path, { token: "wrong" }).on("error", () => {});
    stream.write(message.subarray(0, 5));
    let status: unknown;
    stream.on("response", (headers) => (status = headers["grpc-message"]));
    const head = "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n";
    const json = dial(`${head}{"value":"${"A".repeat(20_000)}`);
    try {
      await until(
        () => status !== undefined && json.received.includes("user name is empty"),
        () => `${String(status)}, ${String(json.received)}`,
      );
      assert.match(String(status), /invalid auth token/);
      const accepted = await raw.request(METHODS.put.path, { token }, message);
      assert.match(JSON.stringify(accepted), /"grpc-status":"0"/);
    } finally {
      raw.close();
    }
  });

  test("[PRE-1] a login has a short body", async () => {
    const body = JSON.stringify({ user: "root", password: "p" }).padEnd(20_000);
    assert.equal((await post("/v1/login", body)).status, 413);
  });

  test("[BUF-4] a request of many empty items is refused while it is decoded", async () => {
    const body = `{"compare":[${"{},".repeat(100_000)}{}]}`;
    assert.match(
      await (await post("/v3/kv/txn", body, { authorization: token })).text(),
      /65536 objects/,
    );
    const raw = new RawClient(new URL(leader.url).host);
    const compare = Array.from({ length: 100_000 }, () => ({}));
    const reply = await raw.request(
      METHODS.txn.path,
      { token },
      frame(METHODS.txn.request, { compare }),
    );
    raw.close();
    assert.match(JSON.stringify(reply), /too many nested messages/);
    const success = compare.map(() => ({ kind: "deleteRange", key }) as const);
    const request = { kind: "txn", compare: [], success, failure: [] } as const;
    assert.equal(
      await codeOf(dial(nativeStart(login("p"), { kind: "request", id: 1, request }))),
      "PROTOCOL",
    );
  });

  test("[PRE-2] an HTTP/2 connection has 100 streams until it shows a token", async () => {
    for (const [fields, refused] of [
      [[], 50],
      [[["token", token]], 0],
    ] as const) {
      const call = [...by.grpcCall(HEALTH.watch.path), ...fields];
      const streams = Array.from({ length: 150 }, (_, at) => by.headers(2 * at + 1, call));
      const connection = dial(Buffer.concat([by.PREFACE, by.settings(), ...streams]));
      const count = (type: number): number =>
        by.framesOf(connection.received).filter((each) => each.type === type).length;
      for (const pings of [1, 2]) {
        connection.socket.write(by.ping());
        await until(
          () => count(FRAME.ping) === pings,
          () => "no answer to a ping",
        );
      }
      assert.equal(count(FRAME.rstStream), refused);
    }
  });

  test("[PRE-2] pipelined requests for public pages are served a few at a time", async () => {
    for (const path of ["/", "/metrics"]) {
      const flood = dial(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`.repeat(1_000), "127.0.0.2");
      const answered = (): number =>
        flood.received.toString("latin1").split("HTTP/1.1 200").length - 1;
      await new Promise((resolve) => flood.socket.once("data", resolve));
      const other = dial("GET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
      await other.closed;
      assert.match(String(other.received), /200 OK/);
      assert.ok(answered() < 300, `${answered()} requests for ${path} went first`);
      flood.socket.destroy();
    }
  });

  test("[PRE-4] strangers that hold too much lose their connections, and other addresses keep theirs", async () => {
    const patient = dial(nativeStart());
    const stalled = Array.from({ length: 600 }, () =>
      dial(nativeStart(login("p".repeat(16_000))).subarray(0, -1), "127.0.0.2"),
    );
    await until(
      () => stalled.filter(({ socket }) => socket.destroyed).length > 50,
      () => "the connections stay open",
    );
    patient.socket.write(nativeStart(login("p"), READ).subarray(8));
    assert.equal(await codeOf(patient), "ok");
  });

  test("[PRE-5] a client learns the members and the leader only after its login", async () => {
    const stranger = dial(nativeStart(HELLO, READ), undefined, follower);
    assert.equal(await codeOf(stranger), "UNAUTHENTICATED");
    assert.doesNotMatch(stranger.received.toString("latin1"), /127\.0\.0\.1/);
    const user = dial(nativeStart(HELLO, login("p"), READ), undefined, follower);
    assert.equal(await codeOf(user), "NOT_LEADER");
    assert.deepEqual(user.messages("members")[0]?.leaderUrls, leader.clientUrls);
  });

  test("[PRE-6] a native connection logs in once", async () => {
    assert.equal(await codeOf(dial(nativeStart(login("a"), login("p"), READ))), "PROTOCOL");
  });

  test("[PRE-6] a flood of wrong passwords does not keep others from logging in", async () => {
    const flood = (
      length: number,
      from: string,
      guess: (at: number) => string,
    ): readonly RawConnection[] =>
      Array.from({ length }, (_, at) => dial(nativeStart(login(guess(at)), READ), from));
    const repeats = flood(270, "127.0.0.1", () => "outdated");
    await Promise.all(repeats.map(codeOf));
    assert.equal(await codeOf(dial(nativeStart(login("p"), READ))), "ok");
    const guesses = flood(60, "127.0.0.3", String);
    await codeOf(guesses[1] ?? assert.fail());
    assert.equal(await codeOf(dial(nativeStart(login("p"), READ))), "ok");
    const checked = guesses.filter((each) => each.messages("reply").length > 0).length;
    assert.ok(checked < 50, `${checked} guesses went first`);
  });

  test("[TRN-1] a body that piled up behind an unread response is parsed over many turns", async (t) => {
    const { mock } = t.mock.method(JsonValues.prototype, "push");
    const session = connectHttp2(leader.clientUrls[0] ?? "", {
      settings: { initialWindowSize: 0 },
    });
    t.after(() => session.destroy());
    const stream = session.request({ ":method": "POST", ":path": "/v3/watch", token }).resume();
    const body = `${'{"create_request":{}}'.repeat(1_000)}${"{}".repeat(100_000)}]`;
    await new Promise((resolve) => stream.write(body, resolve));
    session.settings({ initialWindowSize: 1 << 20 });
    let most = 0;
    while (!stream.readableEnded && !stream.closed) {
      mock.resetCalls();
      await new Promise(setImmediate);
      most = Math.max(most, mock.callCount());
    }
    assert.ok(most > 0 && most < 50, `one turn parsed ${most} chunks`);
  });

  test("[FWD-6] [PRE-8] strangers make few requests wait for a slow leader", async (t) => {
    const { mock } = t.mock.method(Forwarder.prototype, "submit", () => {});
    const flood = Array.from({ length: 100 }, () =>
      dial(nativeStart(READ, READ, READ), undefined, follower),
    );
    await until(
      () => mock.callCount() + flood.flatMap((each) => each.messages("reply")).length === 300,
      () => `${mock.callCount()} requests wait`,
    );
    const questions = mock.callCount();
    const probes = Array.from({ length: 300 }, () => follower.isReady());
    await new Promise(setImmediate);
    const calls = mock.calls;
    mock.restore();
    for (const call of calls)
      (call.this as Forwarder).submit(...(call.arguments as Parameters<Forwarder["submit"]>));
    await Promise.all(probes);
    assert.deepEqual([questions, calls.length - questions], [256, 256]);
  });

  test("[BUF-3] a follower does not keep every reply of the leader for a client that does not read", async (t) => {
    const put = { kind: "request", id: 1, request: { kind: "put", key, value: LARGE } } as const;
    assert.equal(await codeOf(dial(nativeStart(login("p"), put))), "ok");
    const reads = Array<ClientMessage>(120).fill({ ...READ, forward: true });
    // An unread reply stops the follower from reading. So the replies wait until it has read all.
    const original = Reflect.get(Forwarder.prototype, "submit");
    const held: (() => Promise<void>)[] = [];
    const { mock } = t.mock.method(
      Forwarder.prototype,
      "submit",
      function (this: Forwarder, ...[message, done]: Parameters<Forwarder["submit"]>) {
        const forward = (): Promise<void> =>
          new Promise((resolve) => original.call(this, message, (reply) => resolve(done(reply))));
        if (message.request.kind === "range") held.push(forward);
        else void forward();
      },
    );
    const stalled = new RawConnection(follower.url, nativeStart(login("p"), ...reads));
    opened.push(stalled);
    await until(
      () => held.length >= reads.length,
      () => `${held.length} requests were read`,
    );
    mock.restore();
    // One at a time, so that none of them times out on a busy machine.
    for (const forward of held) await forward();
    // A client that does not read notices the end only when it writes.
    await until(
      () => (stalled.socket.write(nativeFrames({ kind: "ping" })), stalled.socket.destroyed),
      () => "the connection stays open",
    );
  });

  test("[PRE-8] a URL with a bad escape is refused before it is routed", async () => {
    for (const path of ["/?%ff", "/health?%ff", "/v1/%ff"])
      assert.equal((await fetch(`${leader.clientUrls[0]}${path}`)).status, 400);
  });

  test("[PRE-6] the server shows that it is alive while a login waits for its turn", async (t) => {
    t.mock.getter(Task.prototype, "waits", () => true);
    const connection = dial(nativeStart(login("p")));
    await until(
      () => connection.socket.destroyed || connection.messages("alive").length > 1,
      () => "no sign of life",
    );
    assert.ok(connection.messages("alive").length > 1);
  });
});
