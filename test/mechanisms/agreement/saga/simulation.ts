/**
 * Simulates a saga with every kind of step, in two versions, while processes and servers are killed,
 * paused and partitioned. `history.ts` checks what the handlers and the client have seen.
 */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import { RULES, type SagaRules } from "../../../../src/mechanisms/agreement/saga/machine.ts";
import {
  define,
  JobError,
  steps,
  type SagaHandle,
  type StepContext,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { type Incarnation, simulate, type World } from "../../../../src/testing/index.ts";
import { type Order, SagaHistory } from "./history.ts";

const HOUR_MS = 3_600_000;
const ACCOUNTS = ["a", "b", "c", "d", "e"];
const Orders = define.saga<Order>("orders", {
  claimMs: 2_000,
  timeoutMs: 1_500,
  retry: { attempts: 3, minMs: 10, maxMs: 500 },
});
/** The job counter, the counts, the versions, finished runs, workers, and the deadlines of the last two. */
const KEYS_AT_REST = /^saga\/orders\/([nVP]$|H..$|R|S[dx]|[wb])|^due\/\d+\/saga\/orders\/(S$|[wb])/;

/** Runs one seed. Returns how many runs ended in each way. Throws `SimulationError`. */
export async function runSagas(
  seed: number,
  rules: Partial<SagaRules> = {},
): Promise<{ readonly faults: number; readonly done: number; readonly compensated: number }> {
  const correct = { ...RULES };
  const options = { seed, faultsMs: 12_000, calmMs: 600_000, smallerRuns: 0 };
  let history = new SagaHistory();
  Object.assign(RULES, rules);
  try {
    // `simulate` repeats a seed that has failed, and each repetition needs its own history.
    const { faults } = await simulate(options, (w) => scenario(w, (history = new SagaHistory())));
    const done = history.ends.filter(({ state }) => state === "done").length;
    return { faults, done, compensated: history.ends.length - done };
  } finally {
    Object.assign(RULES, correct);
  }
}

async function scenario(world: World, history: SagaHistory): Promise<void> {
  let isOver = false;
  const worker =
    (list: Steps<Order>, fromMs: number) =>
    async ({ q }: Incarnation): Promise<void> => {
      await setTimeout(Math.max(0, fromMs - world.elapsedMs));
      // Workers also stop, with and without time to finish their steps.
      for (let drainMs = 0; !isOver; drainMs = 1_000 - drainMs) {
        const stop = new AbortController();
        const options = { concurrency: 4, signal: stop.signal, drainMs, onError: () => {} };
        const { done } = q.saga(Orders).work(list, options);
        do await setTimeout(1_000);
        while (!isOver && (world.calm.aborted || chance(0.85)));
        stop.abort();
        await done;
      }
    };
  const [before, after] = versionsOf(world, history);
  world.process("old", worker(before, 0));
  for (const name of ["new-1", "new-2"]) world.process(name, worker(after, 4_000));
  world.process("client", async ({ q, calm }) => {
    const runs = q.saga(Orders);
    const pending: Promise<void>[] = [];
    for (; !calm.aborted; await setTimeout(Math.random() * 1_500))
      pending.push(order(runs, history).catch(ignoreOutage));
    await Promise.all(pending);
    await finishAll(runs, history);
    isOver = true;
    assert.deepEqual(await strayKeys(q), [], "keys are left at rest");
  });
  world.check("the history of the saga", () => history.check());
  // Simulated servers send snapshots in tiny chunks. With all history, one would take 30 s.
  for (; !isOver; await setTimeout(2_000)) world.fault.compact({ left: 20 });
}

/** The new version renames the first step, drops one, and moves the lock and `reserve`. */
function versionsOf(world: World, history: SagaHistory): readonly [Steps<Order>, Steps<Order>] {
  const call = async (context: StepContext<Order, object>): Promise<number> => {
    const { step, action, input, token, signal } = context;
    const isFaulty = (share: number): boolean => !world.calm.aborted && chance(share);
    const end = history.begin(context);
    const ms = isFaulty(0.03) ? 2_000 : Math.random() * 200;
    await setTimeout(ms, undefined, chance(0.5) ? { signal } : {});
    if (action === "run" && step === input.rejectedAt) throw failure("no", false);
    // Few runs reach the pivot before the faults end, so it goes on failing.
    if (step === "ship" ? chance(0.6) : isFaulty(0.15)) throw failure("busy", { delayMs: 300 });
    if (step !== "ship" && isFaulty(0.02)) throw failure("broken", false);
    end();
    return token;
  };
  const step = { run: call, compensate: call };
  const parallel = {
    charge: step,
    insure: step,
    wrap: { ...step, when: () => chance(0.5) },
  };
  const names = ({ input }: StepContext<Order, object>): readonly string[] => input.accounts;
  const before = steps(Orders)
    .step("open", step)
    .signal("confirmed", { timeoutMs: HOUR_MS })
    .lock("accounts", { names, timeoutMs: HOUR_MS })
    .step("reserve", step)
    .parallel(parallel)
    .step("print", step)
    .signal("coupon", { waitMs: 500 })
    .pivot("ship", { run: call })
    .step("mail", step);
  const after = steps(Orders)
    .step("check", step)
    .signal("coupon", { timeoutMs: 1_500 })
    .lock("accounts", { names, timeoutMs: 5_000 })
    .parallel(parallel)
    .sleep("nap", { delayMs: 300 })
    .step("reserve", step)
    .signal("confirmed", { when: () => true })
    .pivot("ship", { run: call })
    .step("mail", step);
  return [before, after] as never;
}

/** Starts a run, and then signals, cancels or retries it at random times. */
async function order(runs: SagaHandle<Order>, history: SagaHistory): Promise<void> {
  const id = history.nextId();
  const rejectedAt = ["insure", "reserve", "ship"][Math.floor(Math.random() * 10)];
  const accounts = [0, 1].map(() => ACCOUNTS[Math.floor(Math.random() * ACCOUNTS.length)] ?? "");
  await runs.start({ accounts, rejectedAt }, { id });
  history.started.add(id);
  const later = (withinMs: number, act: () => Promise<unknown>): Promise<unknown> =>
    setTimeout(Math.random() * withinMs).then(act);
  const cancel = async (): Promise<unknown> =>
    (await runs.cancel(id)).ok && history.cancelled.add(id);
  await Promise.all([
    later(1_000, () => send(runs, history, id, "confirmed")),
    later(2_500, () => send(runs, history, id, "coupon")),
    later(4_000, async () => chance(0.25) && cancel()),
    later(8_000, () => runs.retry(id)),
  ]);
}

async function send(
  runs: SagaHandle<Order>,
  history: SagaHistory,
  id: string,
  name: string,
): Promise<void> {
  history.signals.push({ id, name, isAccepted: (await runs.signal(id, name, id + name)).ok });
}

/** Acts as the operator until no run is open. */
async function finishAll(runs: SagaHandle<Order>, history: SagaHistory): Promise<void> {
  for (; ; await setTimeout(2_000)) {
    history.ends = [];
    // The reply to `list` would not fit into a log segment of a simulated server.
    for (const id of history.ids) history.ends.push(...[await runs.get(id)].filter((run) => !!run));
    const open = history.ends.filter(({ endedAt }) => endedAt === undefined);
    if (open.length === 0) return;
    for (const { id, state, why } of open) {
      // A pivot that was refused after an attempt in doubt is refused at each retry too.
      const isRefused = why === "step ship failed: JobError: no";
      if (state === "needs-attention") await (isRefused ? runs.compensate(id) : runs.retry(id));
      // Only a signal that was never accepted is sent again. A lost one leaves its run waiting.
      const isSent = history.signals.some((each) => each.id === id && each.name === "confirmed");
      if (why.includes("signal confirmed") && !isSent) await send(runs, history, id, "confirmed");
    }
  }
}

/** Waits for the deadlines of jobs that were cancelled before their retry. Returns the keys that should be gone. */
async function strayKeys(q: Incarnation["q"]): Promise<readonly string[]> {
  for (let left = 10; ; left--, await setTimeout(1_000)) {
    const range = { kind: "range", key: "a" as Bytes, end: "z" as Bytes } as const;
    const keys = (await q.commitment.keyspace.call(range)).kvs.map(({ key }) => key);
    const stray = keys.filter((key) => key.includes("saga") && !KEYS_AT_REST.test(key));
    if (stray.length === 0 || left === 0) return stray;
  }
}

/** A stack has the paths of this machine. Storing it would make the course of a seed depend on them. */
function failure(message: string, retry: JobError["retry"]): JobError {
  return Object.assign(new JobError(message, { retry }), { stack: "" });
}

function chance(share: number): boolean {
  return Math.random() < share;
}

function ignoreOutage(error: unknown): void {
  if (!QuorateError.is(error) || error.code === "INVALID") throw error;
}
