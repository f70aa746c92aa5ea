/**
 * What a driver makes its machines with: the one place where a simulation can put in a machine that makes a known mistake, to
 * show that it would be found. Nothing else passes any but `MAKERS`, or names this file.
 */
import type { Durable } from "../raft/core.ts";
import type { RaftOptions } from "../raft/options.ts";
import type { Raft } from "../raft/raft.ts";
import { startRaft } from "../raft/raft.ts";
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
