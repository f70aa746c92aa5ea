/**
 * Generates a valid history from a seed, with concurrent clients, lost replies, watches, leases,
 * locks and members. The checker must accept each history and reject its mutations. The store is
 * `reference-model.ts`.
 *
 * Source: the structure follows Jepsen's generators.
 */
import type { HistoryEvent } from "../../../src/testing/checker/history/history.ts";
import { KeyspaceClients } from "./keyspace-clients.ts";
import { Owners } from "./owners.ts";
import { RegisterClients } from "./registers.ts";
import { World } from "./world.ts";

export interface WorkloadOptions {
  readonly seed: number;
  /** If true, every call gets a reply. Defaults to false. */
  readonly lossless?: boolean | undefined;
  /** If true, most keyspace calls involve leases. Defaults to false. */
  readonly leasing?: boolean | undefined;
  /** The number of calls per client. Defaults to 8. */
  readonly calls?: number | undefined;
  /** The number of clients of each kind. Defaults to 3. */
  readonly clients?: number | undefined;
}

/** Returns the events of one valid history. */
export function validHistory(options: WorkloadOptions): readonly HistoryEvent[] {
  const { seed, lossless = false, leasing = false, calls = 8, clients = 3 } = options;
  const world = new World({ seed, lossless });
  const keyspace = new KeyspaceClients(world, 4, leasing);
  const registers = new RegisterClients(world, 2);
  const lock = new Owners(world, { name: "orders", primitive: "lock" });
  const election = new Owners(world, { name: "poller", primitive: "election" });
  for (let each = 1; each <= clients; each++) {
    keyspace.client(`c${each}`, calls);
    registers.client(`r${each}`, calls);
    lock.process(`l${each}`, Math.ceil(calls / 3));
    election.process(`e${each}`, Math.ceil(calls / 4));
  }
  keyspace.watcher("w1", calls);
  keyspace.watcher("w2", calls);
  election.observer("o1", calls);
  for (const member of ["m1", "m2"]) keyspace.member(member, Math.ceil(calls / 2));
  world.after(world.delay() * 4, () => fault(world, "cut", "cut m1 off"));
  world.run();
  return world.events;
}

function fault(world: World, name: string, what: string): void {
  world.record({ type: "fault", fault: name, what, phase: "begin" });
  world.after(world.delay() * 4, () =>
    world.record({ type: "fault", fault: name, what, phase: "end" }),
  );
}
