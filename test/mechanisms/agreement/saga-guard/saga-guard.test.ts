/** Tests sagas together with guarded receivers, and guards whose process dies or is paused. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { reasonOf } from "../../../support/shorthands.ts";
import { define, steps, type StepContext } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";

const KEEP = { keepMs: 86_400_000 };
const never = new Promise<never>(() => {});

const sleep = ({ q }: Pick<Virtual, "q">, ms: number): Promise<void> =>
  new Promise((resolve) => q.commitment.clock.after(ms, resolve));

/** The delays of one request, in ms: on its way, inside the receiver, and of its reply. */
type Delays = readonly [request: number, work: number, reply: number];

/** Charges 500 cents with a timeout of 1 s, in one attempt for each of `attempts`. */
async function chargeSlowly(...attempts: readonly Delays[]): Promise<readonly string[]> {
  await using world = await virtual({ strict: true });
  const guard = (await world.another("bank")).q.sagaGuard<number>("charges", KEEP);
  const log: string[] = [];
  let balance = 10_000;
  const charge = async ({ key, attempt }: StepContext<unknown, object>): Promise<void> => {
    const [requestMs, workMs, replyMs] = attempts[attempt - 1] ?? assert.fail("too many attempts");
    await sleep(world, requestMs);
    const step = await guard.run(key, async () => {
      await sleep(world, workMs);
      balance -= 500;
      log.push("charge");
      return 500;
    });
    if (!step.ok) log.push(`refused: ${step.reason}`);
    await sleep(world, replyMs);
  };
  const refund = ({ key }: StepContext<unknown, object>): Promise<unknown> =>
    guard.compensate(key, ({ result = 0 }) => {
      balance += result;
      log.push("refund");
    });
  const Pay = define.saga("pay", { timeoutMs: 1_000, retry: { attempts: 9, minMs: 10 } });
  const retry = { attempts: attempts.length };
  const runs = world.q.saga(Pay);
  runs.work(steps(Pay).step("charge", { run: charge, compensate: refund, retry }), {
    onError: () => {},
  });
  const run = await runs.start(undefined);
  assert.equal(reasonOf(await world.clock.runUntil(run.result())), "compensated");
  log.push("compensated");
  await world.clock.advance(120_000);
  assert.equal(balance, 10_000);
  return log;
}

describe("a saga whose step times out", () => {
  test("[SAG-2] [SAG-33] a charge whose reply is lost is refunded", async () => {
    assert.deepEqual(await chargeSlowly([0, 0, 60_000]), ["charge", "refund", "compensated"]);
  });

  test("[SAG-2] [SAG-31] a charge that arrives after its refund is refused", async () => {
    assert.deepEqual(await chargeSlowly([30_000, 0, 0]), ["compensated", "refused: compensated"]);
  });

  test("[SAG-32] a charge that is slow inside the receiver is refunded when it has ended", async () => {
    assert.deepEqual(await chargeSlowly([0, 3_000, 0]), ["charge", "refund", "compensated"]);
  });

  test("[SAG-31] a first attempt that arrives after the second and its refund is refused", async () => {
    const log = await chargeSlowly([30_000, 0, 0], [0, 0, 60_000]);
    assert.deepEqual(log, ["charge", "refund", "compensated", "refused: compensated"]);
  });
});

describe("a saga guard without tx", () => {
  test("[SAG-34] a step whose process is killed is compensated without a result", async () => {
    await using world = await virtual({ strict: true });
    const dying = await world.another("dying");
    const log: unknown[] = [];
    const step = (): Promise<never> => (log.push("step"), never);
    dying.q
      .sagaGuard("g", KEEP)
      .run("k", step)
      .catch(() => {});
    await world.clock.advance(1_000);
    const undone = world.q.sagaGuard("g", KEEP).compensate("k", ({ result }) => log.push(result));
    await world.clock.advance(60_000);
    assert.deepEqual(log, ["step"], "the compensation waits while the process lives");
    dying.kill();
    await world.clock.runUntil(undone);
    assert.deepEqual(log, ["step", undefined]);
  });

  test("[SAG-35] a step that is paused beyond its claim sees its signal aborted, and is reported as lost", async () => {
    await using world = await virtual({ strict: true });
    const paused = await world.another("paused");
    const log: unknown[] = [];
    const step = paused.q.sagaGuard("g", KEEP).run("k", async ({ signal }) => {
      await sleep(paused, 2_000);
      log.push(`aborted: ${signal.aborted}`);
    });
    await world.clock.advance(1_000);
    paused.pause(30_000);
    const undone = world.q.sagaGuard("g", KEEP).compensate("k", () => log.push("undo"));
    await world.clock.runUntil(undone);
    assert.equal(reasonOf(await world.clock.runUntil(step)), "lost");
    assert.deepEqual(log, ["undo", "aborted: true"]);
  });
});
