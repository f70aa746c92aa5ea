/** Options for the Raft core: limits, timeouts in ticks, and a source of randomness. */
import { fail } from "../../base/errors.ts";
import type { MemberId } from "./messages.ts";

export interface RaftOptions {
  readonly id: MemberId;
  /** Returns a uniform integer in [0, bound). Used to randomise election timeouts. */
  readonly random: (bound: number) => number;
  /**
   * The minimum election timeout n, in ticks. Each timeout is drawn from [n, 2n). A lower value
   * gives faster failover but more spurious elections under load. Must exceed `heartbeatTicks`.
   * Default 10.
   */
  readonly electionTicks?: number | undefined;
  /** Ticks between heartbeats. Default 1. */
  readonly heartbeatTicks?: number | undefined;
  /** Maximum bytes of entries per message. A larger entry is sent by itself. Default 1 MiB. */
  readonly appendBytesMax?: number | undefined;
  /**
   * Maximum append messages in flight per follower. A higher value hides latency but uses more
   * memory. Default 256.
   */
  readonly inflightMessagesMax?: number | undefined;
  /** Maximum bytes of entries in flight per follower. Default 16 MiB. */
  readonly inflightBytesMax?: number | undefined;
  /** Maximum bytes of uncommitted entries before the leader rejects proposals. Default 64 MiB. */
  readonly uncommittedBytesMax?: number | undefined;
  /** Maximum bytes of unflushed entries before a follower drops appends. Default 64 MiB. */
  readonly unwrittenBytesMax?: number | undefined;
  /** Maximum bytes of entries handed to the host and not yet applied. Default 16 MiB. */
  readonly applyBytesMax?: number | undefined;
  /**
   * Maximum number of reads waiting for confirmation. Further reads are rejected. Default 16,384.
   */
  readonly readsMax?: number | undefined;
}

export type ResolvedOptions = { readonly [K in keyof RaftOptions]-?: NonNullable<RaftOptions[K]> };

/** Fills in the defaults. Throws CONFIG if the options are invalid. */
export function resolveRaftOptions(options: RaftOptions): ResolvedOptions {
  const electionTicks = options.electionTicks ?? 10;
  const heartbeatTicks = options.heartbeatTicks ?? 1;
  const resolved = {
    id: options.id,
    random: options.random,
    electionTicks,
    heartbeatTicks,
    appendBytesMax: options.appendBytesMax ?? 1 << 20,
    inflightMessagesMax: options.inflightMessagesMax ?? 256,
    inflightBytesMax: options.inflightBytesMax ?? 16 << 20,
    uncommittedBytesMax: options.uncommittedBytesMax ?? 64 << 20,
    unwrittenBytesMax: options.unwrittenBytesMax ?? 64 << 20,
    applyBytesMax: options.applyBytesMax ?? 16 << 20,
    readsMax: options.readsMax ?? 16_384,
  };
  const wrong = (what: string): never => {
    throw fail("CONFIG", {
      object: `raft member ${options.id}`,
      what,
      remedy: "Correct the cluster's options.",
    });
  };
  if (!Number.isSafeInteger(options.id) || options.id < 1) wrong("id must be a positive integer");
  if (heartbeatTicks < 1 || electionTicks <= heartbeatTicks)
    wrong("electionTicks must be greater than heartbeatTicks, which must be at least 1");
  for (const [name, value] of Object.entries(resolved)) {
    if (name.endsWith("Max") && !(Number.isSafeInteger(value) && (value as number) > 0))
      wrong(`${name} must be a positive integer`);
  }
  return resolved;
}
