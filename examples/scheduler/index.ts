/** Simulates the service that the scheduled jobs call, and checks its log. */
import { setTimeout as sleep } from "node:timers/promises";
import { startJsonService } from "../json-service.ts";
import type { Example, Outside } from "../runner.ts";
import { TASKS } from "./tasks.ts";

interface Run {
  readonly task: string;
  readonly plannedAt: string;
  readonly attempt: number;
}

const secondNow = (): number => Math.ceil(Date.now() / 1_000);

class Log {
  /** The attempts that have arrived, by task and planned time. */
  readonly attempts = new Map<string, Set<number>>();
  readonly violations: string[] = [];

  add({ task, plannedAt, attempt }: Run): void {
    const run = `${task} at ${plannedAt}`;
    const second = Date.parse(plannedAt) / 1_000;
    if (TASKS.find(({ name }) => name === task)?.runsAt(second) !== true)
      this.violations.push(`${run} was not planned`);
    if (second > secondNow()) this.violations.push(`${run} ran early`);
    const attempts = this.attempts.get(run) ?? new Set();
    if (attempts.has(attempt)) this.violations.push(`${run} has two jobs`);
    this.attempts.set(run, attempts.add(attempt));
  }

  /**
   * Reports the planned runs that have not arrived. `from` and `to` are inclusive Unix times in
   * seconds.
   */
  missing(from: number, to: number): readonly string[] {
    const found: string[] = [];
    for (let second = from; second <= to; second++) {
      const plannedAt = new Date(second * 1_000).toISOString();
      for (const { name, runsAt } of TASKS)
        if (runsAt(second) && !this.attempts.has(`${name} at ${plannedAt}`))
          found.push(`${name} at ${plannedAt} has no job`);
    }
    return found;
  }
}

const scheduler: Example = {
  invariant: "each planned time of 500 schedules has exactly one job",
  processes: 3,
  async begin(): Promise<Outside> {
    const log = new Log();
    // Runs are expected from the moment that all schedules are stored until the load ends.
    let [from, to] = [Infinity, 0];
    const receiver = await startJsonService((path, body) => {
      if (path === "/stored") from = Math.min(from, secondNow() + 1);
      else log.add(body as Run);
    });
    return {
      environment: { RECEIVER: receiver.url },
      load: async (stop) => {
        while (!stop.aborted || from === Infinity) await sleep(100);
        to = Math.max(from, secondNow() - 1);
        while (log.missing(from, to).length > 0) await sleep(100);
      },
      operations: () => log.attempts.size,
      violations: () => log.violations,
      unfinished: () => log.missing(from, to),
      end: receiver.close,
    };
  },
};

export default scheduler;
