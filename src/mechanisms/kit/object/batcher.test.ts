/** Tests the order of a batcher's calls, and which of their errors are definite. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { fail, type QuorateError } from "../../../base/errors.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { Batcher, type Call } from "./batcher.ts";
import type { BatchDelivery } from "./batch-delivery.ts";

class ManualClock {
  readonly timers = new Map<() => void, number>();
  #nowMs = 0;

  monotonicMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, fire: () => void): () => void {
    this.timers.set(fire, this.#nowMs + delayMs);
    return () => this.timers.delete(fire);
  }

  soon(fire: () => void): void {
    setImmediate(fire);
  }

  async advance(ms: number): Promise<void> {
    await settle();
    this.#nowMs += ms;
    for (const [fire, at] of this.timers) if (at <= this.#nowMs && this.timers.delete(fire)) fire();
    await settle();
  }
}

const REPEAT_MS = 5_000;
const DETAILS = { object: "x", what: "has failed", remedy: "" };
const REFUSED = fail("INVALID", DETAILS);
const UNREACHABLE = fail("UNAVAILABLE", { ...DETAILS, outcome: "definite" });
const REPLY_LOST = fail("UNAVAILABLE", { ...DETAILS, outcome: "indefinite" });

type Reply = "applied" | "partly applied" | Error;

/** Sends two calls at a time, and waits for the test to reply. */
class Pairs extends Batcher<string, string> {
  readonly clock: ManualClock;
  /** The items of each attempt. A repeat ends with "!". */
  readonly attempts: string[] = [];
  /** An attempt during an outage is unsent, unless `isSent` says otherwise. */
  readonly connection: { error?: QuorateError | undefined; isSent?: boolean };
  #reply: (reply: Reply) => void = () => {};

  constructor(connection: Pairs["connection"] = {}) {
    const clock = new ManualClock();
    const keyspace = { status: () => ({ error: connection.error }) };
    const layer = { clock, keyspace, entropy: { u32: () => 0 }, keepProcessAlive: () => () => {} };
    super(layer as unknown as CommitmentLayer, "x");
    this.clock = clock;
    this.connection = connection;
  }

  /** Resolves with the item, or with the code and outcome of its error. */
  call(item: string, options: CallOptions = {}): Promise<string> {
    const { result } = this.enqueue(item, options);
    return result.catch(({ code, outcome }: QuorateError) => `${code} ${outcome}`);
  }

  async reply(...replies: Reply[]): Promise<void> {
    for (const reply of replies) {
      await settle();
      this.#reply(reply);
    }
    await settle();
  }

  protected override async sendNext(
    waiting: ReadonlySet<Call<string, string>>,
    delivery: BatchDelivery,
  ): Promise<void> {
    const calls = [...waiting].slice(0, 2);
    for (const call of calls) this.take(call);
    const reply = await delivery.send(REPEAT_MS, ({ signal }, isRepeat) => {
      this.attempts.push(calls.map(({ item }) => item).join("") + (isRepeat ? "!" : ""));
      return this.#awaitReply(signal);
    });
    for (const call of calls) {
      if (reply === "applied") call.resolve(call.item);
      else call.isPartlyApplied = true;
    }
  }

  #awaitReply(signal: AbortSignal | undefined): Promise<Reply> {
    const { error, isSent = error === undefined } = this.connection;
    const outcome = isSent ? "indefinite" : "definite";
    return new Promise((resolve, reject) => {
      signal?.addEventListener("abort", () => reject(fail("ABORTED", { ...DETAILS, outcome })));
      this.#reply = (reply) => (reply instanceof Error ? reject(reply) : resolve(reply));
    });
  }
}

test("calls go in order, one batch at a time, and an error fails only its batch", async () => {
  const pairs = new Pairs();
  const calls = ["a", "b", "c"].map((item) => pairs.call(item));
  await settle();
  assert.deepEqual(pairs.attempts, ["ab"]);
  await pairs.reply(REFUSED, "applied");
  assert.deepEqual(pairs.attempts, ["ab", "c"]);
  assert.deepEqual(await Promise.all(calls), ["INVALID definite", "INVALID definite", "c"]);
});

