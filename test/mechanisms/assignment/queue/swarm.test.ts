/** Runs random programs of the queue's features, and checks what its guides promise. */
import { policyOf } from "../../../../src/mechanisms/assignment/queue/policy.ts";
import { define, type QueueHandle } from "../../../../src/sdk/index.ts";
import { deploymentSwarm, type Item } from "../../swarm/deployments.ts";
import { checkNeeds } from "../../swarm/refusals.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import { Ledger } from "./swarm/ledger.ts";
import { Operator, type View } from "./swarm/operator.ts";
import {
  type Caps,
  FEATURES,
  TENANTS,
  generate,
  type Options,
  type QueueProgram,
  type Step,
} from "./swarm/program.ts";
import { only } from "./swarm/tenants.ts";
import {
  checkBurst,
  checkEnds,
  checkHangs,
  checkIdle,
  checkList,
  checkShares,
  checkViews,
  UNFINISHED,
  WAKE_MS,
} from "./swarm/views.ts";
import { type Definition, Workers } from "./swarm/workers.ts";

const DRAIN_MS = 36_000_000;
/** A view is costly. It also waits for staged jobs, and so would hide a call that does not. */
function needsView(step: Step, { isExact, options: { caps } }: Ledger): boolean {
  if (/^(add|echo)$/.test(step.do) && (caps?.maxWaiting ?? caps?.tenantWaiting)) return isExact;
  if (step.do === "wait") return step.ms >= WAKE_MS;
  if (step.do === "add") return isExact && step.options.id !== undefined;
  return ["cancel", "retry", "edit", "cancelAll", "retryAll", "delete"].includes(step.do);
}

function optionsOf({ slots, perSecond, tenantWaiting, maxWaiting }: Caps = {}) {
  const perTenant = { concurrency: slots, rate: rateOf(perSecond), maxWaiting: tenantWaiting };
  return { perTenant, maxWaiting };
}

function rateOf(perSecond: number | undefined): `${number}/s` | undefined {
  return perSecond === undefined ? undefined : `${perSecond}/s`;
}

function overlay(base: Options, over: Options): Options {
  return { ...base, ...over, caps: { ...base.caps, ...over.caps } };
}

/** Adds a job without its key or tenant, through a handle that has only the name. */
async function omit(world: World, part: "key" | "tenant"): Promise<void> {
  const queue = world.q.queue("jobs");
  // Guide: "Until a policy is stored, these callers get the defaults."
  if ((await queue.explain()).policy === undefined) return;
  await checkNeeds(world, part, queue.add(null, { key: "a", tenant: "free", [part]: undefined }));
}

/** Returns a function that changes the limits while the workers keep their definition. */
function limitChanger(
  ledger: Ledger,
  queue: Pick<QueueHandle, "explain" | "setPolicy" | "override" | "clearOverride">,
) {
  let [defined, override]: [Options, Options] = [ledger.options, {}];
  return async ({
    do: kind,
    options,
  }: Step & { do: "override" | "setPolicy" }): Promise<unknown> => {
    const { concurrency, perSecond } = options;
    const limits = { concurrency, rate: rateOf(perSecond) };
    const perTenant = { concurrency: options.caps?.slots, rate: rateOf(options.caps?.perSecond) };
    const clears = !(concurrency ?? perSecond ?? perTenant.concurrency ?? perTenant.rate);
    if (kind === "setPolicy") defined = { ...defined, concurrency, perSecond, caps: options.caps };
    else override = clears ? {} : overlay(override, options);
    [ledger.options, ledger.changedAt] = [overlay(defined, override), ledger.world.now()];
    if (kind === "override")
      return await (clears ? queue.clearOverride() : queue.override({ ...limits, perTenant }));
    // The workers' definition must have appeared before.
    await queue.setPolicy();
    return await queue.setPolicy({
      ...(await queue.explain()).policy,
      ...limits,
      ...optionsOf(options.caps),
    });
  };
}

