/** Tests the order of a batcher's calls, and which of their errors are definite. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { must } from "../../base/assert.ts";
import { fail, type QuorateError } from "../../base/errors.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { type Batch, Batcher } from "./batcher.ts";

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

  advance(ms: number): void {
    this.#nowMs += ms;
    for (const [fire, at] of this.timers) if (at <= this.#nowMs && this.timers.delete(fire)) fire();
  }
}

type Reply = "applied" | "put back" | Error;
const REFUSED = fail("INVALID", { object: "x", what: "is refused", remedy: "" });

/** Sends two calls at a time, and waits for the test to reply. */
class Pairs extends Batcher<string, string> {
  readonly clock: ManualClock;
  readonly #batches: Batch<string, string>[] = [];
  #reply: (reply: Reply) => void = () => {};

  constructor(clock = new ManualClock()) {
    super({ clock, keyspace: {} } as unknown as CommitmentLayer, "x");
    this.clock = clock;
  }

  get sent(): string[] {
    return this.#batches.map(({ calls }) => calls.map(({ item }) => item).join(""));
  }

  get last(): Batch<string, string> {
    return must(this.#batches.at(-1), "a batch");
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

  protected override onBusy(): () => void {
    return () => {};
  }

  protected override async sendNext(): Promise<void> {
    const batch = this.take(2);
    this.#batches.push(batch);
    const reply = await new Promise<Reply>((resolve) => (this.#reply = resolve));
    if (reply instanceof Error) throw reply;
    if (reply === "put back") this.putBack(batch);
    else for (const call of batch.calls) call.resolve(call.item);
  }
}

test("calls go in order, one batch at a time, and an error fails only its batch", async () => {
  const pairs = new Pairs();
  const calls = ["a", "b", "c"].map((item) => pairs.call(item));
  await settle();
  assert.deepEqual(pairs.sent, ["ab"]);
  await pairs.reply("put back", REFUSED, "applied");
  assert.deepEqual(pairs.sent, ["ab", "ab", "c"]);
  assert.deepEqual(await Promise.all(calls), ["INVALID definite", "INVALID definite", "c"]);
});

test("calls share one timer, and an idle batcher has no timer and no listener", async () => {
  const pairs = new Pairs();
  const { signal } = new AbortController();
  for (const timeoutMs of [20, 10]) void pairs.call("a", { signal, timeoutMs });
  assert.deepEqual([...pairs.clock.timers.values()], [10]);
  await pairs.reply("applied");
  assert.deepEqual([pairs.isBusy, pairs.clock.timers.size], [false, 0]);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a call that gives up before its batch is definite, and is never sent", async () => {
  const pairs = new Pairs();
  void pairs.call("a");
  await settle();
  const late = pairs.call("b", { timeoutMs: 5 });
  pairs.clock.advance(5);
  assert.equal(await late, "TIMEOUT definite");
  const stop = new AbortController();
  const aborted = pairs.call("c", { signal: stop.signal });
  stop.abort();
  assert.equal(await aborted, "ABORTED definite");
  assert.equal(await pairs.call("d", { signal: stop.signal }), "ABORTED definite");
  await pairs.reply("applied");
  assert.deepEqual(pairs.sent, ["a"]);
});

test("a call that gives up in flight is indefinite, and the last one aborts the batch", async () => {
  const pairs = new Pairs();
  const calls = [5, 10].map((timeoutMs) => pairs.call("a", { timeoutMs }));
  await settle();
  for (const call of calls) {
    assert.equal(pairs.last.aborting.signal.aborted, false);
    pairs.clock.advance(5);
    assert.equal(await call, "TIMEOUT indefinite");
  }
  assert.equal(pairs.last.aborting.signal.aborted, true);
});

test("a call is definite while its batch has had no effect, and is not put back", async () => {
  const pairs = new Pairs();
  const late = pairs.call("a", { timeoutMs: 5 });
  void pairs.call("b");
  await settle();
  pairs.last.mayBeApplied = false;
  pairs.clock.advance(5);
  assert.equal(await late, "TIMEOUT definite");
  await pairs.reply("put back");
  assert.deepEqual(pairs.sent, ["ab", "b"]);
});

test("while the connection works, only the last call of an unsent batch recalls it", async () => {
  const pairs = new Pairs();
  const calls = [5, 10].map((timeoutMs) => pairs.call("a", { timeoutMs }));
  await settle();
  pairs.last.recall = () => true;
  pairs.clock.advance(5);
  assert.deepEqual([await calls[0], pairs.last.isRecalled], ["TIMEOUT indefinite", false]);
  pairs.clock.advance(5);
  assert.deepEqual([await calls[1], pairs.last.isRecalled], ["TIMEOUT definite", true]);
});

test("every error of a call that is partly applied is indefinite", async () => {
  const pairs = new Pairs();
  const call = pairs.call("a");
  await settle();
  for (const each of pairs.last.calls) each.isPartlyApplied = true;
  await pairs.reply("put back", REFUSED);
  assert.equal(await call, "INVALID indefinite");
});
