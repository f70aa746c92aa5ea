/** Tests the send queue in virtual time. Each test plays the engine, and answers when it chooses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outgoing, Send } from "../../../src/backends/send-queue/call.ts";
import { SendQueue } from "../../../src/backends/send-queue/send-queue.ts";
import { must } from "../../../src/base/assert.ts";
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import { type ErrorCode, failure } from "../../../src/base/errors.ts";
import type { RunOptions } from "../../../src/contract/keyspace.ts";
import type { RunRequest } from "../../../src/contract/requests.ts";
import { batchProcedure } from "../../../src/mechanisms/kit/records/batch.ts";
import * as is from "../../../src/mechanisms/kit/records/schema.ts";
import { connect } from "../../../src/sdk/index.ts";
import { VirtualServers } from "../../server/virtual-servers.ts";

const MIB = "x".repeat(1 << 20);
const echo = (name: string) => batchProcedure(`test/${name}/steps@1`, is.json, (_tx, step) => step);
const ADD = echo("add");
const OTHER = echo("other");

function setUp({ merges = true, callsMax = 1_024 } = {}) {
  const { clock, machine } = new VirtualServers(0);
  const queue = new SendQueue({ clock: machine.clock, label: "test", callsMax, merges });
  const inFlight: Outgoing[] = [];
  const send: Send = (outgoing) => {
    outgoing.sent = true;
    inFlight.push(outgoing);
    return () => void inFlight.splice(inFlight.indexOf(outgoing), 1);
  };
  const stepsOf = ({ request }: Outgoing): unknown[] => JSON.parse((request as RunRequest).args);
  return {
    clock,
    queue,
    send,
    inFlight,
    /** Resolves with the step's result, or with the code and outcome of its error. */
    call: (step: unknown, options: RunOptions = {}, procedure = ADD) =>
      queue.run(procedure, [step as never], options, send).then(
        ({ result }) => result,
        (error) => `${error.code} ${error.outcome}`,
      ),
    /** Lists the steps of each request in flight. */
    sent: async () => {
      await clock.advance(0);
      return inFlight.map((each) => stepsOf(each).map((step) => (step === MIB ? "large" : step)));
    },
    /** Answers the first `count` steps of the oldest request. */
    answer: (count = Infinity) => {
      const outgoing = inFlight.shift() as Outgoing;
      const result = utf8(JSON.stringify(stepsOf(outgoing).slice(0, count)));
      outgoing.done({ ok: true, response: { revision: 1, result } });
    },
    refuse: (code: ErrorCode, outcome: "definite" | "indefinite" = "definite") => {
      const reason = failure(code, { object: "test", what: "is refused", remedy: "", outcome });
      inFlight.shift()?.done({ ok: false, failure: reason });
    },
  };
}

test("[SEND-MERGE] the steps of one tick share a request, and later steps wait for its reply", async () => {
  const { call, sent, answer } = setUp();
  const calls = [call(1), call(2), call(3, { prefix: "other/" as Bytes })];
  assert.deepEqual(await sent(), [[1, 2], [3]]);
  calls.push(call(4), call(5));
  assert.deepEqual(await sent(), [[1, 2], [3]]);
  answer();
  assert.deepEqual(await sent(), [[3], [4, 5]]);
  answer();
  answer();
  assert.deepEqual(await Promise.all(calls), [[1], [2], [3], [4], [5]]);
});

test("[SEND-MERGE] steps that a reply leaves out are sent again, before later steps", async () => {
  const { call, sent, answer } = setUp();
  const calls = [call(1), call(2), call(3)];
  await sent();
  calls.push(call(4));
  answer(1);
  assert.deepEqual(await sent(), [[2, 3, 4]]);
  answer();
  assert.deepEqual(await Promise.all(calls), [[1], [2], [3], [4]]);
});

for (const code of ["TOO_LARGE", "PERMISSION_DENIED"] as const)
  test(`[SEND-MERGE] only the step that causes ${code} gets that error`, async () => {
    const { call, sent, answer, refuse } = setUp();
    const calls = [1, 2, "bad", 4, 5].map((step) => call(step));
    const applied: unknown[] = [];
    for (let [steps] = await sent(); steps !== undefined; [steps] = await sent()) {
      if (steps.includes("bad")) refuse(code);
      else {
        applied.push(...steps);
        answer();
      }
    }
    assert.deepEqual(applied, [1, 2, 4, 5]);
    assert.deepEqual(await Promise.all(calls), [[1], [2], `${code} definite`, [4], [5]]);
  });