async function run(world: World, { options, steps }: QueueProgram): Promise<void> {
  const { perSecond, slots, keyPerSecond, caps, ...shared } = options;
  const perKey = { concurrency: slots, rate: rateOf(keyPerSecond) };
  const limits = {
    rate: rateOf(perSecond),
    perKey,
    key: String,
    tenant: String,
    ...optionsOf(caps),
  };
  const definition = { ...define.queue("jobs", { ...shared, ...limits }) } as Definition;
  // Each job gets its key and tenant from the options of `add`, or has none, as in an older release.
  // `policyOf` remembers the policy that has both functions.
  policyOf(definition);
  Object.assign(definition, { key: undefined, tenant: undefined });
  const [queue, ledger] = [world.q.queue(definition), new Ledger(world, options)];
  const [operator, workers] = [new Operator(ledger, queue), new Workers(ledger, definition)];
  const changeLimits = limitChanger(ledger, queue);
  const perform = async (step: Step, view: View): Promise<unknown> => {
    switch (step.do) {
      case "add":
        return await operator.add(step.options, view);
      case "echo":
        return await operator.add(
          { ...step.options, replace: true },
          needsView(step, ledger) ? view : new Map(),
        );
      case "override":
      case "setPolicy":
        return await changeLimits(step);
      case "omit":
        return await omit(world, step.part);
      case "work":
        return await workers.start(step.options);
      case "claim":
        return await workers.claim(step.options);
      case "complete":
      case "fail":
      case "release":
      case "extend":
        return await workers.settle(step.do, step.which);
      case "cancel":
        return await operator.cancel(step.which, step.options.byId, view);
      case "edit":
        return await operator.edit(step.which);
      case "retry":
        return await operator.retry(step.which, step.options.byId, view);
      case "cancelAll":
        return await operator.cancelAll(step.state, view, step.tenant);
      case "deleteQueue":
        // A deletion may or may not remove the changed limits.
        if (ledger.changedAt > 0) {
          await changeLimits({ do: "override", options: {} });
          await changeLimits({ do: "setPolicy", options });
        }
        return await operator.deleteQueue();
      case "delete":
        return await operator.delete(step.which, view);
      case "retryAll":
        return await operator.retryAll(view, step.tenant);
      case "pause":
        await queue.pause(only(step.tenant));
        if (step.tenant) return ledger.pausedTenants.set(step.tenant, world.now());
        return (ledger.pausedAt = Math.min(ledger.pausedAt, world.now()));
      case "resume":
        if (step.tenant) ledger.pausedTenants.delete(step.tenant);
        else ledger.pausedAt = Infinity;
        return await queue.resume(only(step.tenant));
      case "stop":
      case "close":
      case "kill":
      case "pauseProcess":
        return workers.fault(step);
      case "wait":
      case "burst":
      case "addMany":
      case "backlog":
        return undefined;
    }
  };
  const look = async (): Promise<View> => {
    // Lets everything happen that is due now.
    await world.advance(0);
    return await world.wait("list", checkViews(ledger, operator, queue));
  };
  let view: View = new Map();
  for (const step of steps) {
    if (needsView(step, ledger)) view = await look();
    world.note(step.do, step);
    if (step.do === "wait") await world.advance(step.ms);
    else if (step.do === "backlog") await checkShares(world, step.options);
    else if (step.do === "burst") await checkBurst(world, step);
    else if (step.do === "addMany") await checkList(world, step.jobs);
    else await world.wait(step.do, perform(step, view));
    if (step.do === "wait" && step.ms >= WAKE_MS)
      checkIdle(ledger, workers, step.ms, [view, await look()]);
  }
  world.note("the queue drains");
  workers.isHealthy = true;
  for (const tenant of [undefined, ...TENANTS])
    await world.wait("resume", perform({ do: "resume", tenant }, view));
  await checkHangs(ledger, workers, queue);
  workers.endHangs();
  await world.wait("work", workers.start({ concurrency: 8 }));
  const isEmpty = async (): Promise<boolean> => {
    const explanation = await world.wait("explain", queue.explain());
    return UNFINISHED.every((state) => explanation[state] === 0);
  };
  // The lowest rate starts about one job a second.
  const realMs = 60_000 + 1_100 * (await look()).size;
  const hasDrained = await world.until(isEmpty, ledger.isExact ? DRAIN_MS : realMs);
  view = await look();
  const left = (): string => [...view].map(([{ n }, { state }]) => `${n} ${state}`).join(", ");
  world.check("accepted-work-ends", hasDrained, left);
  await checkEnds(ledger, view);
  await world.wait("result and follow", Promise.all(operator.observers));
}

swarmTest("[QUE-3] random programs keep the promises of the queue", {
  features: FEATURES,
  generate,
  run,
});

deploymentSwarm("a queue", (q, options) => {
  const handle = options
    ? q.queue(define.queue<Item>("deployed", options))
    : q.queue<Item>("deployed");
  return {
    handle,
    add: (item) => handle.add(item, { tenant: item.tenant }),
    work: (run, given) => handle.work(run, given),
  };
});
