/** Tests when a second request is sent, and that the steps of a key stay in order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { fail, type QuorateError } from "../../base/errors.ts";
import { prng } from "../../base/prng.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { batcherFor, batchProcedure } from "./batch.ts";
import * as is from "./schema.ts";

const stepSchema = is.shape({ keys: is.list(is.text), number: is.count });
type Step = is.Read<typeof stepSchema>;
const ordered = batchProcedure("steps", stepSchema, () => "ok");
const keyed = batchProcedure("steps", stepSchema, () => "ok", { keysOf: ({ keys }) => keys });

const tooLarge = (outcome: "definite" | "indefinite"): Error =>
  fail("TOO_LARGE", { object: "x", what: "is refused", remedy: "", outcome });

/** Holds each request until the test ends it. */
function backend(procedure = keyed, overlapsRequests = true) {
  const pending: (CallOptions & { steps: Step[]; end(error?: Error): void })[] = [];
  const run = (_procedure: unknown, steps: Step[], options: CallOptions) =>
    new Promise((resolve, reject) => {
      const result = steps.map(() => ({ result: "ok" }));
      pending.push({ ...options, steps, end: (e) => (e ? reject(e) : resolve({ result })) });
    });
  let [nowMs, number, fire] = [0, 0, (): void => {}];
  const after = (_ms: number, given: () => void) => ((fire = given), () => {});
  const clock = { monotonicMs: () => nowMs, after, soon: setImmediate };
  const layer = { clock, keyspace: { run, overlapsRequests } } as unknown as CommitmentLayer;
  return {
    pending,
    sizes: () => nextTurn().then(() => pending.map(({ steps }) => steps.length)),
    advance: (ms: number) => ((nowMs += ms), fire()),
    /** Makes `length` calls, and resolves with their distinct outcomes. */
    call: async (length: number, options: CallOptions = {}, keys = () => [`${number}`]) => {
      const calls = Array.from({ length }, () =>
        batcherFor(layer, procedure)
          .call({ keys: keys(), number: number++ }, options)
          .catch(({ code, outcome }: QuorateError) => `${code} ${outcome}`),
      );
      return [...new Set(await Promise.all(calls))].join();
    },
  };
}

test("[REM-22] only many calls on separate keys of a server take two requests", async () => {
  for (const [{ call, sizes }, count, expected, keys] of [
    [backend(), 64, [32, 32]],
    [backend(), 1_000, [128, 128]],
    [backend(), 30, [30]],
    [backend(), 64, [64], () => ["hot"]],
    [backend(ordered), 64, [64]],
    [backend(keyed, false), 64, [64]],
  ] as const) {
    void call(count, {}, keys);
    assert.deepEqual(await sizes(), expected);
  }
});

test("[REM-22] two replies that arrive together are handed out in separate turns", async () => {
  const { call, sizes, pending } = backend();
  for (const count of [32, 32]) void call(count).then(() => call(count));
  await nextTurn();
  for (const request of pending.splice(0)) request.end();
  assert.deepEqual(await sizes(), [32]);
  await nextTurn();
  await nextTurn();
  assert.deepEqual(await sizes(), [32, 32]);
});

test("[REM-22] each call has its own timeout and outcome, and an error fails one request", async () => {
  const { call, sizes, pending, advance } = backend();
  const brief = { timeoutMs: 5 };
  const sent = [call(1, brief), call(31), call(1, brief), call(31)];
  await nextTurn();
  const unsent = call(20, brief);
  advance(5);
  pending.pop()?.end(tooLarge("indefinite"));
  pending.pop()?.end();
  assert.deepEqual(await sizes(), [], "what may have run is not sent again");
  const late = "TIMEOUT indefinite";
  assert.deepEqual(await Promise.all(sent), [late, "ok", late, "TOO_LARGE indefinite"]);
  assert.equal(await unsent, "TIMEOUT definite");
});

