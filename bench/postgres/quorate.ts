/** Quorate's side of each row. It uses only the public API. */
import { randomUUID } from "node:crypto";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { CONCURRENCY } from "../queue-products.ts";
import { KEEP_MS, someUser } from "../workload.ts";
import { type Job, LIMIT, type Load, type LoadContext } from "./load.ts";
import { BULK_JOBS } from "./plan.ts";

/** An overloaded backend must show as a low rate, and not as an outage. */
const PATIENT = { timeoutMs: 60_000 };

export async function open(context: LoadContext): Promise<Load> {
  const q = await connect(context.url, { accept: "best-effort" });
  return { ...loadOf(q, context), close: () => q.close() };
}

function loadOf(q: Quorate, context: LoadContext): Omit<Load, "close"> {
  const { row, newJob, handle, perform, hold, fail } = context;
  switch (row) {
    case "queue":
    case "bulk": {
      const queue = q.queue<Job>("bench");
      queue.work((job) => handle(job.payload), { concurrency: CONCURRENCY, onError: fail });
      const add = (): Promise<unknown> => queue.add(newJob(), PATIENT);
      const bulk = (): { payload: Job }[] =>
        Array.from({ length: BULK_JOBS }, () => ({ payload: newJob() }));
      return {
        call: row === "queue" ? add : () => queue.addMany(bulk(), PATIENT),
        unfinished: async () => {
          const { ready, delayed, running, failed } = await queue.explain();
          return ready + delayed + running + failed;
        },
      };
    }
    case "limit": {
      // One call is refilled per hour, so `remaining` counts the calls.
      const limit = q.limit("bench", { rate: "1/h", burst: LIMIT, onOutage: "closed" });
      return {
        call: async () => requireOk(await limit.allow("all", PATIENT)),
        unfinished: async (operations) => operations - (LIMIT - (await limit.get("all")).remaining),
      };
    }
    case "limits": {
      const limit = q.limit("bench", { rate: "1/h", burst: LIMIT, onOutage: "closed" });
      return { call: async () => requireOk(await limit.allow(someUser(), PATIENT)) };
    }
    case "once": {
      const once = q.once("bench", { keepMs: KEEP_MS, onUnknown: "rerun" });
      return {
        call: async () => requireOk(await once.run(randomUUID(), perform)),
        unfinished: async (operations) => operations - (await once.explain()).keys,
      };
    }
    case "locks":
    case "lock":
      return {
        call: (caller) => {
          const id = row === "lock" ? 0 : caller;
          return q.lock(["bench", id]).run(({ token }) => hold(id, token));
        },
      };
  }
}

function requireOk(result: { readonly ok: boolean }): void {
  if (!result.ok) throw new Error(`a call was refused: ${JSON.stringify(result)}`);
}
