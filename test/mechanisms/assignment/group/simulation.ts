/**
 * Simulates a group while its members and servers are killed, paused and partitioned. The members
 * also stop and start, and their callbacks fail, return early and are slow to end.
 */
import { group } from "../../../../src/mechanisms/assignment/group/group.ts";
import type { OwnedPartition } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { Ledger } from "./ledger.ts";

const WEIGHTS = { a: 1, b: 1, c: 2 };
const PARTITIONS = 8;
const SESSION_TTL_MS = 1_500;
/** The pause before a callback is called again grows to 10 s, and a late join is undone after 10 s. */
const CONVERGENCE_MS = 25_000;

/** Runs one seed, and returns the number of ownerships. Throws `SimulationError` for a violation. */
export async function simulateGroup(seed: number, bug?: Wrap): Promise<number> {
  let ownerships = 0;
  await simulate({ seed, faultsMs: 10_000, smallerRuns: 0 }, (world) => {
    const ledger = new Ledger();
    const names = Object.keys(WEIGHTS);
    const finished = new AbortController();
    /** The name of each member's present run, once the faults have ended. */
    const lastRuns = new Map<string, string>();
    const members = Object.entries(WEIGHTS).map(([name, weight]) =>
      world.process(
        name,
        async ({ q, calm, life }) => {
          const shared = group(wrapped(q, bug), "g", { partitions: PARTITIONS });
          const who = `${name}${life}`;
          const callback = ledger.callback(who, (owned, act) => serve(world, owned, act));
          const run = async (isOver: () => boolean): Promise<void> => {
            const stop = new AbortController();
            const options = { weight, signal: stop.signal, onError: () => {} };
            const { done } = shared.work(callback, options);
            while (!isOver()) await world.sleep(100);
            stop.abort();
            await done;
          };
          while (!calm.aborted) await run(() => calm.aborted || Math.random() < 0.05);
          lastRuns.set(name, who);
          await run(() => finished.signal.aborted);
        },
        { sessionTtlMs: SESSION_TTL_MS },
      ),
    );
    disturb(world, names);
    world.process("observer", async ({ q, calm }) => {
      const check = (): void =>
        world.expect(ledger.violations.length === 0, ledger.violations[0] ?? "");
      const eventually = async (holds: () => unknown, what: string): Promise<void> => {
        for (const endMs = world.elapsedMs + CONVERGENCE_MS; !(await holds()); check()) {
          world.expect(world.elapsedMs < endMs, what);
          await world.sleep(200);
        }
      };
      for (; !calm.aborted; check()) await world.sleep(200);
      const counts = (): string => ledger.counts(...names.map((n) => lastRuns.get(n) ?? "")).join();
      const isSettled = async (): Promise<boolean> =>
        counts() === "2,2,4" && (await q.group("g").explain()).members.length === names.length;
      if (!finished.signal.aborted) await eventually(isSettled, "the group does not converge");
      finished.abort();
      await Promise.all(members.map(({ done }) => done));
      const isEmpty = async (): Promise<boolean> =>
        (await q.kv.range({ prefix: "group/" })).entries.length === 0;
      await eventually(isEmpty, "keys remain after all members have stopped");
      check();
      ownerships = ledger.calls.length;
    });
  });
  return ownerships;
}

async function serve(world: World, { signal }: OwnedPartition, act: () => void): Promise<void> {
  for (; !signal.aborted; await world.sleep(Math.random() * 200)) {
    act();
    if (world.calm.aborted || Math.random() > 0.01) continue;
    if (Math.random() < 0.5) return;
    throw new Error("the work failed");
  }
  for (; Math.random() < 0.6; await world.sleep(Math.random() * 100)) act();
}
