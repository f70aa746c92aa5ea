/** `mesh()` starts a member, and `inspectMesh()` asks one without joining. */
import { Malformed } from "../base/codec.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { id63 } from "../base/ports/entropy.ts";
import { isLoopback } from "../base/ports/network.ts";
import {
  type OptionNames,
  requireCallOptions,
  requireKnownOptions,
} from "../contract/call-options.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { hostCipher } from "../host/mesh-cipher.ts";
import { externalHosts, hostDial, hostTransport } from "../host/mesh-transport.ts";
import { type MeshKey, requireKeys, requireName, requireTags } from "../mesh/arguments.ts";
import { decode } from "../mesh/codec.ts";
import { Discovery, type MeshRegistry } from "../mesh/discovery.ts";
import { EXPLAIN, explanationCodec, type MeshExplanation } from "../mesh/explanation.ts";
import { meshHandle, REQUEST_TIMEOUT_MS } from "../mesh/handle.ts";
import { LocalMember } from "../mesh/local-member.ts";
import type { Mesh } from "../mesh/mesh.ts";
import { Outbound } from "../mesh/net/outbound.ts";
import { Wire } from "../mesh/net/wire.ts";
import { awaitAnswer } from "../mesh/requests.ts";
import {
  formatHostPort,
  parseHostPort,
  type HostPort,
  type MeshEndpoint,
  type MeshTransport,
} from "../mesh/transport.ts";
import { invalid, requireInteger } from "../structures/arguments.ts";
import type { Logger } from "./connect.ts";
import { simulatedBy } from "./environment.ts";
import { safeLogger } from "./user-code.ts";

const MESH_NAME_BYTES_MAX = 64;

export interface MeshOptions {
  /** Unique in the mesh. A restart with the same name replaces the old start. Default: the address. */
  readonly name?: string | undefined;
  /** The `host:port` for both UDP and TCP. Default: a free port on 127.0.0.1. */
  readonly listen?: string | undefined;
  /**
   * The `host:port` at which the others reach this member. Default: `listen`. If that has the host
   * 0.0.0.0 or [::], the default host is the machine's only IPv4 address.
   */
  readonly advertise?: string | undefined;
  /** Describes the member to the others. At most 32 tags with 512 bytes. */
  readonly tags?: Readonly<Record<string, string>> | undefined;
  /** The `host:port` of some members. A DNS name stands for all its addresses. */
  readonly seeds?: readonly string[] | undefined;
  /** A registry, as from `q.registry(name)`. The member adds its address, and tries the others. */
  readonly registry?: MeshRegistry | undefined;
  /** Authenticate and encrypt all messages. The member sends with the first key, and accepts all. */
  readonly keys?: readonly MeshKey[] | undefined;
  /** Allows addresses beyond loopback without `keys`. Any sender can then control the mesh. */
  readonly insecure?: boolean | undefined;
  /**
   * `"udp"` falls back to TCP. `"tcp"` uses no UDP. All members need the same. Default: `"udp"`.
   */
  readonly transport?: "udp" | "tcp" | MeshTransport | undefined;
  /** The time between two probes, in ms. Gossip and failure detection scale with it. Default 1,000. */
  readonly probeIntervalMs?: number | undefined;
  /** Gets warnings, such as for a wrong key, or for seeds and members that do not answer. */
  readonly logger?: Logger | undefined;
}

const OPTIONS: OptionNames<MeshOptions> = {
  name: true,
  listen: true,
  advertise: true,
  tags: true,
  seeds: true,
  registry: true,
  keys: true,
  insecure: true,
  transport: true,
  probeIntervalMs: true,
  logger: true,
};

/**
 * Starts a member of the mesh `meshName`. Waits up to 3 s for another member. If none answers, the
 * member starts alone and keeps trying, and its `joined` says why.
 *
 * Errors (all definite): INVALID, ADDRESS_IN_USE, and CONFIG for an address that cannot be used.
 */
export async function mesh(meshName: string, options: MeshOptions = {}): Promise<Mesh> {
  const object = `mesh ${requireName("mesh", "the name", meshName, MESH_NAME_BYTES_MAX)}`;
  const { keys, tags, seeds, transport } = readOptions(object, options);
  const { listen, registry, probeIntervalMs } = options;
  const simulated = simulatedBy(transport);
  const { clock, random } = simulated ?? { clock: hostClock, random: hostEntropy };
  const isLoopbackOnly = keys.length === 0 && options.insecure !== true && simulated === undefined;
  if (isLoopbackOnly) requireLoopback(object, listen, options.advertise);
  let member: LocalMember | undefined;
  const endpoint = await transport.listen(listen, {
    packet: (bytes) => member?.receivePacket(bytes),
    accept: (stream) => {
      if (member?.signal.aborted === false) return member.connections.accept(stream);
      stream.destroy();
      return { received: () => {}, drained: () => {}, closed: () => {} };
    },
  });
  try {
    // A user's transport may have chosen another address.
    if (isLoopbackOnly) requireLoopback(object, endpoint.address);
    const address = await advertised(object, options.advertise, endpoint);
    const me = { name: options.name ?? address, startId: id63(random).toString(36), address, tags };
    const wire = new Wire(meshName, keys, hostCipher, random);
    const logger = safeLogger(options.logger);
    const warn = (message: string): void => logger?.warn(message);
    member = new LocalMember({ me, wire, endpoint, clock, random, probeIntervalMs, warn });
  } catch (error) {
    await endpoint.close();
    throw error;
  }
  const discovery = new Discovery(member, { seeds, registry, isLoopbackOnly });
  const handle = meshHandle(member, discovery);
  await discovery.start();
  return handle;
}

