/** The promises about what `list` and `explain` show, and about the shares of tenants. */
import { overrunMs } from "../../../../../src/mechanisms/kit/worker/attempt.ts";
import type { QueueHandle } from "../../../../../src/sdk/index.ts";
import { take, upTo } from "../../../../support/shorthands.ts";
import { slowSchema } from "../slow-schema.ts";
import type { World } from "../../../swarm/world.ts";
import type { Entry, Ledger, Payload, Run } from "./ledger.ts";
import type { Operator, View } from "./operator.ts";
import type { BacklogSpec, BurstSpec, JobSpec } from "./program.ts";
import { checkQueue } from "../invariants.ts";
import { mayBeHeld, tenantsAgree } from "./tenants.ts";
import type { Workers } from "./workers.ts";
import { checkCounts } from "../../../swarm/counts.ts";

export const UNFINISHED = ["ready", "delayed", "parked", "blocked", "running"] as const;
/** Guide: "If that worker does not answer within a second, the others are woken." */
export const WAKE_MS = 1_500;
/** Guide: running alone ends after "five minutes", and so does the wait for it. */
const HANG_MS = 3_600_000;
const READS_MAX = 100;

/** Reads the views between two steps, and checks them. */
export async function checkViews(
  ledger: Ledger,
  operator: Operator,
  queue: QueueHandle<Payload>,
): Promise<View> {
  const { world, options } = ledger;
  const agrees = async (view: View): Promise<boolean> => {
    const [states, counts] = [[...view.values()].map(({ state }) => state), await queue.explain()];
    const count = (state: string): number => states.filter((each) => each === state).length;
    const due = [...view.values()].filter(({ state }) => state === "ready" || state === "parked");
    // HIS-21: "it measures the job that was added first", and some others.
    due.sort((a, b) => Number(a.number.slice(1)) - Number(b.number.slice(1)));
    const waits = due.map(({ dueAt }) => world.now() - Number(dueAt));
    // HIS-21: a delayed job can wait for the rate of its key.
    const held = [...view.values()]
      .filter(({ key }) => key !== undefined && options.keyPerSecond !== undefined)
      .filter(({ runAt, dueAt }) => Number(runAt) > Number(dueAt) && Number(dueAt) <= world.now())
      .map(({ dueAt }) => world.now() - Number(dueAt));
    const { longestMs = 0 } = counts.wait ?? {};
    return (
      (counts.wait === undefined ? due.length === 0 : due.length + held.length > 0) &&
      longestMs >= (waits[0] ?? 0) - WAKE_MS &&
      longestMs <= Math.max(0, ...waits, ...held) + WAKE_MS &&
      [...UNFINISHED, "failed" as const].every((state) => count(state) === counts[state]) &&
      (await tenantsAgree(ledger, queue, view)) &&
      (await isFound(world, view))
    );
  };
  // One read returns all keys, so it has no room for the largest jobs.
  if (!ledger.jobs.some(({ spec }) => spec.padBytes))
    await checkQueue(world.q, "jobs", ledger.isExact && world.now() > ledger.changedAt + 10).catch(
      (error: unknown) => world.check("stored-state", false, () => String(error)),
    );
  await checkCounts(world, "q/jobs/");
  let view = await operator.view();
  // Reference: "A job that changes state during the listing may be missed." On a real backend,
  // the test cannot read both views at one instant.
  for (let left = READS_MAX; ledger.isExact && left > 0 && !(await agrees(view)); left--) {
    world.check("views-agree", left > 1, () => "list, explain and find differ");
    view = await operator.view();
  }
  for (const job of ledger.jobs) {
    const info = view.get(job);
    const check = (promise: string, holds: boolean): void =>
      world.check(promise, holds, () => `job ${job.n} is ${info?.state ?? "not listed"}`);
    // A worker that dies between a claim and its handler costs a job a claim that no handler saw.
    job.lostClaims = Math.max(job.lostClaims ?? 0, info?.lostClaims ?? 0);
    check("lost-claim-has-cause", job.lostClaims <= ledger.risks || ledger.hasStalled);
    check("rollback-adds-nothing", info === undefined || job.isRolledBack !== true);
    check("accepted-work-is-visible", info !== undefined || !ledger.isOpen(job));
    const isLatest = (run: Run): boolean =>
      run.outcome === "done" && run.edits === info?.payload?.edits;
    if (info?.state === "done") check("done-is-true", job.runs.some(isLatest));
    job.wasSeenFailed ||= info?.state === "failed";
    // Guide: if a worker dies, "its jobs start elsewhere after at most 30 s (`claimMs`)".
    // "A job's timeout starts with its batch." On a real backend, the view is already old.
    const { timeoutMs = Infinity } = options;
    const isStubborn = job.spec.ignoresSignal === true || job.spec.hangs === true;
    // A job of a batch ends only with the whole batch.
    const waitMs = isStubborn || ledger.hasBatches ? overrunMs(timeoutMs) : 0;
    const longestMs = ledger.fillMs + timeoutMs + waitMs;
    if (info?.state === "running" && !ledger.hadFault && ledger.isExact)
      check("timeout", world.now() <= Number(info.startedAt) + longestMs + 2);
    if (info?.state === "failed") check("failure-has-cause", ledger.mayHaveFailed(job));
    // Reference: `perKey` limits "the rate of job starts".
    const hasRate = job.spec.key !== undefined && options.keyPerSecond !== undefined;
    if (info?.state === "delayed" && job.runs.length === 0 && !hasRate) {
      // Reference: "With `tx`, the job is added about 50 ms after the commit".
      const addedAt = (job.acceptedAt ?? Infinity) + (job.spec.tx ? 50 : 0);
      const dueAt = addedAt + (job.spec.delayMs ?? 0) + world.slackMs;
      // An error shows an attempt that no handler saw, so the delay is no longer that of `add`.
      check("delay-is-true", info.error !== undefined || Number(info.runAt) <= dueAt);
    }
  }
  return view;
}

