/**
 * Connects a simulated process to the servers. Uses the production SDK and remote backend with the
 * simulated machine's clock.
 */
import type { Clock } from "../base/ports/clock.ts";
import type { Identity } from "../contract/layer.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { openRemote, REMOTE_GUARANTEE, type RemoteOptions } from "../backends/remote/remote.ts";
import { Quorate } from "../sdk/quorate.ts";
import type { Machine } from "./simulator/machine.ts";
import { CLIENT_PORT, type SimNetwork } from "./simulator/network.ts";

/** The same default as in `connect`. */
export const SESSION_TTL_MS = 10_000;

export interface ClientParts {
  readonly machine: Machine;
  readonly network: SimNetwork;
  /** The machine names of the servers. */
  readonly servers: readonly string[];
  readonly identity: Identity;
  readonly sessionTtlMs: number;
  /** Default: the clock of `machine`. */
  readonly clock?: Clock | undefined;
  readonly pingAfterMs?: number | undefined;
  /** Wraps the client's keyspace, for example to record its calls. */
  readonly through?: ((keyspace: Keyspace) => Keyspace) | undefined;
}

/** Connects from `machine`. Rejects with UNAVAILABLE if no server replies in time. */
export async function connectTo(parts: ClientParts): Promise<Quorate> {
  const { machine, network, servers, identity, sessionTtlMs, through = (same) => same } = parts;
  const [{ clock = machine.clock, pingAfterMs }, entropy] = [parts, machine.random];
  const options: RemoteOptions = {
    addresses: servers.map((host) => ({ kind: "tcp", host, port: CLIENT_PORT })),
    network: network.of(machine),
    clock,
    entropy,
    label: `quorate://${servers.join()}`,
    guarantee: REMOTE_GUARANTEE,
    program: identity.service,
    pingAfterMs,
  };
  const keyspace = through(await openRemote(options));
  return new Quorate(keyspace, { identity, sessionTtlMs, clock, entropy });
}
