/**
 * Compares the script of rate limits with the procedure that defines it, in replies and stored bytes.
 * `--effort 30` makes more than 100,000 calls.
 */
import assert from "node:assert/strict";
import type { Bytes } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";
import { unpackReply } from "../../../src/mechanisms/aggregation/limit/admission.ts";
import { encodeEntry } from "../../../src/mechanisms/aggregation/limit/entry.ts";
import { take, type TakeStep } from "../../../src/mechanisms/aggregation/limit/procedures.ts";
import type { Policy } from "../../../src/mechanisms/aggregation/limit/rules.ts";
import { unwrapStep } from "../../../src/mechanisms/kit/records/batch.ts";
import { seeds } from "../../support/effort.ts";
import { ProcedureStore } from "../../support/procedure-store.ts";
import type { Scene } from "./scene.ts";
import { onRedis, openEdited, PREFIX } from "./store.ts";
import { VOLATILE } from "./topologies.ts";

const WINDOWS = ["sliding-log", "sliding-counter", "fixed-window"] as const;
const BATCHES = 30;

/** Returns the policies of one limit. A later deployment may change its rates. */
function drawPolicies(random: Prng): () => readonly Policy[] {
  const algorithm = random.chance(1, 2) ? "token-bucket" : random.pick(WINDOWS);
  const periods = [1_000, 7_000, 60_000];
  const periodsMs = Array.from({ length: random.pick([1, 2]) }, () => random.pick(periods));
  const draw = (): readonly Policy[] =>
    periodsMs.map((periodMs) => {
      const count = random.pick([1, 3, 7, 10, 100]);
      const burst = algorithm === "token-bucket" ? random.pick([1, 2, count, 40]) : count;
      return { algorithm, count, periodMs, burst };
    });
  let policies = draw();
  return () => (policies = random.chance(1, 100) ? draw() : policies);
}

function drawSteps(random: Prng, prefix: string): () => TakeStep {
  const policiesNow = drawPolicies(random);
  const some = <T>(usual: T, ...others: T[]): (() => T) => {
    const share = random.pick([0, 1, 5, 10]);
    return () => (random.chance(share, 10) ? random.pick(others) : usual);
  };
  const [user, cost] = [some("ann", "b\xf6b", "c\0"), some(1, 0, 1, 2, 5)];
  const waitMs = some(0, 500, 1e9, Number.MAX_SAFE_INTEGER);
  const blockMs = some<number | undefined>(undefined, undefined, 300, 5_000);
  const [ahead, mayRefund] = [some(0, 0, 1, 5), some(false, true)];
  return () => {
    const policies = policiesNow();
    return {
      ...{ prefix, policies, waitMs: waitMs(), blockMs: blockMs(), ahead: ahead() },
      keys: [`${prefix}t1/${user()}`, `${prefix}T1/`].slice(0, policies.length),
      cost: Math.min(cost(), ...policies.map(({ burst }) => burst)),
      mayRefund: mayRefund(),
    };
  };
}

/** Gives fixed windows uneven edges, and some steps a debt. */
function withDebts(step: TakeStep, random: Prng): TakeStep {
  const policies = step.policies.map((policy) => {
    const edges = [-1, 0.1, 1.2, 2.1, 3.2].map((by) => 1_800_000_000_000 + by * policy.periodMs);
    return policy.algorithm === "fixed-window" ? { ...policy, edges } : policy;
  });
  const debt = random.chance(1, 8) ? random.pick([1, 2, 7, 30]) : undefined;
  return { ...step, policies, debt };
}

interface Pair {
  readonly keyspace: Keyspace;
  readonly model: ProcedureStore;
  readonly setTime: () => Promise<unknown>;
}

/** Neither side sweeps, and the script has the time of the model. */
async function openPair(scene: Scene, [correct, wrong] = ["", ""]): Promise<Pair> {
  const [server, model] = [await scene.server(VOLATILE), new ProcedureStore()];
  const edit = (text: string): string =>
    text
      .replace("now = math.max(now, meta.time)", "now = tonumber(call('HGET', META, 'now')) or now")
      .replace("meta.sweepAt > now", "true")
      .replace(correct, wrong);
  const keyspace = scene.atEnd(await openEdited({ port: server.port }, edit), (each) =>
    each.close(),
  );
  return {
    keyspace,
    model,
    setTime: () => server.command("HSET", `${PREFIX}meta`, "now", model.now),
  };
}