/** Reports whether a search shows the last job in its listed state. Several jobs can have one id. */
async function isFound({ q }: World, view: View): Promise<boolean> {
  const job = [...view.values()].at(-1);
  if (job === undefined) return true;
  const { items } = await q.find(job.number);
  return items.some(({ name, state }) => name === "jobs" && state === job.state);
}

/** Checks that no job was ready during a wait, in which a worker had nothing to do. */
export function checkIdle(ledger: Ledger, workers: Workers, ms: number, views: View[]): void {
  // Reference: these limit the "concurrent jobs across all workers" and the "rate of job starts".
  const isLimited = (ledger.options.concurrency ?? ledger.options.perSecond) !== undefined;
  if (isLimited || ledger.pausedAt < Infinity || !workers.hasIdle(ms)) return;
  // Reference: "With a rate or `perKey.concurrency`, a batch starts at once. After one that was not
  // full, the worker waits this long".
  const restMs =
    (ledger.options.keyPerSecond ??
    ledger.options.slots ??
    ledger.options.caps?.perSecond ??
    ledger.changedAt > 0)
      ? ledger.fillMs
      : 0;
  if (ms < WAKE_MS + restMs + 4 * ledger.world.stallMs) return;
  // Two views cannot show that a job with attempts was ready all the time between them.
  const waits = ledger.jobs.find(
    (job) =>
      views.every((view) => view.get(job)?.state === "ready" && view.get(job)?.attempts === 0) &&
      !mayBeHeld(ledger, job, views.at(-1) as View),
  );
  ledger.world.check("no-idle-worker", waits === undefined, () => `job ${waits?.n} is ready`);
}

/** Checks that handlers that hang take only their own slots. */
export async function checkHangs(
  { world, options, isExact, jobs }: Ledger,
  workers: Workers,
  queue: QueueHandle<Payload>,
): Promise<void> {
  // Only virtual time can wait for hours. Reference: `concurrency` counts the "concurrent jobs
  // across all workers", so also those that hang.
  if (
    !isExact ||
    (options.concurrency ?? options.caps?.slots) !== undefined ||
    !jobs.some(({ spec }) => spec.hangs)
  )
    return;
  // Jobs that have killed their process twice begin again after this time.
  if (jobs.some(({ spec }) => spec.crashes)) await world.advance(3 * (options.claimMs ?? 30_000));
  const isServed = async (): Promise<boolean> => {
    if (!workers.hasSlotBesideHang()) return true;
    const { ready, delayed } = await world.wait("explain", queue.explain());
    return ready + delayed === 0;
  };
  const isOver = await world.until(isServed, HANG_MS);
  world.check("hang-takes-one-slot", isOver, () => "jobs wait beside a free handler");
}

/** Checks that each accepted job has ended, and that each failure has reached a listener. */
export async function checkEnds(ledger: Ledger, view: View): Promise<void> {
  for (const job of ledger.jobs) {
    const info = view.get(job);
    ledger.world.check("accepted-work-ends", !ledger.isOpen(job), () => `job ${job.n} never ran`);
    checkNext(ledger, job);
    // Only a deletion takes a failure away from the listener. A retry does not.
    const isOwed = job.wasSeenFailed && job.namedBy.size === 0;
    if (info?.state !== "failed" && isOwed !== true) continue;
    // Guide: "If the job is gone or corrected by then, the logger gets the failure instead."
    const mayBeGone = job.wasRetried === true || ledger.options.keepFailedMs !== undefined;
    const wasLogged = (): boolean => mayBeGone && ledger.logged.has(job.spec.id ?? job.number);
    // Guide: "That can take two minutes, or `claimMs` and 30 s if that is longer."
    const withinMs = Math.max(90_000, ledger.options.claimMs ?? 0) + 30_000;
    const isReported = await ledger.world.until(
      () => job.wasReported === true || wasLogged(),
      withinMs,
    );
    ledger.world.check("failure-is-reported", isReported, () => `job ${job.n}`);
  }
}

