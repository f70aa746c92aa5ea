/**
 * Simulates transactions that read and append to lists, while processes and servers are killed,
 * paused and partitioned. The history must be strictly serializable.
 */
import { QuorateError } from "../../../../src/base/errors.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { transact } from "../../../../src/mechanisms/agreement/transact/transact.ts";
import type { Transaction } from "../../../../src/mechanisms/agreement/transact/transaction.ts";
import { checkTransactions, type ListOperation, type ListTransaction } from "./checker.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";

const KEYS = ["a", "b", "c", "d"];
/** The clients move to new keys this often, so that lists stay short and keys are often absent. */
const CALLS_PER_GROUP = 12;

type Outcomes = Record<ListTransaction["outcome"], number>;
type Recorded = { -readonly [N in keyof ListTransaction]: ListTransaction[N] };

/** Runs one seed, and counts the attempts by outcome. Throws `SimulationError` for an anomaly. */
export async function simulateTransact(seed: number, bug?: Wrap): Promise<Outcomes> {
  const outcomes = { committed: 0, aborted: 0, unknown: 0 };
  await simulate({ seed, faultsMs: 10_000, smallerRuns: 0 }, (world) => {
    const clients = new Clients(world);
    for (const name of ["p", "q", "r"])
      world.process(name, async ({ q, calm }) => {
        const loop = async (): Promise<void> => {
          while (!calm.aborted) await clients.call(wrapped(q, bug));
        };
        await Promise.all([loop(), loop()]);
        // Some call must read what the last ones wrote.
        await clients.call(q);
      });
    disturb(world, ["p", "q", "r"]);
    world.process("compactor", async ({ calm }) => {
      for (; !calm.aborted; await world.sleep(1_000)) world.fault.compact({ left: 1 });
    });
    world.check("transactions are strictly serializable", () => {
      for (const { outcome } of clients.attempts) outcomes[outcome]++;
      const anomaly = checkTransactions([...clients.attempts, ...clients.snapshots]);
      if (anomaly !== undefined) throw new Error(`${anomaly.rule} ${anomaly.what}`);
    });
  });
  return outcomes;
}

const chance = (share: number): boolean => Math.random() < share;
const parse = (value = "[]"): readonly number[] => JSON.parse(value) as number[];

class Clients {
  readonly attempts: Recorded[] = [];
  /** What each attempt read before its first write. It must be consistent even if it is discarded. */
  readonly snapshots: ListTransaction[] = [];
  readonly #world: World;
  #calls = 0;
  #values = 0;
  #events = 0;

  constructor(world: World) {
    this.#world = world;
  }

  async call(on: OnCommitment): Promise<void> {
    await this.#world.sleep(Math.random() * 200);
    const prefix = `${Math.floor(this.#calls++ / CALLS_PER_GROUP)}/`;
    const isStale = chance(0.1);
    let last: Recorded | undefined;
    const work = async (tx: Transaction): Promise<void> => {
      if (last !== undefined) last.outcome = "aborted";
      const operations: ListOperation[] = [];
      const name = `T${this.attempts.length}`;
      const begunAt = isStale ? 0 : ++this.#events;
      const attempt: Recorded = { name, outcome: "unknown", begunAt, endedAt: 0, operations };
      this.attempts.push((last = attempt));
      do await this.#operate(tx, prefix, operations);
      while (chance(0.6));
      const firstWrite = operations.findIndex(({ kind }) => kind === "append");
      this.snapshots.push({
        ...{ name: `the snapshot of ${name}`, outcome: "committed" },
        ...{ begunAt, endedAt: ++this.#events },
        operations: firstWrite < 0 ? operations : operations.slice(0, firstWrite),
      });
    };
    let outcome: ListTransaction["outcome"] = "committed";
    try {
      await transact(on, work, {
        consistency: isStale ? "serializable" : "linearizable",
        timeoutMs: chance(0.3) ? 1 + Math.random() * 100 : 3_000,
      });
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      outcome = error.outcome === "definite" ? "aborted" : "unknown";
    }
    if (last !== undefined) Object.assign(last, { outcome, endedAt: ++this.#events });
  }

  async #operate(tx: Transaction, prefix: string, operations: ListOperation[]): Promise<void> {
    if (chance(0.5)) await this.#world.sleep(Math.random() * 40);
    if (chance(0.25)) {
      const limit = 1 + Math.floor(Math.random() * KEYS.length);
      const { entries, more } = await tx.range({ prefix }, { limit });
      // A range also reads that the keys between its entries are absent.
      for (const key of KEYS.map((each) => prefix + each)) {
        const values = parse(entries.find((entry) => entry.key === key)?.value);
        operations.push({ kind: "read", key, values });
        if (more && key === entries.at(-1)?.key) break;
      }
      return;
    }
    const key = prefix + KEYS[Math.floor(Math.random() * KEYS.length)];
    const values = parse((await tx.get(key))?.value);
    operations.push({ kind: "read", key, values });
    if (chance(0.5)) return;
    const value = ++this.#values;
    tx.put(key, JSON.stringify([...values, value]));
    operations.push({ kind: "append", key, value });
  }
}
