/** Tests how the etcd backend chooses a member, using fake etcd members over real gRPC. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Server, ServerCredentials, status, type sendUnaryData } from "@grpc/grpc-js";
import { utf8 } from "../../../src/base/bytes.ts";
import { grpcClient } from "../../../src/host/grpc-client.ts";
import { connect } from "../../../src/sdk/index.ts";
import { etcd } from "../../../src/sdk/etcd.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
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

type Handler = (done: sendUnaryData<Buffer>) => void;

/**
 * Starts a fake member. `onRange` handles transactions, which carry every range of the backend.
 * `onProbe` handles the plain range with which a client checks a member.
 */
async function startMember(
  onRange: Handler,
  onProbe: Handler = (done) => done(NO_KEY),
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
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  return { server, endpoint: `127.0.0.1:${port}` };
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

test("[ETCD-15] a client tries the other addresses of its only endpoint", async (t) => {
  let partitioned: number | undefined;
  const members = await Promise.all(
    [0, 1, 2].map((at) => {
      const reply: Handler = (done) =>
        (partitioned ??= at) === at ? done(NO_LEADER) : done(null, COUNTED);
      return startMember(reply, reply);
    }),
  );
  t.after(() => members.forEach(({ server }) => server.forceShutdown()));
  // This target stands for a host name with three addresses.
  const client = await grpcClient(
    [`ipv4:${members.map((each) => each.endpoint).join()}`],
    undefined,
  );
  t.after(() => client.close());
  await until(
    () => client.unary(METHODS.txn.path, Buffer.of()).catch(() => false),
    () => "the client has stayed on its first address",
    60_000,
  );
});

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
