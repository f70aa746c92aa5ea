/** Tests how the etcd backend chooses a member, using fake etcd members over real gRPC. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createConnection, createServer } from "node:net";
import { pipeline } from "node:stream";
import { test, type TestContext } from "node:test";
import { Server, ServerCredentials, status, type sendUnaryData } from "@grpc/grpc-js";
import { utf8 } from "../../../src/base/bytes.ts";
import type { GrpcClient } from "../../../src/base/ports/grpc.ts";
import { grpcClient } from "../../../src/host/grpc-client.ts";
import { connect } from "../../../src/sdk/index.ts";
import { etcd } from "../../../src/sdk/etcd.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { resolveNamesTo } from "../../support/host-name.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { connectToFirst } from "./first-member.ts";

const NO_LEADER = { code: status.UNAVAILABLE, details: "etcdserver: no leader" };
const NO_KEY = { code: status.INVALID_ARGUMENT, details: "etcdserver: key is not provided" };
const LEARNER = {
  code: status.FAILED_PRECONDITION,
  details: "etcdserver: rpc not supported for learner",
};
const COUNTED = Buffer.from(
  METHODS.txn.response.encode({ succeeded: true, responses: [{ range: { count: 7 } }] }),
);
/** The start of the HTTP/2 frame with which a client finishes its handshake. */
const SETTINGS_ACK = "\0\0\0\x04\x01";

interface Member {
  readonly endpoint: string;
  readonly server: Server;
}

const urlsOf = (...members: Member[]): string[] =>
  members.map(({ endpoint }) => `etcd://${endpoint}`);

const portOf = ({ endpoint }: Member): number => Number(endpoint.split(":")[1]);

type Handler = (done: sendUnaryData<Buffer>) => void;

/**
 * Starts a fake member. `onRange` handles transactions, which carry every range of the backend.
 * `onProbe` handles the plain range with which a client checks a member.
 */
