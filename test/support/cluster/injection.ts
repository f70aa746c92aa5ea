/**
 * The hooks that inject a bug into every member or client of a simulated cluster. The bugs
 * themselves are in `../injected-bugs/`.
 *
 * Where possible, a bug is a wrapper around the disk, the network or the driver. Other bugs override
 * a Raft or replica rule through `driver/factories.ts`. Production code cannot enable either kind.
 */
import type { Prng } from "../../../src/base/prng.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { FACTORIES, type Factories } from "../../../src/store/driver/factories.ts";
import type { Peers } from "../../../src/store/driver/peers.ts";
import type { Disk } from "../../../src/base/ports/disk.ts";
import { startRaft } from "../../../src/store/raft/raft.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";
import type { ReplicaParts } from "../../../src/store/replica/inputs.ts";
import { Replica } from "../../../src/store/replica/replica.ts";
import { REPLICA_RULES, type ReplicaRules } from "../../../src/store/replica/rules.ts";

/** The behaviour of the clients and of the resource that their locks protect. */
export interface ClientRules {
  /** If true, a waiter checks that it is still in the queue before it takes the lock. */
  readonly rechecksQueue: boolean;
  /** If true, a client measures a lease's TTL from the renewal request, not from the reply. */
  readonly countsFromRequest: boolean;
  /**
   * If true, the resource rejects a fencing token that is lower than the highest token it has seen.
   */
  readonly resourceChecks: boolean;
}

export const CLIENT_RULES: ClientRules = {
  rechecksQueue: true,
  countsFromRequest: true,
  resourceChecks: true,
};

/** The changes that make up one injected bug. Omitted parts behave correctly. */
export interface Injection {
  readonly raft?: Partial<Rules>;
  readonly replica?: Partial<ReplicaRules>;
  readonly clients?: Partial<ClientRules>;
  parts?(parts: ReplicaParts): ReplicaParts;
  disk?(disk: Disk, random: Prng): Disk;
  peers?(peers: Peers): Peers;
  driver?(driver: Driver, random: Prng): Driver;
}

/** Returns factories that create the Raft and replica state machines with the injected bug. */
export function factoriesFor(injection: Injection | undefined): Factories {
  if (injection === undefined) return FACTORIES;
  const { raft, replica } = injection;
  return {
    raft: (options, durable) => startRaft(options, durable, { ...RULES, ...raft }),
    replica: (parts) =>
      new Replica(injection.parts?.(parts) ?? parts, { ...REPLICA_RULES, ...replica }),
  };
}
