/**
 * A store that goes back. Scenarios run side by side, each in a namespace of its own, so that one
 * failover serves all of them.
 */
import { describe, test } from "node:test";
import type { Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";

export interface Stage {
  /** A client that has seen the lost writes. It is cut off from the failover until `reconnect`. */
  readonly q: Quorate;
  /** Resolves when the replica has stopped following. Later writes are lost. */
  readonly detachReplica: () => Promise<void>;
  /** Resolves with a new client of the new primary. */
  readonly failOver: () => Promise<Quorate>;
  /** Lets `q` reach the new primary. */
  readonly reconnect: () => Promise<void>;
}

/** It must await the three steps of the stage, in their order. */
export type Scenario = (stage: Stage) => Promise<void>;

export interface Failover extends Stage, AsyncDisposable {}

const LIMIT_MS = 60_000;

export const eventually = <T>(what: string, holds: () => T | Promise<T>): Promise<unknown> =>
  until(holds, () => what, LIMIT_MS);

/** Rejects if `promise` stays pending, so that one scenario does not hold up the others. */
export async function inTime<T>(what: string, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = (): void => void (isSettled = true);
  promise.then(settled, settled);
  await eventually(what, () => isSettled);
  return await promise;
}

/** Defines one test for each scenario. A step happens when all running scenarios wait for it. */
export function runScenarios(
  title: string,
  skip: string | false,
  open: () => Promise<Failover>,
  scenarios: readonly (readonly [title: string, Scenario])[],
): void {
  let [opening, running, started] = [undefined as Promise<Failover> | undefined, 0, 0];
  const waiting: (() => void)[] = [];
  const release = (): void => {
    if (waiting.length === running) for (const resume of waiting.splice(0)) resume();
  };
  const together = <T>(step: (failover: Failover) => Promise<T>) => {
    let done: Promise<T> | undefined;
    return async (failover: Failover): Promise<T> => {
      await new Promise<void>((resume) => (waiting.push(resume), release()));
      return await (done ??= step(failover));
    };
  };
  const detachReplica = together((each) => each.detachReplica());
  const failOver = together((each) => each.failOver());
  const reconnect = together((each) => each.reconnect());
  describe(title, { skip, concurrency: true, timeout: 4 * LIMIT_MS }, () => {
    for (const [name, scenario] of scenarios)
      test(name, async () => {
        const namespace = `scenario-${started++}`;
        const within = (q: Quorate): Quorate => q.namespace(namespace) as Quorate;
        running++;
        const failover = await (opening ??= open());
        try {
          await scenario({
            q: within(failover.q),
            detachReplica: () => detachReplica(failover),
            failOver: async () => within(await failOver(failover)),
            reconnect: () => reconnect(failover),
          });
        } finally {
          if (--running === 0) await failover[Symbol.asyncDispose]();
          else release();
        }
      });
  });
}