export interface InspectMeshOptions extends CallOptions {
  /** The first is used. The member must accept it. */
  readonly keys?: readonly MeshKey[] | undefined;
}

/**
 * Asks the member at `address` for its explanation, which has its view. It does not join the mesh.
 * Cost: 3 round trips. Errors: INVALID, TIMEOUT, ABORTED, PROTOCOL, and UNAVAILABLE with the cause,
 * such as another key or the name of another mesh.
 */
export async function inspectMesh(
  meshName: string,
  address: string,
  options: InspectMeshOptions = {},
): Promise<MeshExplanation> {
  const object = `mesh ${requireName("mesh", "the name", meshName, MESH_NAME_BYTES_MAX)} at ${address}`;
  requireAddress(object, "the address", address, 1);
  requireCallOptions(object, options, { keys: true });
  const { timeoutMs = REQUEST_TIMEOUT_MS, signal } = options;
  const keys = options.keys === undefined ? [] : requireKeys(object, options.keys);
  const wire = new Wire(meshName, keys, hostCipher, hostEntropy);
  const connection = new Outbound(wire, { name: "", startId: "", address: "" }, hostDial, {
    address,
  });
  try {
    const reply = await awaitAnswer({ object, clock: hostClock, timeoutMs, signal }, (done) =>
      connection.call(EXPLAIN, new Uint8Array(0), done),
    );
    return decode(explanationCodec, reply);
  } catch (error) {
    if (QuorateError.is(error, "UNAVAILABLE")) {
      const remedy = "Check the address, the name of the mesh and the key.";
      throw new QuorateError({ ...error.failure, remedy }, error.cause);
    }
    if (!(error instanceof Malformed)) throw error;
    const remedy = "Use the same release as the member.";
    throw fail("PROTOCOL", { object, what: "the answer cannot be read", remedy }, error);
  } finally {
    connection.close("was asked");
  }
}

function readOptions(object: string, options: MeshOptions) {
  requireKnownOptions(object, options, OPTIONS);
  const { name, listen, advertise, seeds = [], registry, insecure, logger } = options;
  const { transport = "udp", probeIntervalMs = 1_000 } = options;
  if (name !== undefined) requireName(object, "name", name);
  if (listen !== undefined) requireAddress(object, "listen", listen, 0);
  if (advertise !== undefined) requireAddress(object, "advertise", advertise, 1);
  if (!Array.isArray(seeds)) throw invalid(object, "seeds", seeds, 'a list such as ["web:7946"]');
  for (const seed of seeds) requireAddress(object, "a seed", seed, 1);
  requireInteger(object, "probeIntervalMs", probeIntervalMs, 10, 60_000);
  if (registry !== undefined && typeof registry?.view !== "function")
    throw invalid(object, "registry", registry, "the result of q.registry(name)");
  if (insecure !== undefined && typeof insecure !== "boolean")
    throw invalid(object, "insecure", insecure, "true or false");
  if (logger !== undefined && typeof logger?.warn !== "function")
    throw invalid(object, "logger", logger, "an object with a method warn, such as console");
  const isBuiltIn = transport === "udp" || transport === "tcp";
  if (!isBuiltIn && typeof transport?.listen !== "function")
    throw invalid(object, "transport", transport, '"udp", "tcp" or a MeshTransport');
  return {
    keys: options.keys === undefined ? [] : requireKeys(object, options.keys),
    tags: requireTags(object, options.tags ?? {}),
    seeds: seeds as readonly string[],
    transport: isBuiltIn ? hostTransport(transport) : transport,
  };
}

function requireAddress(object: string, what: string, given: unknown, portMin: number): HostPort {
  const parsed = parseHostPort(given);
  if (parsed !== undefined && parsed.port >= portMin) return parsed;
  throw invalid(object, what, given, 'a host and a port, such as "10.0.0.4:7946" or "[::1]:7946"');
}

function requireLoopback(object: string, ...addresses: (string | undefined)[]): void {
  for (const address of addresses) {
    if (address === undefined || isLoopback(parseHostPort(address)?.host ?? "")) continue;
    const what = `has no keys, and ${address} can be reached from other machines`;
    const remedy =
      "Give keys. If the network is private and trusted, insecure: true allows it without.";
    throw fail("CONFIG", { object, what, remedy });
  }
}

/** Returns the member's address, with an IP address in place of a DNS name. */
async function advertised(
  object: string,
  advertise: string | undefined,
  endpoint: MeshEndpoint,
): Promise<string> {
  const { host, port } = requireAddress(object, "the address", advertise ?? endpoint.address, 1);
  const isAny = host === "0.0.0.0" || host === "::";
  const found = isAny ? externalHosts() : await endpoint.resolve(host).catch(() => []);
  // A name such as localhost has an IPv4 and an IPv6 address.
  const ipv4 = found.filter((each) => !each.includes(":"));
  const [only, ...others] = new Set(ipv4.length > 0 ? ipv4 : found);
  if (only !== undefined && others.length === 0) return formatHostPort({ host: only, port });
  const what = `cannot tell its own address: ${host} stands for ${found.join(", ") || "none"}`;
  throw fail("CONFIG", { object, what, remedy: "Give advertise, with this member's IP address." });
}
