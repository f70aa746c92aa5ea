/** The promises about what `list` and `explain` show, and about the shares of tenants. */
import type { QueueHandle } from "../../../../../src/sdk/index.ts";
import { take, upTo } from "../../../../support/shorthands.ts";
import { slowSchema } from "../slow-schema.ts";
import type { World } from "../../../swarm/world.ts";
import type { Ledger, Payload } from "./ledger.ts";
import type { Operator, View } from "./operator.ts";
import type { BacklogSpec, BurstSpec } from "./program.ts";
import type { Workers } from "./workers.ts";

export const UNFINISHED = ["ready", "delayed", "parked", "blocked", "running"] as const;
/** Specification: workers "that are dead, paused, busy or cut off delay work" by a second. */
export const WAKE_MS = 3_000;
/** Guide: running alone ends after "about an hour" at most, and so does the wait for it. */
const HANG_MS = 3 * 3_600_000;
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
    return [...UNFINISHED, "failed" as const].every((state) => count(state) === counts[state]);
  };
  let view = await operator.view();
  // Reference: "A job that changes state during the listing may be missed."
  for (let left = READS_MAX; ledger.isExact && left > 0 && !(await agrees(view)); left--) {
    world.check("views-agree", left > 1, () => "list and explain differ");
    view = await operator.view();
  }
  for (const job of ledger.jobs) {
    const info = view.get(job);
    const check = (promise: string, holds: boolean): void =>
      world.check(promise, holds, () => `job ${job.n} is ${info?.state ?? "not listed"}`);
    // A worker that dies between a claim and its handler costs a job a claim that no handler saw.
    const hasLostClaims = (info?.lostClaims ?? 0) >= 3 && (ledger.hadFault || !ledger.isExact);
    check("lost-claim-has-cause", (info?.lostClaims ?? 0) <= ledger.risks || !ledger.isExact);
    if (hasLostClaims) job.namedBy.add("cancelled");
    check("accepted-work-is-visible", info !== undefined || !ledger.isOpen(job));
    if (info?.state === "done") check("done-is-true", ledger.hasSucceeded(job));
    // Guide: if a worker dies, "its jobs start elsewhere after at most 10 s (`claimMs`)".
    // Specification: "A job's timeout starts with its batch."
    const longestMs = ledger.fillMs + (options.timeoutMs ?? Infinity);
    if (info?.state === "running" && !ledger.hadFault && ledger.isExact)
      check("timeout", world.now() <= Number(info.startedAt) + longestMs + 2);
    if (info?.state === "failed")
      check("failure-has-cause", ledger.mayHaveFailed(job) || hasLostClaims);
    if (info?.state === "delayed" && job.runs.length === 0 && options.keyPerSecond === undefined) {
      // Reference: "With `tx`, the job is added about 50 ms after the commit".
      const addedAt = (job.acceptedAt ?? Infinity) + (job.spec.tx ? 50 : 0);
      const dueAt = addedAt + (job.spec.delayMs ?? 0) + world.slackMs;
      check("delay-is-true", info.error !== undefined || Number(info.runAt) <= dueAt);
    }
  }
  return view;
}

/** Checks that no job was ready during a wait, in which a worker had nothing to do. */
export function checkIdle(ledger: Ledger, workers: Workers, ms: number, views: View[]): void {
  const { concurrency, perSecond, keyPerSecond } = ledger.options;
  const isLimited = (concurrency ?? perSecond ?? keyPerSecond) !== undefined;
  if (isLimited || ledger.pausedAt < Infinity || !workers.hasIdle(ms)) return;
  const waits = ledger.jobs.find((job) =>
    views.every((view) => view.get(job)?.state === "ready" && view.get(job)?.attempts === 0),
  );
  ledger.world.check("no-idle-worker", waits === undefined, () => `job ${waits?.n} is ready`);
}

/** Checks that handlers that hang take only their own slots. */
export async function checkHangs(
  { world, options, isExact, jobs }: Ledger,
  workers: Workers,
  queue: QueueHandle<Payload>,
): Promise<void> {
  if (!isExact || options.concurrency !== undefined || !jobs.some(({ spec }) => spec.hangs)) return;
  // Jobs that have killed their process twice begin again after this time.
  if (jobs.some(({ spec }) => spec.crashes)) await world.advance(3 * (options.claimMs ?? 10_000));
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
    if (info?.state !== "failed" || !ledger.options.listens || info.lostClaims < 3) continue;
    // Specification: if its worker dies, "another worker gets it: after 90 s or `claimMs`".
    const withinMs = Math.max(90_000, ledger.options.claimMs ?? 0) + WAKE_MS;
    const isReported = await ledger.world.until(() => job.wasReported === true, withinMs);
    ledger.world.check("failure-is-reported", isReported, () => `job ${job.n}`);
  }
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
  const isFair = Math.abs(gold - (BACKLOG * weight) / (weight + 1)) <= 2;
  world.check("shares", isFair, () => `weight ${weight} got ${gold} of ${BACKLOG} starts`);
}
