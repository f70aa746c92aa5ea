/** Tests that `checkSaga` passes a correct saga, and finds each common mistake. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { define, steps } from "../../../../src/sdk/index.ts";
import { checkSaga, SagaCheckError } from "../../../../src/testing/index.ts";
import { TIER } from "../../../support/effort.ts";

const Order = define.saga<{ cents: number }>("orders");
const input = { cents: 500 };
const MONTH_MS = 30 * 86_400_000;

/** A receiver that applies each key once, and refuses a key that it has undone. */
class Receiver {
  total = 0;
  readonly applied = new Map<string, number>();
  readonly undone = new Set<string>();

  apply(key: string, amount: number): string {
    if (this.undone.has(key)) throw new Error("too late");
    if (!this.applied.has(key)) this.total += amount;
    this.applied.set(key, amount);
    return key;
  }

  undo(key: string): void {
    if (!this.undone.has(key)) this.total -= this.applied.get(key) ?? 0;
    this.undone.add(key);
  }
}

interface Charge {
  readonly run: (bank: Receiver, key: string) => string;
  readonly compensate: ((bank: Receiver, key: string, result?: string) => unknown) | undefined;
}

/** Checks a saga that charges and ships. `changed` replaces parts of the correct charge. */
function checkCharge(changed: Partial<Charge>, lateSteps?: boolean): Promise<unknown> {
  const { run, compensate }: Charge = {
    run: (bank, key) => bank.apply(key, input.cents),
    compensate: (bank, key) => bank.undo(key),
    ...changed,
  };
  const setup = () => {
    const [bank, post] = [new Receiver(), new Receiver()];
    return {
      steps: steps(Order)
        .step("charge", {
          run: ({ key }) => run(bank, key),
          compensate: compensate && (({ key, result }) => compensate(bank, key, result)),
        })
        .pivot("ship", { run: ({ key }) => post.apply(key, 1) }),
      invariant: () =>
        assert.equal(bank.total, post.total * input.cents, "paid and shipped differ"),
    };
  };
  return checkSaga(Order, { input, setup, lateSteps });
}

async function failureOf(check: Promise<unknown>): Promise<SagaCheckError> {
  const error: unknown = await check.then(
    () => assert.fail("the check has passed"),
    (thrown: unknown) => thrown,
  );
  assert.ok(error instanceof SagaCheckError, String(error));
  return error;
}

test("[SAG-20] a correct saga passes, with faults at every kind of step", async () => {
  const ends: string[] = [];
  const { scenarios } = await checkSaga(Order, {
    input,
    setup: () => {
      const all = new Receiver();
      const step = (amount: number) => ({
        run: ({ key }: { key: string }) => all.apply(key, amount),
        compensate: ({ key }: { key: string }) => all.undo(key),
      });
      return {
        steps: steps(Order)
          .lock("account", { names: () => ["ann"] })
          .parallel({ reserve: step(1), charge: step(2) })
          .step("never", { ...step(100), when: () => false })
          .signal("approval", { timeoutMs: MONTH_MS })
          .sleep("cooling-off", { delayMs: MONTH_MS })
          .pivot("ship", { run: step(4).run })
          .step("mail", step(8)),
        signals: { approval: true },
        invariant: ({ ok }) => (ends.push(ok ? "done" : "undone"), all.total === (ok ? 15 : 0)),
      };
    },
  });
  const endsAt = (step: string): string =>
    ends.filter((_, at) => scenarios[at]?.startsWith(`step ${step} `)).join(" ");
  // In order: rejected, one reply lost, all replies lost, crash, cancel, and the other faults.
  assert.equal(endsAt("charge"), `undone done undone done${" undone".repeat(6)}`);
  assert.equal(endsAt("ship"), "undone done done done done");
  assert.equal(endsAt("mail"), "done done done done done");
  assert.equal(endsAt("approval"), "undone undone");
  assert.deepEqual([endsAt("cooling-off"), endsAt("never"), ends.length], ["undone", "", 35]);
});

test("[SAG-21] a missing compensation is found, and the report lists the calls", async () => {
  const { message, cause } = await failureOf(checkCharge({ compensate: undefined }));
  assert.ok(cause instanceof assert.AssertionError);
  assert.equal(
    message,
    `saga orders: the run is compensated, and the invariant does not hold: ${cause.message}
  scenario: step charge takes effect, but no reply arrives, so it fails for good
  calls:
    1. step charge
    2. its reply is lost`,
  );
});

test("[SAG-21] a saga that cannot succeed is found, although its invariant holds", async () => {
  const { message } = await failureOf(checkCharge({ run: () => assert.fail("a typo") }));
  assert.match(message, /the run fails by itself: .*a typo/);
});

