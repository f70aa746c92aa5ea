/**
 * One randomized run of real `Runner`s against the model store. The seed chooses the clients, the
 * store's limits, and which faults are on. The run has three phases: load with faults, load without
 * faults, and an idle store.
 *
 * Source: Groce et al., Swarm Testing (ISSTA 2012).
 */
import { assert } from "../../../src/base/assert.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { NEVER, WHEN_CONTENDED, type RolePolicy } from "../../../src/backends/executor/role.ts";
import type { RunOptions } from "../../../src/contract/keyspace.ts";
import type { Client } from "./client.ts";
import { History } from "./history.ts";
import {
  ALL_PROCEDURES,
  INDEPENDENT,
  KEYS,
  NEW_SCRIPT,
  OLD_PROCEDURES,
  randomStep,
  SCRIPT,
  SIBLING,
} from "./scripts.ts";
import { SAFEGUARDS, type Safeguards, type Store } from "./store.ts";
import { MESSAGE_FAULTS, World } from "./world.ts";

const FAULTS_MS = 1_500;
const CALM_MS = 300;
/** After the load stops, every call must end within this time. */
const FINISH_MS = 4_000;
/** After the last call, the executor must resign within this time, multiplied by its slowness. */
const RESIGN_MS = 2_500;
const EAGER: RolePolicy = { periodMs: 500, claimsAt: 0, resignsBelow: 1 };
const FICKLE: RolePolicy = { periodMs: 30, claimsAt: 1, resignsBelow: 4 };

export type Counts = Store["counts"] & { acknowledged: number; indefinite: number };

/** Throws an `AssertionFailure` if the run breaks a rule. Returns how often rare things happened. */
export async function runExecutors(seed: number, bug: Partial<Safeguards> = {}): Promise<Counts> {
  const random = prng(seed);
  const world = new World(random.u32(), {
    safeguards: { ...SAFEGUARDS, ...bug },
    holdersMax: random.pick([1, 2, 2, 3]),
    changesMax: random.pick([0, 6, 512, 512]),
    omitsValue: seed % 3 === 0 ? () => random.chance(1, 3) : undefined,
    pageKeysMax: random.pick([1, 5, 1_000, 1_000]),
  });
  world.hasBypass = random.chance(1, 2);
  const pollingPercent = random.pick(world.hasBypass ? [0, 0, 0, 30] : [0, 0, 50, 100]);
  return await new Swarm(world, () => random.below(100) >= pollingPercent).run();
}

class Swarm {
  readonly #world: World;
  readonly #history: History;
  readonly #policies: readonly RolePolicy[];
  readonly #thinkMsMax: number;
  /** Decides whether a new client ever gets notifications. */
  readonly #chooseNotified: () => boolean;
  /** The clients that make calls. */
  readonly #active = new Set<Client>();
  /** Every lease below this number has ended. */
  #epoch = 1;