test("[SEND-MERGE] a request with an unknown outcome is not repeated", async () => {
  const { call, sent, refuse } = setUp();
  const calls = [call(1), call(2)];
  await sent();
  refuse("TOO_LARGE", "indefinite");
  assert.deepEqual(await Promise.all(calls), ["TOO_LARGE indefinite", "TOO_LARGE indefinite"]);
  assert.deepEqual(await sent(), []);
});

test("[SEND-MERGE] a reply of the store ends after the first large value", async (t) => {
  const q = await connect("memory:");
  t.after(() => q.close());
  const results = q.once("large", { keepMs: 60_000, onUnknown: "rerun" });
  const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`);
  await Promise.all(keys.map((key) => results.run(key, () => MIB)));
  const { keyspace } = q.commitment;
  const run = t.mock.method(keyspace, "run");
  const replays = await Promise.all(keys.map((key) => results.run(key, () => "again")));
  assert.ok(replays.every((each) => each.ok && each.value === MIB));
  const { arguments: first } = must(run.mock.calls[0], "a call");
  const [procedure, [step]] = first as unknown as [typeof ADD, [never]];
  const { result } = await keyspace.run(procedure, [step, step, step]);
  assert.equal(result.length, 1);
});

test("[SEND-WINDOW] a large call fills the window, and only a renewal passes it", async () => {
  const { call, sent, answer } = setUp({ merges: false });
  void call(MIB);
  void call(MIB);
  void call("outcome", { priority: "finish" });
  void call("renewal", { priority: "renew" });
  assert.deepEqual(await sent(), [["large"], ["renewal"]]);
  answer();
  assert.deepEqual(await sent(), [["renewal"], ["outcome"], ["large"]]);
});

test("[SEND-WINDOW] a flood of one kind does not hold up another kind", async () => {
  const { call, sent, answer } = setUp({ merges: false, callsMax: 2 });
  for (const step of [1, 2, 3, 4]) void call(step);
  void call("other", {}, OTHER);
  assert.deepEqual(await sent(), [[1], [2], ["other"]]);
  answer();
  assert.deepEqual(await sent(), [[2], ["other"], [3]]);
});

test("[SEND-WINDOW] small calls of another kind go together between two large ones", async () => {
  const { call, sent, answer } = setUp({ merges: false });
  for (const step of [MIB, MIB, MIB]) void call(step);
  for (const step of [1, 2, 3]) void call(step, {}, OTHER);
  await sent();
  answer();
  await sent();
  answer();
  assert.deepEqual(await sent(), [[1], [2], [3], ["large"]]);
});

test("[SEND-WINDOW] large replies limit the reads in flight, and small ones do not", async () => {
  const { queue, send, inFlight, clock } = setUp();
  const key = "k" as Bytes;
  const answerAll = async (value: string): Promise<void> => {
    const kvs = [{ key, value }];
    for (const read of inFlight.splice(0)) read.done({ ok: true, response: { kvs } as never });
    await clock.advance(0);
  };
  for (let at = 0; at < 200; at++) void queue.call({ kind: "range", key }, {}, send);
  assert.equal(inFlight.length, 16);
  await answerAll(MIB);
  assert.equal(inFlight.length, 1);
  for (let round = 0; round < 3; round++) await answerAll("small");
  assert.ok(inFlight.length > 100);
});

test("[SEND-WINDOW] large replies also limit the transactions that only read", async () => {
  const { queue, send, inFlight, clock } = setUp();
  const key = "k" as Bytes;
  const read = {
    kind: "txn",
    compare: [],
    success: [{ kind: "range", key }],
    failure: [],
  } as const;
  for (let at = 0; at < 200; at++) void queue.call(read, {}, send);
  assert.equal(inFlight.length, 16);
  const response = { responses: [{ kvs: [{ key, value: MIB }] }] } as never;
  for (const each of inFlight.splice(0)) each.done({ ok: true, response });
  await clock.advance(0);
  assert.equal(inFlight.length, 1);
});

test("[SEND-WINDOW] on a connection that requests share, no call waits", async () => {
  const { call, sent } = setUp({ callsMax: Infinity });
  for (const step of [MIB, MIB, 1]) void call(step);
  assert.deepEqual(await sent(), [["large"], ["large"], [1]]);
});

test("[SEND-PRIORITY] thousands of renewals share requests", async () => {
  const { call, sent, answer, inFlight, clock } = setUp();
  const renewals: Promise<unknown>[] = [];
  // Each hold has its own timer, so the renewals come in separate ticks.
  for (let at = 0; at < 2_000; at++) {
    renewals.push(call(at, { priority: "renew" }));
    await clock.advance(0);
  }
  let requests = 0;
  while ((await sent()).length > 0) {
    requests += inFlight.length;
    while (inFlight.length > 0) answer();
  }
  assert.ok(requests < 50, `${requests} requests`);
  assert.deepEqual((await Promise.all(renewals)).flat(), [...renewals.keys()]);
});

test("[SEND-PRIORITY] outcomes get three turns for each turn of new calls", async () => {
  const { call, inFlight, clock, answer } = setUp();
  for (let at = 0; at < 8; at++) {
    void call(MIB);
    void call(MIB, { priority: "finish" });
  }
  const order: unknown[] = [];
  for (let turn = 0; turn < 8; turn++) {
    await clock.advance(0);
    order.push(inFlight[0]?.priority);
    answer();
  }
  const round = ["finish", "finish", "finish", "new"];
  assert.deepEqual(order, [...round, ...round]);
});

test("[SEND-OUTCOME] a call that gives up is indefinite only if it was sent", async () => {
  const { call, sent, answer, clock } = setUp();
  const stop = new AbortController();
  const calls = [call(1, { timeoutMs: 100 }), call(2, { signal: stop.signal }), call(3)];
  await sent();
  calls.push(call(4, { timeoutMs: 100 }), call(5, { signal: stop.signal }), call(6));
  stop.abort();
  await clock.advance(100);
  answer();
  assert.deepEqual(await sent(), [[6]]);
  answer();
  assert.deepEqual(await Promise.all(calls), [
    "TIMEOUT indefinite",
    "ABORTED indefinite",
    [3],
    "TIMEOUT definite",
    "ABORTED definite",
    [6],
  ]);
});

test("[SEND-OUTCOME] a request that waits for a connection is made again without a call that gave up", async () => {
  const { call, sent, inFlight, clock } = setUp();
  const calls = [call(1), call(2, { timeoutMs: 100 }), call(3)];
  await sent();
  (inFlight[0] as Outgoing).sent = false;
  await clock.advance(100);
  assert.equal(await calls[1], "TIMEOUT definite");
  assert.deepEqual(await sent(), [[1, 3]]);
});

test("[SEND-OUTCOME] later calls that give up cannot cancel the request of a patient call again", async () => {
  const { call, sent, inFlight, clock } = setUp();
  void call("patient");
  void call("hasty", { timeoutMs: 100 });
  await sent();
  (inFlight[0] as Outgoing).sent = false;
  await clock.advance(50);
  void call("later", { timeoutMs: 100 });
  await clock.advance(50);
  assert.deepEqual(await sent(), [["patient"]]);
});

test("[SEND-OUTCOME] a request whose reply is lost frees its room soon after its calls have timed out", async () => {
  const { call, sent, clock } = setUp();
  void call(MIB, { timeoutMs: 100 });
  void call(1);
  assert.deepEqual(await sent(), [["large"]]);
  await clock.advance(1_100);
  assert.deepEqual(await sent(), [[1]]);
});

test("[SEND-WINDOW] large calls that time out together are not sent on their way out", async () => {
  const { call, clock } = setUp();
  const calls = [100, 101, 102].map((timeoutMs) => call(MIB, { timeoutMs }));
  const ends = await clock.runUntil(Promise.all(calls));
  assert.deepEqual(ends, ["TIMEOUT indefinite", "TIMEOUT definite", "TIMEOUT definite"]);
});

test("[SEND-OUTCOME] closing fails the calls that have not run, and sends none of them", async () => {
  const { queue, call, sent, answer } = setUp();
  const calls = [call(1), call(2)];
  await sent();
  calls.push(call(3));
  queue.close();
  answer(1);
  calls.push(call(4));
  assert.deepEqual(await Promise.all(calls), [[1], ...Array(3).fill("CLOSED definite")]);
  assert.deepEqual(await sent(), []);
});