test("an idle batcher has no timer and no listener", async () => {
  const pairs = new Pairs();
  const { signal } = new AbortController();
  for (const timeoutMs of [20, 10]) void pairs.call("a", { signal, timeoutMs });
  await pairs.reply("applied");
  assert.deepEqual([pairs.isBusy, pairs.clock.timers.size], [false, 0]);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a call that gives up before its batch is definite, and is never sent", async () => {
  const pairs = new Pairs();
  void pairs.call("a");
  await settle();
  const late = pairs.call("b", { timeoutMs: 5 });
  await pairs.clock.advance(5);
  assert.equal(await late, "TIMEOUT definite");
  const stop = new AbortController();
  const aborted = pairs.call("c", { signal: stop.signal });
  stop.abort();
  assert.equal(await aborted, "ABORTED definite");
  assert.equal(await pairs.call("d", { signal: stop.signal }), "ABORTED definite");
  await pairs.reply("applied");
  assert.deepEqual(pairs.attempts, ["a"]);
});

test("a call that gives up in flight is indefinite, and the others keep their request", async () => {
  const pairs = new Pairs();
  const calls = [pairs.call("a", { timeoutMs: 5 }), pairs.call("b")];
  await pairs.clock.advance(5);
  await pairs.reply("applied");
  assert.deepEqual(await Promise.all(calls), ["TIMEOUT indefinite", "b"]);
  assert.deepEqual(pairs.attempts, ["ab"]);
});

for (const isSent of [false, true])
  test(`if all calls give up, their request (sent: ${isSent}) decides the outcome`, async () => {
    const pairs = new Pairs({ isSent });
    const calls = ["a", "b"].map((item) => pairs.call(item, { timeoutMs: 5 }));
    await pairs.clock.advance(5);
    const expected = isSent ? "TIMEOUT indefinite" : "TIMEOUT definite";
    assert.deepEqual(await Promise.all(calls), [expected, expected]);
    assert.equal(pairs.isBusy, false);
  });

for (const [isSent, error, next] of [
  [false, "TIMEOUT definite", "b"],
  [true, "TIMEOUT indefinite", "ab!"],
] as const)
  test(`during an outage, a call gives up with ${error}, and the next attempt is ${next}`, async () => {
    const pairs = new Pairs({ error: UNREACHABLE, isSent });
    const calls = [pairs.call("a", { timeoutMs: 5 }), pairs.call("b")];
    await pairs.clock.advance(5);
    await pairs.clock.advance(100);
    await pairs.reply("applied");
    assert.deepEqual(await Promise.all(calls), [error, "b"]);
    assert.deepEqual(pairs.attempts, ["ab", next]);
  });

test("a call that gives up between two attempts without an effect is definite", async () => {
  const pairs = new Pairs();
  const calls = [pairs.call("a", { timeoutMs: 5 }), pairs.call("b")];
  await pairs.reply(UNREACHABLE);
  await pairs.clock.advance(5);
  await pairs.reply("applied");
  assert.deepEqual(await Promise.all(calls), ["TIMEOUT definite", "b"]);
  assert.deepEqual(pairs.attempts, ["ab", "b"]);
});

test("after a lost reply, every error is indefinite", async () => {
  const pairs = new Pairs();
  const call = pairs.call("a");
  await pairs.reply(REPLY_LOST);
  await pairs.clock.advance(100);
  await pairs.reply(REFUSED);
  assert.equal(await call, "INVALID indefinite");
});

test("a request is not repeated after the backend may have forgotten it", async () => {
  const pairs = new Pairs();
  const call = pairs.call("a", { timeoutMs: Infinity });
  await pairs.reply(REPLY_LOST);
  await pairs.clock.advance(REPEAT_MS);
  assert.equal(await call, "UNAVAILABLE indefinite");
  assert.deepEqual(pairs.attempts, ["a"]);
});

test("every error of a call that is partly applied is indefinite", async () => {
  const pairs = new Pairs();
  const call = pairs.call("a");
  await pairs.reply("partly applied", REFUSED);
  assert.equal(await call, "INVALID indefinite");
});

test("[SEND-OVERLOAD] a new call displaces one that has waited for half of its timeout, unless the backend is silent", async () => {
  const pairs = new Pairs();
  const calls = Array.from({ length: 100 }, (_, at) => pairs.call(`${at}`));
  await pairs.clock.advance(5_001);
  void pairs.call("before any reply");
  await pairs.reply("applied");
  void pairs.call("after a reply");
  await pairs.reply("applied", "applied");
  const first = await Promise.all(calls.slice(0, 7));
  assert.deepEqual(first, ["0", "1", "2", "3", "OVERLOADED definite", "5", "6"]);
});
