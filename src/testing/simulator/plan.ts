/**
 * A plan holds the random choices that are made before a run starts. It can be reduced by removing
 * faults or clients, or by shortening the fault phase. A short seed string identifies the reduced
 * plan.
 *
 * Invariants:
 * - I1 The seed and the reductions determine the plan.
 * - I2 Removing one fault does not change the others.
 *
 * Source: TigerBeetle's swarm testing, and Groce et al., "Swarm Testing" (ISSTA 2012). Each seed
 * disables a random subset of the fault kinds, which makes rare combinations more likely.
 */
import { fail } from "../../base/errors.ts";
import { prng, type Prng } from "../../base/prng.ts";
import { WORKER_CLAIM_MS } from "../../mechanisms/kit/holds/claim.ts";

/** Faults of clients and their connections. */
export const CLIENT_FAULTS = [
  "cut",
  "partition",
  "slow-network",
  "pause-client",
  "crash-client",
] as const;
/** Faults of servers. Faults that need several servers do nothing if there is only one. */
export const SERVER_FAULTS = [
  "pause-server",
  "crash-server",
  "stop-server",
  "slow-disk",
  "fail-disk",
  "cut-server",
  "partition-servers",
  "slow-server",
  "pause-leader",
  "crash-leader",
  "stop-leader",
  "transfer",
  "replace-server",
  "compact",
  "power",
] as const;
/** Clock faults, which can affect any machine. */
export const CLOCK_FAULTS = ["jump-clock", "drift-clock"] as const;

export type ClientFault = (typeof CLIENT_FAULTS)[number];
export type ServerFault = (typeof SERVER_FAULTS)[number];
/** The kinds of fault that a simulation can inject. */
export type FaultKind = ClientFault | ServerFault | (typeof CLOCK_FAULTS)[number];

export const FAULT_KINDS: readonly FaultKind[] = [
  ...CLIENT_FAULTS,
  ...SERVER_FAULTS,
  ...CLOCK_FAULTS,
];

/** Faults that force a new election. */
const ELECTION_FAULTS: readonly FaultKind[] = ["crash-leader", "stop-leader", "power"];
/** If `faultsMin` is set, every fourth fault forces a new election. */
const ELECTION_EVERY = 4;

/** A planned fault. */
export interface Fault {
  /** The fault's index in the original plan. */
  readonly number: number;
  readonly kind: FaultKind;
  readonly atMs: number;
  readonly forMs: number;
  /** A random number that selects the target among the machines available at `atMs`. */
  readonly target: number;
  /** A random number that selects the variant, such as the direction of a partition. */
  readonly way: number;
}

export interface Plan {
  readonly seed: number;
  /** The number of servers. */
  readonly servers: number;
  /** The value of `world.clients`. */
  readonly clients: number;
  /** The length of the fault phase, in ms. Afterwards all faults heal. */
  readonly faultsMs: number;
  readonly faults: readonly Fault[];
}

/** The limits within which each run picks its servers, clients and faults. */
export interface PlanSpace {
  readonly kinds: readonly FaultKind[];
  /** Each run picks its number of servers at random from this list. */
  readonly servers: readonly number[];
  /**
   * The minimum number of faults. Default 0. If positive, every fourth fault forces a new election.
   */
  readonly faultsMin?: number | undefined;
  /** The minimum number of clients. Default 1. */
  readonly clientsMin?: number | undefined;
  readonly clientsMax: number;
  /** The length of the fault phase, in ms. */
  readonly faultsMs: number;
}

/**
 * The usual maximum duration of each kind of fault, in ms. Half of the faults last under 10 % of
 * the maximum, and the others at least 30 %.
 */
const DURATION_MAX_MS: Readonly<Record<FaultKind, number>> = {
  cut: 0,
  partition: 20_000,
  "slow-network": 15_000,
  "pause-client": 25_000,
  "crash-client": 10_000,
  "pause-server": 12_000,
  "crash-server": 8_000,
  "stop-server": 4_000,
  "slow-disk": 10_000,
  "fail-disk": 0,
  "cut-server": 0,
  "partition-servers": 12_000,
  "slow-server": 10_000,
  "pause-leader": 8_000,
  "crash-leader": 6_000,
  "stop-leader": 4_000,
  transfer: 0,
  "replace-server": 4_000,
  compact: 0,
  power: 2_000,
  "jump-clock": 0,
  "drift-clock": 0,
};
/** These faults sometimes last this much longer, so that the default claim of a worker expires. */
const OUTLASTING: { readonly kinds: readonly FaultKind[]; readonly ms: number } = {
  kinds: ["partition", "pause-client"],
  ms: WORKER_CLAIM_MS,
};
/** On average, a plan has at most one fault per interval of this length. */
const EVERY_MS = 1_500;

/**
 * Derives a separate random generator for each purpose, named by `use`. Adding a generator
 * therefore does not change the numbers that the others produce.
 */
