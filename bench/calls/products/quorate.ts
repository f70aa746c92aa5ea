/** Quorate's side of each load. It uses only the public API, so it runs on any build. */
import { must } from "../../../src/base/assert.ts";
import type * as Sdk from "../../../src/sdk/index.ts";
import { KEEP_MS } from "../../workload.ts";
import { LOADS } from "../plan.ts";
import { type Client, CONCURRENCY, type Context, HOT_KEY, type Job, LIMIT } from "./product.ts";

type Calls = Omit<Client, "close">;

/** An overloaded backend must show as a low rate, and not as an outage. */
const PATIENT = { timeoutMs: 60_000 };
const TENANTS = { tenant: (job: Job) => job.tenant, perTenant: { concurrency: 10 } };

const CALLS = {
  limit: limitCalls,
  once: onceCalls,
  lock: lockCalls,
  add: jobCalls,
  bulk: jobCalls,
};

export async function open(context: Context): Promise<Client> {
  const { connect } = (await import(must(context.entry, "a build has an entry"))) as typeof Sdk;
  const q = await connect(context.url, { accept: "best-effort" });
  return { ...CALLS[LOADS[context.load].kind](q, context), close: () => q.close() };
}

function limitCalls(q: Sdk.Quorate, { name, load }: Context): Calls {
  // One call is refilled per hour, so `remaining` counts the calls.
  const limit = q.limit(name, { rate: "1/h", burst: LIMIT, onOutage: "closed" });
  const call = async (key: string): Promise<void> => requireOk(await limit.allow(key, PATIENT));
  if (load !== "hot-limit") return { call };
  return {
    call,
    unfinished: async (operations) => operations - (LIMIT - (await limit.get(HOT_KEY)).remaining),
  };
}

function onceCalls(q: Sdk.Quorate, { name, perform }: Context): Calls {
  const once = q.once(name, { keepMs: KEEP_MS, onUnknown: "rerun" });
  return {
    call: async (key) => requireOk(await once.run(key, perform)),
    unfinished: async (operations) => operations - (await once.explain()).keys,
  };
}

function lockCalls(q: Sdk.Quorate, { name, hold }: Context): Calls {
  return { call: (key) => q.lock([name, key]).run(({ token }) => hold(token)) };
}

function jobCalls(q: Sdk.Quorate, { name, load, newJob, newJobs, handle, fail }: Context): Calls {
  const queue = q.queue<Job>(name, LOADS[load].hasTenants === true ? TENANTS : {});
  queue.work((job) => handle(job.payload), { concurrency: CONCURRENCY, onError: fail });
  const add = (id: string): Promise<unknown> =>
    queue.add(newJob(), id === "" ? PATIENT : { ...PATIENT, id });
  const addMany = (): Promise<unknown> => {
    const jobs = newJobs().map((payload) => ({ payload }));
    return queue.addMany(jobs, PATIENT);
  };
  return {
    call: load === "bulk" ? addMany : add,
    unfinished: async () => {
      const { ready, delayed, running, failed } = await queue.explain();
      return ready + delayed + running + failed;
    },
  };
}

function requireOk(result: { readonly ok: boolean }): void {
  if (!result.ok) throw new Error(`a call was refused: ${JSON.stringify(result)}`);
}
