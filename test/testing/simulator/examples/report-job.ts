/** The example of docs/guide/simulation.md: a job that holds a lock while faults occur. */
import { setTimeout } from "node:timers/promises";
import { simulate, type Incarnation, type Resource, type Simulated } from "quorate/testing";

/** Your code: adds rows to a report, one worker at a time. */
async function addRows({ q, calm }: Incarnation, report: Resource): Promise<void> {
  while (!calm.aborted) {
    const held = await q.lock("report").acquire();
    for (let row = 0; row < 3; row++) {
      await setTimeout(1_000 + Math.random() * 1_000); // the work
      if (held.signal.aborted) break; // this worker has lost the lock
      const written = await report.write(held, `row ${row}`);
      if (!written.ok) break; // another worker holds the lock now
    }
    await held.release();
  }
}

/** Simulates three workers. If `guard` is set, the report checks fencing tokens. */
export function workers(guard: boolean, runs: number): Promise<Simulated> {
  return simulate({ seed: 1, runs }, (world) => {
    const report = world.resource("report", { guard });
    for (const name of ["a", "b", "c"]) world.process(name, (self) => addRows(self, report));
  });
}
