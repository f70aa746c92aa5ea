/** Records what the handlers and the client of a simulated saga see, and checks it at the end. */
import assert from "node:assert/strict";
import type { RunInfo, StepContext } from "../../../../src/sdk/index.ts";

export interface Order {
  /** The names of the run's locks. */
  readonly accounts: readonly string[];
  /** The step that its receiver always refuses. */
  readonly rejectedAt?: string | undefined;
}

interface Call extends Omit<StepContext<Order, object>, "signal"> {
  /** The position among the calls of all runs, by when they began. */
  readonly at: number;
  hasReturned: boolean;
}

/** The steps that run beside `charge`. */
const BESIDE_CHARGE = new Set(["insure", "wrap"]);

export class SagaHistory {
  /** The runs that the client has tried to start. */
  readonly ids: string[] = [];
  /** The runs whose start or cancellation the backend has confirmed. */
  readonly started = new Set<string>();
  readonly cancelled = new Set<string>();
  readonly signals: { readonly id: string; readonly name: string; readonly isAccepted: boolean }[] =
    [];
  /** All runs, once they have finished. */
  ends: RunInfo[] = [];
  readonly #calls: Call[] = [];

  nextId(): string {
    const id = `run-${this.ids.length + 1}`;
    this.ids.push(id);
    return id;
  }

  /** Records that a handler begins. It must call the returned function if it succeeds. */
  begin(context: StepContext<Order, object>): () => void {
    const call = { ...context, at: this.#calls.length, hasReturned: false };
    this.#calls.push(call);
    return () => void (call.hasReturned = true);
  }

  check(): void {
    const ids = new Set(this.ends.map(({ id }) => id));
    for (const id of this.started) assert.ok(ids.has(id), `${id} is lost`);
    for (const run of this.ends) {
      const calls = this.#calls.filter(({ id }) => id === run.id);
      checkOrder(run, calls);
      checkData(run, calls);
      if (run.state === "done") checkDone(run, calls);
      else checkCompensated(run, calls);
      if (this.cancelled.has(run.id))
        assert.equal(run.state, "compensated", `${run.id} is done, although it was cancelled`);
      this.#checkSignals(run);
    }
    this.#checkLocks();
  }

  #checkSignals({ id, steps, signals = [] }: RunInfo): void {
    for (const { name, isAccepted } of this.signals.filter((each) => each.id === id)) {
      const { state, result } = steps.find((step) => step.name === name) ?? {};
      const isKept = signals.includes(name) && state !== "skipped" && state !== "failed";
      const hasCounted = (state === "done" && result === id + name) || isKept;
      assert.equal(hasCounted, isAccepted, `${id}: the reply to the signal ${name} was wrong`);
    }
  }

  /** A run holds its locks at least from its first call after the lock step to its last call. */
  #checkLocks(): void {
    const holds = this.ends.flatMap((run) => {
      const calls = this.#calls.filter(({ id }) => id === run.id);
      const first = calls.find(({ step }) => indexOf(run, step) > indexOf(run, "accounts"));
      return first === undefined ? [] : { ...first, until: calls.at(-1)?.at ?? 0 };
    });
    for (const { id, input, at, until } of holds)
      for (const other of holds)
        if (other.at > at && other.input.accounts.some((name) => input.accounts.includes(name)))
          assert.ok(other.at > until, `${other.id} ran a step while ${id} held its lock`);
  }
}

function indexOf({ steps }: RunInfo, step: string): number {
  return steps.findIndex(({ name }) => name === step);
}

/** The calls of a run go forward stage by stage, and then backward step by step. */
function checkOrder(run: RunInfo, calls: readonly Call[]): void {
  const rankOf = ({ step, action }: Call): number =>
    action === "run"
      ? indexOf(run, BESIDE_CHARGE.has(step) ? "charge" : step)
      : 2 * run.steps.length - indexOf(run, step);
  for (const [at, call] of calls.entries()) {
    const before = calls[at - 1] ?? call;
    assert.ok(indexOf(run, call.step) >= 0, `${run.id} has no step ${call.step}`);
    assert.ok(
      rankOf(call) >= rankOf(before),
      `${run.id}: ${call.action} ${call.step} began after ${before.action} ${before.step}`,
    );
  }
}

/** A step has one key and growing tokens. Each call sees the stored results of the earlier steps. */
function checkData(run: RunInfo, calls: readonly Call[]): void {
  for (const call of calls) {
    const { step, key, token, results, at } = call;
    const before = calls.findLast((each) => each.step === step && each.at < at);
    assert.equal(key, before?.key ?? key, `${run.id}: the key of ${step} has changed`);
    assert.ok(token > (before?.token ?? 0), `${run.id}: the token of ${step} has not grown`);
    const earlier = run.steps
      .slice(0, indexOf(run, BESIDE_CHARGE.has(step) ? "charge" : step))
      .flatMap(({ name, result }) => (result === undefined ? [] : [[name, result] as const]));
    assert.deepEqual(results, Object.fromEntries(earlier), `${run.id}: ${step} saw other results`);
  }
}

function checkDone({ id, steps }: RunInfo, calls: readonly Call[]): void {
  assert.ok(!calls.some(({ action }) => action === "compensate"), `${id} is done and compensated`);
  for (const { name, kind, state, result } of steps) {
    if (kind !== "step" && kind !== "pivot") continue;
    const own = calls.filter(({ step }) => step === name);
    if (state === "skipped") assert.equal(own.length, 0, `${id}: the skipped step ${name} ran`);
    else
      assert.ok(
        own.some(({ hasReturned, token }) => hasReturned && token === result),
        `${id} is done, but no call of ${name} has returned its result`,
      );
  }
}

function checkCompensated({ id }: RunInfo, calls: readonly Call[]): void {
  for (const { step, input } of calls) {
    if (step === "ship")
      assert.equal(input.rejectedAt, step, `${id} began to compensate after its pivot`);
    else
      assert.ok(
        calls.some((each) => each.step === step && each.action !== "run" && each.hasReturned),
        `${id} is compensated, but its step ${step} is not`,
      );
  }
}
