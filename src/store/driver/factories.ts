/**
 * Factories for a driver's state machines. This is the only place where a simulation can inject a
 * bug to prove that the tests find it. All other code uses `FACTORIES` through `openDriver`.
 */
import type { Durable } from "../raft/core.ts";
import type { RaftOptions } from "../raft/options.ts";
import { startRaft, type Raft } from "../raft/raft.ts";
import type { ReplicaParts } from "../replica/inputs.ts";
import { Replica } from "../replica/replica.ts";

export interface Factories {
  raft(options: RaftOptions, durable: Durable): Raft;
  replica(parts: ReplicaParts): Replica;
}

export const FACTORIES: Factories = {
  raft: (options, durable) => startRaft(options, durable),
  replica: (parts) => new Replica(parts),
};