  constructor(world: World, chooseNotified: () => boolean) {
    const { random } = world;
    this.#world = world;
    this.#chooseNotified = chooseNotified;
    this.#history = new History(world);
    this.#thinkMsMax = random.pick([30, 80, 200]);
    this.#policies = random.pick([
      [EAGER],
      [EAGER],
      [FICKLE],
      [WHEN_CONTENDED],
      [EAGER, FICKLE, WHEN_CONTENDED, NEVER],
    ]);
  }

  async run(): Promise<Counts> {
    const [world, history] = [this.#world, this.#history];
    const { random, store } = world;
    for (let left = 3 + random.below(4); left > 0; left--) this.#start();
    for (const fault of MESSAGE_FAULTS) {
      const rate = fault === "error" ? 2 : random.pick([5, 20, 80]);
      if (random.chance(1, 2)) world.faultRates.set(fault, rate);
    }
    for (const [countMax, act] of Object.values(this.#events))
      for (let left = random.chance(1, 2) ? 1 + random.below(countMax) : 0; left > 0; left--)
        world.machine.in(random.below(FAULTS_MS), act);
    await world.run(FAULTS_MS);
    world.faultRates.clear();
    await world.run(CALM_MS);
    this.#active.clear();
    await world.run(FINISH_MS);
    history.check();
    assert(history.pending.length === 0, `EXE-7: call ${history.pending[0]?.id} does not end`);
    await world.run(RESIGN_MS * store.slowness);
    assert(store.holders.length === 0, "EXE-8: an idle store has an executor");
    const requests = (): number => world.clients.flatMap((each) => each.requests).length;
    const before = requests();
    await world.run(60_000);
    assert(requests() === before, "EXE-8: an idle client sends requests");
    const acknowledged = history.calls.filter(({ reply }) => reply !== undefined).length;
    const indefinite = history.calls.filter(({ error }) => error?.outcome === "indefinite").length;
    return { ...store.counts, acknowledged, indefinite };
  }

  /** Each kind of event, and how often it happens at most. */
  readonly #events: Record<string, readonly [countMax: number, act: () => void]> = {
    pause: [4, () => this.#victim().machine.pause(this.#world.random.below(900))],
    busy: [2, () => this.#world.keepBusy(this.#victim(), FAULTS_MS, 120)],
    kill: [3, () => this.#replace(({ machine }) => machine.turnOff())],
    close: [3, () => this.#replace(({ runner }) => void runner.drain())],
    deaf: [4, () => this.#deafen(this.#victim())],
    crash: [4, () => this.#world.crash()],
    // A commit ends the leases that have expired, even if its client has held the lock before.
    leaseEnd: [20, () => this.#world.store.endLease(BigInt(this.#epoch++))],
    plainWrite: [150, () => this.#world.server.withLock(() => this.#writePlainly())],
  };

  #start(): void {
    const { random } = this.#world;
    const procedures = random.chance(1, 5) ? OLD_PROCEDURES : ALL_PROCEDURES;
    this.#world.hasNotifications = this.#chooseNotified();
    const client = this.#world.addClient(random.pick(this.#policies), procedures);
    this.#active.add(client);
    for (let left = 1 + random.below(2); left > 0; left--) void this.#load(client);
  }

  async #load(client: Client): Promise<void> {
    const { clock, random } = client.machine;
    const callOnce = (): Promise<unknown> => {
      const steps = Array.from({ length: 1 + random.below(3) }, () =>
        randomStep(random, this.#epoch),
      );
      const usual = this.#world.hasBypass ? [SCRIPT, SCRIPT, INDEPENDENT, SIBLING] : [SCRIPT];
      const procedure = random.chance(1, 8) ? NEW_SCRIPT : random.pick(usual);
      return this.#history.call(client, steps, this.#randomOptions(client), procedure);
    };
    for (;;) {
      await sleep(clock, random.below(this.#thinkMsMax));
      if (!this.#active.has(client)) return;
      await Promise.all(Array.from({ length: random.pick([1, 1, 1, 4]) }, callOnce));
    }
  }

  #randomOptions({ machine }: Client): RunOptions {
    const { random } = machine;
    const options = { timeoutMs: Infinity, ...(random.chance(1, 10) && { prefix: "a/" as Bytes }) };
    if (random.chance(1, 12)) return { ...options, priority: "renew", timeoutMs: 3_000 };
    if (random.chance(1, 12)) return { ...options, timeoutMs: 1 + random.below(30) };
    if (!random.chance(1, 12)) return options;
    const controller = new AbortController();
    machine.in(random.below(10), () => controller.abort("no longer wanted"));
    return { ...options, signal: controller.signal };
  }

  /** Returns an executor half of the time. */
  #victim(): Client {
    const { random, store } = this.#world;
    const clients = [...this.#active];
    const holders = clients.filter(({ caller }) => store.holders.includes(caller));
    return random.pick(holders.length > 0 && random.chance(1, 2) ? holders : clients);
  }

  #replace(end: (client: Client) => void): void {
    const client = this.#victim();
    this.#active.delete(client);
    end(client);
    this.#start();
  }

  #deafen(client: Client): void {
    client.setNotified(false);
    this.#world.machine.in(this.#world.random.below(FAULTS_MS), () => client.setNotified(true));
  }

  #writePlainly(): void {
    const { random, store } = this.#world;
    store.write(random.pick(KEYS) as Bytes, random.chance(1, 3) ? undefined : ("plain" as Bytes));
  }
}