/** Checks that a job's success has added its next job exactly once, and accepts that job. */
function checkNext(ledger: Ledger, job: Entry): void {
  const done = job.runs.filter(({ outcome }) => outcome === "done");
  const added = job.runs.filter(({ next }) => next?.number ?? next?.runs[0]);
  const isTrue = added.length <= 1 && added.every((run) => done.includes(run));
  ledger.world.check("next-is-added-once", isTrue, () => `by job ${job.n}`);
  // Reference: the changes "are dropped if the attempt fails, the job is cancelled, or another
  // worker has claimed it".
  const isDone = job.namedBy.size === 0 && !ledger.mayHaveFailed(job);
  const { next } = added[0] ?? (isDone ? done.at(-1) : undefined) ?? {};
  if (next !== undefined) next.acceptedAt = ledger.world.now();
}

/** Checks that calls which are not awaited add their jobs in order. Each schema takes its payload's time. */
export async function checkBurst(world: World, { schemaMs, tx: isInTx }: BurstSpec): Promise<void> {
  const process = await world.start();
  const queue = process.q.queue("burst", { payload: slowSchema((ms) => process.sleep(ms)) });
  const addAll = (options: object): Promise<unknown> =>
    Promise.all(schemaMs.map((ms) => queue.add(ms, options)));
  const adding = (isInTx ? world.transaction?.((tx) => addAll({ tx })) : undefined) ?? addAll({});
  await world.wait("add", adding);
  const listed = await world.wait("list", take(world.q.queue<number>("burst").list()));
  const order = listed.map(({ payload }) => payload).join();
  world.check("call-order", order === schemaMs.join(), () => order);
}

/** Checks that `addMany` has the results and the effect of one `add` for each job. */
export async function checkList(world: World, specs: readonly JobSpec[]): Promise<void> {
  const jobs = specs.map(({ id, replace, delayMs, priority, key, tenant }, payload) => ({
    ...{ payload, id, priority, key, tenant },
    replace: id !== undefined && replace,
    delayMs: delayMs && 3_600_000,
  }));
  const outcomeOf = async (name: "list" | "singles"): Promise<string> => {
    const queue = world.q.queue(name);
    const add = (call: object) =>
      name === "list"
        ? queue.addMany(jobs, call)
        : Promise.all(jobs.map(({ payload, ...rest }) => queue.add(payload, { ...rest, ...call })));
    const staging = specs[0]?.tx ? world.transaction?.((tx) => add({ tx })) : undefined;
    const added = await world.wait("add", staging ?? add({}));
    const listed = await world.wait("list", take(queue.list()));
    return JSON.stringify([
      // Guide: a transaction "does not see one that has yet to appear". A list sees its own repeats.
      added.map(({ duplicate }) => staging === undefined && duplicate),
      added.map(({ id }) => listed.findIndex((job) => job.id === id)),
      listed.map(({ number, payload, state }) => [number, payload, state]),
    ]);
  };
  const [list, singles] = [await outcomeOf("list"), await outcomeOf("singles")];
  world.check("list-equals-adds", list === singles, () => `${list} is not ${singles}`);
}

const BACKLOG = 40;

/** Checks that two tenants with a backlog share one handler by their weights. */
export async function checkShares(world: World, { weight = 1, keys }: BacklogSpec): Promise<void> {
  const queue = world.q.queue<string>("backlog");
  const add = (tenant: string, at: number): Promise<unknown> => {
    const key = keys === undefined ? undefined : `${tenant}${at % keys}`;
    return queue.add(tenant, { tenant, key, weight: tenant === "gold" ? weight : 1 });
  };
  const adding = upTo(BACKLOG).flatMap((at) => [add("gold", at), add("free", at)]);
  await world.wait("add", Promise.all(adding));
  const [ran, stop] = [[] as string[], new AbortController()];
  const handle = ({ payload }: { payload: string }): void => {
    if (ran.push(payload) === BACKLOG) stop.abort();
  };
  await world.wait("the backlog", queue.work(handle, { signal: stop.signal }).done);
  const gold = ran.slice(0, BACKLOG).filter((tenant) => tenant === "gold").length;
  // Guide: "customers take turns". The count ends in the middle of a round.
  const isFair = Math.abs(gold - (BACKLOG * weight) / (weight + 1)) <= 2;
  world.check("shares", isFair, () => `weight ${weight} got ${gold} of ${BACKLOG} starts`);
}
