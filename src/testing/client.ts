/** What a simulated process reaches the backend with: the product's own remote backend and SDK, on its machine's time. */
import type { Identity } from "../contract/layer.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { optimistic } from "../backends/optimistic/pump.ts";
import { keyspaceTime } from "../backends/optimistic/time.ts";
import type { RemoteOptions } from "../backends/remote/remote.ts";
import { openRemote, REMOTE_GUARANTEE } from "../backends/remote/remote.ts";
import { Quorate } from "../sdk/quorate.ts";
import type { Machine } from "./simulator/machine.ts";
import type { SimNetwork } from "./simulator/network.ts";
import { CLIENT_PORT } from "./simulator/network.ts";

/** As `connect` has it. */
export const SESSION_TTL_MS = 10_000;

export interface ClientParts {
  readonly machine: Machine;
  readonly network: SimNetwork;
  /** The names of the machines that serve. */
  readonly servers: readonly string[];
  readonly identity: Identity;
  readonly sessionTtlMs: number;
  /** What its keyspace is looked at through. */
  readonly through?: ((keyspace: Keyspace) => Keyspace) | undefined;
}

/** Connects from `machine`. Rejects with UNAVAILABLE if nobody answers in time. */
export async function connectTo(parts: ClientParts, signal?: AbortSignal): Promise<Quorate> {
  const { machine, network, servers, identity, sessionTtlMs, through = (same) => same } = parts;
  const { clock, random: entropy } = machine;
  const options: RemoteOptions = {
    addresses: servers.map((host) => ({ kind: "tcp", host, port: CLIENT_PORT })),
    network: network.of(machine),
    clock,
    entropy,
    label: `quorate://${servers.join()}`,
    guarantee: REMOTE_GUARANTEE,
    program: identity.service,
    evaluate: evaluateHere(machine),
  };
  const keyspace = through(await openRemote(options, signal));
  return new Quorate(keyspace, { identity, sessionTtlMs, clock, entropy });
}

/** Evaluates on `machine` what the backend does not know. */
export function evaluateHere({ clock, random }: Machine): NonNullable<RemoteOptions["evaluate"]> {
  return (keyspace, procedure, args, options) => {
    const time = keyspaceTime(keyspace, clock);
    return optimistic(keyspace, { clock, entropy: random, ...time })(procedure, args, options);
  };
}