export function derivePrng(seed: number, use: string): Prng {
  let mix = seed >>> 0;
  for (let at = 0; at < use.length; at++)
    mix = Math.imul(mix ^ use.charCodeAt(at), 0x01000193) >>> 0;
  return prng(mix);
}

/** Generates the plan for `seed`. */
export function drawPlan(seed: number, space: PlanSpace): Plan {
  const { faultsMs, clientsMax, clientsMin = 1, faultsMin = 0 } = space;
  const random = derivePrng(seed, "plan");
  const kinds = space.kinds.filter(() => random.chance(1, 2));
  const clients = clientsMin + random.below(clientsMax - clientsMin + 1);
  const most = Math.max(faultsMin, Math.ceil(faultsMs / EVERY_MS));
  const count = kinds.length === 0 ? 0 : faultsMin + random.below(most - faultsMin + 1);
  const times = Array.from({ length: count }, () => random.below(faultsMs));
  times.sort((a, b) => a - b);
  const unseating = space.kinds.filter((kind) => faultsMin > 0 && ELECTION_FAULTS.includes(kind));
  const faults = times.map((atMs, number) => {
    const unseats = unseating.length > 0 && number % ELECTION_EVERY === ELECTION_EVERY - 1;
    const fault = drawFault(seed, number, atMs, unseats ? unseating : kinds);
    // In a short run, such a fault would leave little time for anything else.
    const hasRoom = Math.max(atMs, OUTLASTING.ms) + OUTLASTING.ms <= faultsMs;
    const outlasts = hasRoom && OUTLASTING.kinds.includes(fault.kind) && random.chance(1, 3);
    return outlasts ? { ...fault, forMs: fault.forMs + OUTLASTING.ms } : fault;
  });
  const servers = derivePrng(seed, "servers").pick(space.servers);
  return { seed, servers, clients, faultsMs, faults };
}

function drawFault(seed: number, number: number, atMs: number, kinds: readonly FaultKind[]): Fault {
  const random = derivePrng(seed, `fault ${number}`);
  const kind = random.pick(kinds);
  const share = random.chance(1, 2) ? random.below(100) / 1_000 : 0.3 + random.below(701) / 1_000;
  const forMs = Math.round(DURATION_MAX_MS[kind] * share);
  return { number, kind, atMs, forMs, target: random.u32(), way: random.u32() };
}

/**
 * Formats a plan as a seed string: the seed, followed by the differences from the original plan.
 */
export function planText(plan: Plan, space: PlanSpace): string {
  const original = drawPlan(plan.seed, space);
  const parts = [String(plan.seed)];
  if (plan.servers !== original.servers) parts.push(`s${plan.servers}`);
  if (plan.clients !== original.clients) parts.push(`c${plan.clients}`);
  if (plan.faultsMs !== original.faultsMs) parts.push(`t${plan.faultsMs}`);
  if (plan.faults.length !== original.faults.length)
    parts.push(`f${plan.faults.map(({ number }) => number).join(".")}`);
  return parts.join("-");
}

/** The maximum number of servers in a simulation. */
export const SERVERS_MAX = 7;
/** The maximum number of clients in a seed string. */
const CLIENTS_MAX = 999;

/**
 * Parses a seed string into a plan. Throws INVALID if the string is malformed or a number is out of
 * range.
 */
export function parsePlan(text: string, space: PlanSpace): Plan {
  const found = /^(\d{1,10})(?:-s(\d))?(?:-c(\d{1,3}))?(?:-t(\d{1,9}))?(?:-f([\d.]*))?$/.exec(text);
  if (found === null || Number(found[1]) > 0xffff_ffff) {
    throw fail("INVALID", {
      object: `seed ${text}`,
      what: "is not a valid simulation seed",
      remedy: "Use an integer from 0 to 4294967295, or the seed from a failure report.",
    });
  }
  const [, seed, servers, clients, faultsMs, kept] = found;
  checkCount(text, "servers", servers, SERVERS_MAX);
  checkCount(text, "clients", clients, CLIENTS_MAX);
  const original = drawPlan(Number(seed), space);
  const numbers = kept
    ?.split(".")
    .filter((each) => each !== "")
    .map(Number);
  return {
    ...original,
    servers: servers === undefined ? original.servers : Number(servers),
    clients: clients === undefined ? original.clients : Number(clients),
    faultsMs: faultsMs === undefined ? original.faultsMs : Number(faultsMs),
    faults: original.faults.filter(({ number }) => numbers?.includes(number) !== false),
  };
}

/** Throws INVALID if a count in the seed string `text` is out of range. */
function checkCount(text: string, what: string, count: string | undefined, most: number): void {
  if (count === undefined || (Number(count) >= 1 && Number(count) <= most)) return;
  throw fail("INVALID", {
    object: `seed ${text}`,
    what: `asks for ${Number(count)} ${what}`,
    remedy: `Use 1 to ${most} ${what}, or the seed from a failure report.`,
  });
}