test("[SAG-21] a step that is not idempotent is found", async () => {
  const run: Charge["run"] = (bank, key) => (bank.applied.delete(key), bank.apply(key, 500));
  const { scenario, calls } = await failureOf(checkCharge({ run }));
  assert.equal(scenario, "step charge takes effect, but its reply is lost, so it is tried again");
  assert.deepEqual(calls, ["step charge", "its reply is lost", "step charge", "step ship"]);
});

test("[SAG-21] a step that deduplicates only its own retries is found by a crash", async () => {
  const Once = define.saga("once", { retry: { attempts: 1 } });
  const setup = () => {
    let sent = 0;
    const step = { run: () => ++sent, compensate: () => (sent = 0) };
    return { steps: steps(Once).step("send", step), invariant: () => sent <= 1 };
  };
  const { calls } = await failureOf(checkSaga(Once, { input, setup }));
  assert.deepEqual(calls, ["step send", "its process crashes", "step send"]);
});

test("[SAG-21] a compensation that is not idempotent is found", async () => {
  const compensate: Charge["compensate"] = (bank, key) => (bank.undone.delete(key), bank.undo(key));
  const { scenario } = await failureOf(checkCharge({ compensate }));
  assert.match(scenario, /; then the compensation of charge takes effect, but its reply is lost/);
});

test("[SAG-21] a compensation that needs the step's result is found, whether it throws or not", async () => {
  const quiet = checkCharge({ compensate: (bank, _, result) => result && bank.undo(result) });
  assert.match((await failureOf(quiet)).scenario, /^step charge takes effect, but no reply/);
  const loud = checkCharge({
    compensate: (bank, _, result) => bank.undo((result as string).trim()),
  });
  const { message, calls } = await failureOf(loud);
  assert.match(message, /the run does not end.*: the compensation of charge failed: TypeError/);
  assert.ok(calls.includes("the run needs attention, and an operator retries it"));
});

test("[SAG-21] a receiver that accepts a step after its compensation is found, unless lateSteps is false", async () => {
  const run: Charge["run"] = (bank, key) => (bank.undone.delete(key), bank.apply(key, 500));
  const { calls } = await failureOf(checkCharge({ run }));
  assert.deepEqual(calls.slice(1), ["the compensation of charge", "step charge, late"]);
  await checkCharge({ run }, false);
});

test("[SAG-22] a step may wait in real time", async () => {
  let calls = 0;
  const setup = () => ({
    steps: steps(Order).step("slow", { timeoutMs: 1, run: () => setTimeout(5, ++calls) }),
    invariant: () => {},
  });
  await checkSaga(Order, { input, setup });
  // One call in each of five scenarios, and one more after a lost reply and after a crash.
  assert.equal(calls, 7);
});

test("[SAG-22] a run that waits for ever is reported with its reason", async () => {
  const setup = () => ({ steps: steps(Order).signal("approval"), invariant: () => {} });
  const { message } = await failureOf(checkSaga(Order, { input, setup }));
  assert.match(message, /does not end.*waits for the signal approval\n {2}scenario: nothing fails/);
  await assert.rejects(checkSaga(Order, { input, setup: () => ({}) as never }), {
    code: "INVALID",
  });
});

const Child = define.saga("child", { runTimeoutMs: 1, claimMs: 1_000 });
const Parent = define.saga("parent", { runTimeoutMs: 1, claimMs: 1_000 });
const skip = TIER === "ci" && "it takes seconds, so the long tier runs it";
const FIVE = { items: () => [0, 1, 2, 3, 4] };
const CHILD = { saga: Child, input: () => null };

/** Returns a correct step that adds 1 to a new receiver, and the invariant for `total` such effects. */
function counting(total: number) {
  const all = new Receiver();
  const run = ({ key }: { key: string }) => all.apply(key, 1);
  const step = { run, compensate: ({ key }: { key: string }) => all.undo(key) };
  return { all, run, step, invariant: ({ ok }: { ok: boolean }) => all.total === (ok ? total : 0) };
}

test(
  "[SAG-20] faults strike the first, a middle and the last round, item and child",
  { skip },
  async () => {
    const setup = () => {
      const { all, run, step, invariant } = counting(15);
      const list = steps(Parent)
        .child("old", { saga: Order, input: () => input, retired: true })
        .repeat("pages", {
          run,
          until: ({ round }) => round === 5,
          delayMs: MONTH_MS,
          compensate: ({ keys }) => [...keys].forEach((key) => all.undo(key)),
        })
        .each("users", { ...FIVE, ...step, concurrency: 2 })
        .each("teams", { ...FIVE, ...CHILD });
      return { steps: list, children: [steps(Child).step("add", step)], invariant };
    };
    const { scenarios } = await checkSaga(Parent, { input, setup });
    assert.deepEqual(
      scenarios.flatMap((text) => /^([^;]*) takes effect, and its process/.exec(text)?.[1] ?? []),
      [
        ...[1, 3, 5].map((round) => `round ${round} of step pages`),
        ...[0, 2, 4].map((index) => `item ${index} of step users`),
        ...[0, 2, 4].map((index) => `step add in the child of item ${index} of step teams`),
      ],
    );
  },
);