async function startMember(
  onRange: Handler,
  onProbe: Handler = (done) => done(NO_KEY),
  at = { host: "127.0.0.1", port: 0 },
): Promise<Member> {
  const same = (bytes: Buffer): Buffer => bytes;
  const server = new Server();
  const range = {
    path: METHODS.txn.path,
    requestStream: false,
    responseStream: false,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
  server.addService(
    { range, probe: { ...range, path: METHODS.range.path } },
    {
      range: (_call: unknown, done: sendUnaryData<Buffer>) => onRange(done),
      probe: (_call: unknown, done: sendUnaryData<Buffer>) => onProbe(done),
    },
  );
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(`${at.host}:${at.port}`, ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  return { server, endpoint: `${at.host}:${port}` };
}

test("[ETCD-9] the client switches to another member if its member is reachable but has no leader", async (t) => {
  /** The number of requests to each member, before and after the partition. */
  const before = [0, 0];
  const after = [0, 0];
  let partitioned = -1;
  const members = await Promise.all(
    before.map((_none, at) =>
      startMember((done) => {
        const requests = partitioned < 0 ? before : after;
        requests[at] = (requests[at] ?? 0) + 1;
        if (at !== partitioned) return done(null, COUNTED);
        done(NO_LEADER);
      }),
    ),
  );
  const q = await connect(etcd({ endpoints: members.map(({ endpoint }) => endpoint) }));
  t.after(async () => {
    await q.close();
    for (const { server } of members) server.forceShutdown();
  });
  const count = async (): Promise<number> =>
    (await q.commitment.keyspace.call({ kind: "range", key: utf8("a") }, { timeoutMs: 60_000 }))
      .count;
  await count();
  partitioned = before.findIndex((requests) => requests > 0);
  assert.equal(await count(), 7);
  const refused = after[partitioned];
  await count();
  assert.deepEqual([after[partitioned], after[1 - partitioned]], [refused, 2]);
});

test("[ETCD-9] an election does not move the client to a frozen member", async (t) => {
  let refusals = 0;
  const { server, endpoint } = await startMember((done) =>
    refusals-- > 0 ? done(NO_LEADER) : done(null, COUNTED),
  );
  t.after(() => server.forceShutdown());
  const frozen = await TcpProxy.start(`etcd://${endpoint}`);
  t.after(() => frozen.close());
  frozen.set("hung");
  await using q = await connect(`etcd://${endpoint},${new URL(frozen.url).host}`);
  // This member finishes its handshake, and then never replies.
  let isConnected = false;
  frozen.onSent = (text) => {
    isConnected ||= text.includes(SETTINGS_ACK);
    return isConnected ? "swallow" : undefined;
  };
  frozen.set("up");
  await until(
    () => isConnected,
    () => "the second member has no connection",
  );
  refusals = 3;
  assert.equal((await q.commitment.keyspace.call({ kind: "range", key: utf8("a") })).count, 7);
});

test("[ETCD-9] an election does not move the client to a learner", async (t) => {
  let [learnerCalls, probes] = [0, 0];
  const voter = await startMember((done) => (probes < 2 ? done(NO_LEADER) : done(null, COUNTED)));
  const learner = await startMember(
    (done) => {
      learnerCalls++;
      done(LEARNER);
    },
    (done) => {
      probes++;
      done(LEARNER);
    },
  );
  t.after(() => [voter, learner].forEach(({ server }) => server.forceShutdown()));
  await using q = await connectToFirst(t, urlsOf(voter, learner));
  const read = { kind: "range", key: utf8("a") } as const;
  assert.equal((await q.commitment.keyspace.call(read, { timeoutMs: 60_000 })).count, 7);
  assert.equal(learnerCalls, 0);
});

test("[ETCD-9] a write that a learner refuses goes to a voting member", async (t) => {
  const learner = await startMember((done) => done(LEARNER));
  const voter = await startMember((done) => done(null, COUNTED));
  t.after(() => [voter, learner].forEach(({ server }) => server.forceShutdown()));
  await using q = await connectToFirst(t, urlsOf(learner, voter));
  const put = { kind: "put", key: utf8("a"), value: utf8("b") } as const;
  await assert.doesNotReject(q.commitment.keyspace.call(put, { timeoutMs: 60_000 }));
});

for (const [count, order] of [
  [2, "a fixed"],
  [3, "a fixed"],
  [2, "a rotating"],
] as const)
  test(`[ETCD-15] a client finds each of ${count} addresses that DNS lists in ${order} order`, async (t) => {
    const hosts = ["127.0.0.2", "127.0.0.3", "127.0.0.4"].slice(0, count);
    let [serving, port, listed] = ["", 0, hosts];
    const members: Member[] = [];
    for (const host of hosts) {
      const reply: Handler = (done) => (host === serving ? done(null, COUNTED) : done(NO_LEADER));
      const member = await startMember(reply, reply, { host, port });
      t.after(() => member.server.forceShutdown());
      members.push(member);
      port = portOf(member);
    }
    resolveNamesTo(t, () => (order === "a fixed" ? hosts : (listed = listed.toReversed())));
    const client = await grpcClient([`members.test:${port}`], undefined);
    t.after(() => client.close());
    for (serving of hosts) await untilServed(client);
    // The client still follows the name when the address that it has chosen goes away.
    members.at(-1)?.server.forceShutdown();
    serving = "127.0.0.2";
    await untilServed(client);
  });

async function startPair(t: TestContext): Promise<{ healthy: Member; partitioned: Member }> {
  const refuse: Handler = (done) => done(NO_LEADER);
  const healthy = await startMember((done) => done(null, COUNTED));
  const partitioned = await startMember(refuse, refuse);
  t.after(() => [healthy, partitioned].forEach(({ server }) => server.forceShutdown()));
  return { healthy, partitioned };
}

test("[ETCD-15] a client leaves a nearby member without a leader for a distant one", async (t) => {
  const { healthy, partitioned } = await startPair(t);
  // grpc-js tries the next address after 250 ms.
  const distant = createServer((socket) => {
    const forward = (): void =>
      void pipeline(socket, createConnection(portOf(healthy), "127.0.0.1"), socket, () => {});
    socket.on("error", () => {});
    setTimeout(forward, 600);
  });
  t.after(() => distant.close());
  await once(distant.listen(portOf(partitioned), "127.0.0.2"), "listening");
  resolveNamesTo(t, () => ["127.0.0.1", "127.0.0.2"]);
  const client = await grpcClient([`members.test:${portOf(partitioned)}`], undefined);
  t.after(() => client.close());
  await untilServed(client);
});

for (const count of [1, 2])
  for (const first of ["healthy", "partitioned"] as const)
    test(`[ETCD-15] a client finds a leader through ${count} round-robin balancers that start at a ${first} member`, async (t) => {
      const pair = await startPair(t);
      const second = first === "healthy" ? pair.partitioned : pair.healthy;
      const endpoints: string[] = [];
      while (endpoints.length < count) {
        const balancer = await TcpProxy.start(`etcd://${pair[first].endpoint}`);
        t.after(() => balancer.close());
        balancer.onSent = () => {
          balancer.port = portOf(balancer.attempts % 2 === 0 ? pair[first] : second);
        };
        endpoints.push(new URL(balancer.url).host);
      }
      const client = await grpcClient(endpoints, undefined);
      t.after(() => client.close());
      await untilServed(client);
    });

test("[ETCD-16] a client stays with a member that is only slow", async (t) => {
  const slow = await startMember((done) => void setTimeout(done, 4_000, null, COUNTED));
  t.after(() => slow.server.forceShutdown());
  const proxy = await TcpProxy.start(`etcd://${slow.endpoint}`);
  t.after(() => proxy.close());
  const client = await grpcClient([new URL(proxy.url).host], undefined);
  t.after(() => client.close());
  await assert.rejects(client.unary(METHODS.range.path, Buffer.of()), { code: NO_KEY.code });
  await client.unary(METHODS.txn.path, Buffer.of());
  assert.equal(proxy.attempts, 1);
});

async function untilServed(client: GrpcClient): Promise<void> {
  await until(
    () => client.unary(METHODS.txn.path, Buffer.of()).catch(() => false),
    () => "the client stays on a member without a leader",
    30_000,
  );
}

test(
  "[KS-16] a client whose only endpoint has no leader connects at most once a second",
  { timeout: 60_000 },
  async (t) => {
    const refuse: Handler = (done) => done(NO_LEADER);
    const { server, endpoint } = await startMember(refuse, refuse);
    t.after(() => server.forceShutdown());
    const proxy = await TcpProxy.start(`etcd://${endpoint}`);
    t.after(() => proxy.close());
    const startMs = performance.now();
    await using q = await connect(proxy.url);
    while (proxy.attempts < 4 && !t.signal.aborted)
      await assert.rejects(q.kv.get("key", { timeoutMs: 50 }));
    assert.ok(performance.now() - startMs >= 2_000);
  },
);

test("[ETCD-10] the client ignores http_proxy when etcd is on the local machine", async (t) => {
  const { server, endpoint } = await startMember((done) => done(null, Buffer.of()));
  const { http_proxy: before } = process.env;
  t.after(() => {
    server.forceShutdown();
    if (before === undefined) delete process.env["http_proxy"];
    else process.env["http_proxy"] = before;
  });
  process.env["http_proxy"] = "http://127.0.0.1:9";
  const q = await connect(`etcd://${endpoint}`);
  await q.close();
});
