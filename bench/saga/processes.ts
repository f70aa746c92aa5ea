/** The processes that run one product in the `saga` benchmark. */
import assert from "node:assert/strict";
import { median } from "../../tools/figures/rows.ts";
import type { Commands } from "../clients/saga.ts";
import { startChild } from "../child.ts";
import type { ProductName, Workload } from "./product.ts";

export interface SagaProcess {
  readonly pid: number;
  request<Name extends keyof Commands>(
    command: [Name, ...Parameters<Commands[Name]>],
  ): ReturnType<Commands[Name]>;
}

export interface Figures {
  readonly perSecond: number;
  readonly latencyMs: number;
}

/** Starts the processes, passes them to `use`, and kills them. */
export async function withProcesses<T>(
  product: ProductName,
  { url, processes }: { readonly url: string; readonly processes: number },
  use: (all: readonly SagaProcess[]) => Promise<T>,
): Promise<T> {
  const all = await Promise.all(Array.from({ length: processes }, () => startChild("saga.js", [])));
  try {
    const open = (at: number): unknown =>
      all[at]?.request(["open", product, { url, at, processes }]);
    // The first process creates the schema.
    await open(0);
    await Promise.all(all.slice(1).map((_, at) => open(at + 1)));
    return await use(all as SagaProcess[]);
  } finally {
    for (const each of all) each.stop();
  }
}

/** Measures one round, which lasts until its last run has returned. Fails if a step ran twice. */
export async function measure(
  all: readonly SagaProcess[],
  inFlight: number,
  seconds: number,
  workload: Workload = "run",
): Promise<Figures> {
  const active = all.slice(0, inFlight);
  const callers = Math.ceil(inFlight / active.length);
  const began = performance.now();
  const calls = await Promise.all(
    active.map((p) => p.request(["call", callers, seconds * 1_000, workload])),
  );
  const runs = calls.reduce((sum, each) => sum + each.runs, 0);
  const perSecond = (1_000 * runs) / (performance.now() - began);
  const tallies = await Promise.all(all.map((each) => each.request(["tally"])));
  const extraSteps = tallies.reduce((sum, each) => sum + each.steps - each.dueSteps, 0);
  assert.equal(extraSteps, 0, `${extraSteps} steps ran more than once`);
  return { perSecond, latencyMs: median(calls.map((each) => each.latencyMs)) };
}