test("[SAG-21] a loop whose compensation undoes only the last round is found", async () => {
  const setup = () => {
    const { step, invariant } = counting(5);
    return {
      steps: steps(Parent).repeat("pages", {
        ...step,
        delayMs: MONTH_MS,
        until: ({ round }) => round === 5,
      }),
      invariant,
    };
  };
  const { scenario } = await failureOf(checkSaga(Parent, { input, setup }));
  assert.equal(scenario, "round 3 of step pages fails for good before it has an effect");
});

test("[SAG-21] an effect of the last item that is not idempotent is found", async () => {
  const setup = () => {
    let summaries = 0;
    const list = steps(Parent).each("users", {
      ...FIVE,
      concurrency: 1,
      run: ({ item }) => item === 4 && summaries++,
    });
    return { steps: list, invariant: () => summaries <= 1 };
  };
  const { scenario } = await failureOf(checkSaga(Parent, { input, setup }));
  assert.match(scenario, /^item 4 of step users takes effect, but its reply is lost/);
});

test("[SAG-21] an item that arrives after its compensation is found, although failures are collected", async () => {
  const setup = () => {
    const invited = new Set<string>();
    const list = steps(Parent).each("users", {
      items: () => ["ann"],
      run: ({ key }) => void invited.add(key),
      compensate: ({ key }) => invited.delete(key),
      onFailure: "collect",
    });
    return { steps: list, invariant: ({ ok }: { ok: boolean }) => ok || invited.size === 0 };
  };
  const { calls } = await failureOf(checkSaga(Parent, { input, setup }));
  assert.deepEqual(calls.slice(-2), [
    "the compensation of item 0 of users",
    "item 0 of step users, late",
  ]);
});

test("[SAG-21] a grandchild's compensation that is not idempotent is found, also after the parent's pivot", async () => {
  const check = (isIdempotent: boolean) =>
    checkSaga(Parent, {
      input,
      setup: () => {
        const { all, run, invariant } = counting(1);
        const child = steps(Child)
          .step("add", {
            run,
            compensate: ({ key }) => (isIdempotent || all.undone.delete(key), all.undo(key)),
          })
          .signal("approval", { timeoutMs: MONTH_MS });
        return {
          steps: steps(Parent)
            .pivot("sign", { run: () => {} })
            .child("outer", { saga: Order, input: () => input }),
          children: [steps(Order).child("inner", CHILD), child],
          childSignals: { approval: true },
          invariant,
        };
      },
    });
  await check(true);
  assert.match(
    (await failureOf(check(false))).scenario,
    /; then the compensation of add in the child of step inner in the child of step outer takes effect/,
  );
});

test("[SAG-21] children past their pivots stand, and the invariant decides whether they may", async () => {
  const check = (mayStand: boolean) =>
    checkSaga(Parent, {
      input,
      setup: () => {
        const [paid, shipped] = [counting(2), counting(2)];
        return {
          steps: steps(Parent)
            .each("parcels", { ...CHILD, items: () => [0, 1] })
            .step("mail", { run: () => {} }),
          children: [steps(Child).step("pay", paid.step).pivot("ship", { run: shipped.run })],
          invariant: mayStand ? () => paid.all.total === shipped.all.total : shipped.invariant,
        };
      },
    });
  await check(true);
  assert.match(
    (await failureOf(check(false))).message,
    /past its pivot, and an operator lets it stand/,
  );
});

test("[SAG-22] a loop that a lost reply makes endless fails the check", { skip }, async () => {
  const setup = () => {
    let polls = 0;
    const list = steps(Parent).repeat("poll", {
      run: () => ++polls,
      until: ({ result }) => result === 1,
    });
    return { steps: list, invariant: () => {} };
  };
  const { message } = await failureOf(checkSaga(Parent, { input, setup }));
  assert.match(message, /does not end.*still false after round 1000 of step poll\n.*reply is lost/);
  assert.ok(message.split("\n").length < 110);
});

test("[SAG-20] the error for missing steps of a child names its saga", async () => {
  const setup = () => ({ steps: steps(Parent).child("billing", CHILD), invariant: () => {} });
  await assert.rejects(checkSaga(Parent, { input, setup }), {
    code: "INVALID",
    message: /the steps of saga child, which step billing starts/,
  });
});

test("[SAG-20] a saga passes if a signal with a time limit follows its pivot", async () => {
  const setup = () => ({
    steps: steps(Order)
      .pivot("ship", { run: () => {} })
      .signal("delivered", { timeoutMs: MONTH_MS }),
    signals: { delivered: true },
    invariant: () => {},
  });
  const { scenarios } = await checkSaga(Order, { input, setup });
  assert.ok(scenarios.some((each) => each.includes("its signal does not arrive")));
});