/** Returns the number of calls. */
async function compare(
  { keyspace, model, setTime }: Pair,
  seed: number,
  vary = (step: TakeStep, _random: Prng): TakeStep => step,
): Promise<number> {
  const [random, prefix] = [prng(seed), `l/${seed}/`];
  const [drawStep, refunds] = [drawSteps(random, prefix), [] as TakeStep[]];
  const [paceMs, refundShare] = [random.pick([3, 300, 5_000]), random.pick([0, 1, 4])];
  const range = { kind: "range", key: `${prefix}\0` as Bytes, end: `l/${seed}0` as Bytes } as const;
  const stored = (kvs: readonly KeyValue[]) =>
    new Map(kvs.filter(({ key }) => key > prefix).map(({ key, value }) => [key, value]));
  let calls = 0;
  model.kvs.clear();
  model.now = 1_800_000_000_000;
  for (let batch = 0; batch < BATCHES; batch++) {
    const forward = random.pick([0, paceMs, random.below(paceMs)]);
    model.now += random.chance(1, 30) ? -random.pick([5, 70_000]) : forward;
    const steps = Array.from({ length: random.pick([1, 4, 30]) }, () => {
      if (refunds.length === 0 || !random.chance(refundShare, 10)) return vary(drawStep(), random);
      return refunds.splice(random.below(refunds.length), 1)[0] as TakeStep;
    });
    const args = take.fold?.(steps as never) as typeof steps;
    await setTime();
    const { result } = await keyspace.run(take, args, { timeoutMs: Infinity });
    const where = `seed ${seed}, batch ${batch}`;
    assert.deepEqual({ where, result }, { where, result: model.run(take, args) });
    const { kvs } = await keyspace.call(range, { timeoutMs: 60_000 });
    assert.deepEqual([where, stored(kvs)], [where, stored([...model.kvs.values()])]);
    for (const [i, step] of steps.entries()) {
      const { ok, taken, left } = unpackReply(unwrapStep(result[i]));
      const back = [{ taken: random.pick([1, taken]), left }];
      if (!ok || taken === 0 || !step.mayRefund) continue;
      const joins = i % 3 === 2 && refunds.at(-1)?.keys[0] === step.keys[0];
      const earlier = joins ? (refunds.pop()?.back ?? []) : [];
      refunds.push({ ...step, cost: random.pick([0, 1]), back: [...earlier, ...back] });
    }
    calls += steps.length;
  }
  return calls;
}

/** Each has a seed that finds it. */
const BUGS: readonly [correct: string, wrong: string, seed: number][] = [
  ["at - level.at < ms and", "false and", 2],
  ["gap < booking.times and", "false and", 2],
  ["mark[1] == found[i].since", "true", 32],
  ["17 / 16", "1", 3],
  ["ends, now, taken, back + 0", "ends, at, taken, back + 0", 4],
];

onRedis("the script of rate limits", (test) => {
  test("[RED-30] it has the replies and the stored bytes of the procedure", async (scene, t) => {
    const pair = await openPair(scene);
    let calls = 0;
    for (const seed of seeds({ count: Infinity, ms: 3_000 })) calls += await compare(pair, seed);
    t.diagnostic(`${calls} calls`);
  });

  test("[RED-30] [LIM-24] [LIM-25] it has the same debts and calendar windows", async (scene) => {
    const pair = await openPair(scene);
    for (const seed of seeds({ count: Infinity, ms: 2_000 })) await compare(pair, seed, withDebts);
  });

  test("[RED-30] [LIM-21] it refuses the same waiters when a key or a group is full", async (scene) => {
    const { keyspace, model, setTime } = await openPair(scene);
    for (const algorithm of ["token-bucket", ...WINDOWS] as const)
      for (const full of ["t1/ann", "T1/"]) {
        const [prefix, now] = [`l/${algorithm}-${full[0]}/`, (model.now = 1_800_000_000_000)];
        const policy = { algorithm, count: 1, periodMs: 1_000, burst: 1 };
        // The bucket is full, and each window has room for one more turn.
        const [bookings, times] = full === "T1/" ? [2_000, 3_999] : [999, 1_999];
        const data =
          algorithm === "token-bucket"
            ? [
                [1, 0],
                ...Array.from({ length: bookings }, (_, i) => [now + 9_000 * (i + 1), 1_000, 1, 2]),
              ]
            : Array.from({ length: times }, (_, i) => [now + 1_000 * (i + 1), 1]);
        const state = [now + 1e8, now, ...data.flat()];
        const key = (prefix + full) as Bytes;
        const value = encodeEntry({ state, blockedUntil: 0, since: 0 }, policy, now);
        await keyspace.call({ kind: "put", key, value });
        model.run({ ...take, run: (tx) => (tx.put(key, value), []) }, []);
        const keys = [`${prefix}t1/ann`, `${prefix}T1/`];
        const step = { prefix, keys, policies: [policy, policy], cost: 1, waitMs: 1e9 };
        const admitted = [];
        for (const forwardMs of [0, 0, 20_000]) {
          model.now += forwardMs;
          await setTime();
          const { result } = await keyspace.run(take, [step], { timeoutMs: Infinity });
          assert.deepEqual(result, model.run(take, [step]));
          admitted.push(unpackReply(unwrapStep(result[0])).ok);
        }
        assert.deepEqual(admitted, [algorithm !== "token-bucket", false, true], prefix);
      }
  });

  for (const [correct, wrong, seed] of BUGS)
    test(`[RED-30] the comparison finds an injected bug in "${correct}"`, async (scene) => {
      const pair = await openPair(scene, [correct, wrong]);
      await assert.rejects(compare(pair, seed), { name: "AssertionError" });
    });
});