test("a request has the signal of its calls only if they all have it", async () => {
  const [all, some, stop] = [backend(), backend(), new AbortController()];
  const calls = [all.call(2, stop), some.call(1, stop)];
  void some.call(1);
  await nextTurn();
  stop.abort();
  assert.equal(all.pending[0]?.signal, stop.signal);
  assert.equal(some.pending[0]?.signal?.aborted, false);
  assert.deepEqual(await Promise.all(calls), ["ABORTED indefinite", "ABORTED indefinite"]);
});

test("[REM-22] the steps of a key run once and in order, although requests overtake and split", async () => {
  let overtaken = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const [{ call, pending }, random] = [backend(), prng(seed)];
    const keys = (): string[] => ["a", "b"].map((kind) => kind + random.below(300 * seed));
    const latest = new Map<string, number>();
    for (let made = 0, done = 0; made < 1_000 || done < made; await nextTurn()) {
      const count = made < 1_000 ? random.below(60) : 0;
      void call(count, {}, keys);
      made += count;
      assert.ok(pending.length <= 2);
      const at = random.below(2);
      const [request] = pending.splice(at, 1);
      if (request === undefined) continue;
      const isRefused = request.steps.length > 1 && random.chance(1, 5);
      request.end(isRefused ? tooLarge("definite") : undefined);
      if (isRefused) continue;
      overtaken += at;
      done += request.steps.length;
      for (const step of request.steps)
        for (const key of step.keys) {
          assert.ok(step.number > (latest.get(key) ?? -1), `seed ${seed}, key ${key}`);
          latest.set(key, step.number);
        }
    }
  }
  assert.ok(overtaken > 20);
});

test("[LIM-22] other keys pass a slow backlog, and the steps of each key stay in order", async () => {
  const { call, pending, advance } = backend(keyed, false);
  void call(300, {}, () => ["hot"]);
  for (const keys of [["hot", "group"], ["group"], ["other"]]) void call(1, {}, () => keys);
  const sent: number[] = [];
  for (await nextTurn(); pending.length > 0; await nextTurn()) {
    advance(300);
    sent.push(...(pending[0]?.steps ?? []).map(({ number }) => number));
    pending.pop()?.end();
  }
  assert.deepEqual(sent, [...Array(302).keys()].toSpliced(128, 0, 302));
});

test("[LIM-22] few requests of a backlog are too large, and their size recovers", async () => {
  const { call, pending } = backend(keyed, false);
  void call(2_000);
  const sizes: number[] = [];
  for (await nextTurn(); pending.length > 0; await nextTurn()) {
    const size = pending[0]?.steps.length ?? 0;
    pending.pop()?.end(sizes.push(size) <= 30 && size > 32 ? tooLarge("definite") : undefined);
  }
  assert.ok(sizes.slice(0, 30).filter((size) => size > 32).length <= 5, sizes.join());
  assert.equal(sizes.at(-2), 128);
});

test("[LIM-22] a backlog that is spread over many keys keeps its order", async () => {
  const { call, pending, advance } = backend(keyed, false);
  let made = 0;
  void call(600, {}, () => [`${made++ % 200}`]);
  const sent: number[] = [];
  for (await nextTurn(); pending.length > 0; await nextTurn()) {
    advance(300);
    sent.push(...(pending[0]?.steps ?? []).map(({ number }) => number));
    pending.pop()?.end();
  }
  assert.deepEqual(sent, [...Array(600).keys()]);
});

test("[LIM-22] requests grow again at once after a single step was too large", async () => {
  const { call, pending } = backend(keyed, false);
  void call(8);
  const sizes: number[] = [];
  for (await nextTurn(); pending.length > 0; await nextTurn()) {
    const steps = pending[0]?.steps ?? [];
    sizes.push(steps.length);
    pending.pop()?.end(steps[0]?.number === 0 ? tooLarge("definite") : undefined);
  }
  assert.deepEqual(sizes, [8, 4, 2, 1, 1, 2, 4]);
});
