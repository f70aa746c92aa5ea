/** The model store and its clients under virtual time. The seed decides every random choice. */
import { prng, type Prng } from "../../../src/base/prng.ts";
import { WHEN_CONTENDED, type RolePolicy } from "../../../src/backends/executor/role.ts";
import type { ProcedureSet } from "../../../src/contract/procedure.ts";
import { virtualScheduler } from "../../../src/testing/scheduler.ts";
import { EventQueue } from "../../../src/testing/simulator/event-queue.ts";
import { Machine } from "../../../src/testing/simulator/machine.ts";
import { Runner } from "../../../src/testing/simulator/runner.ts";
import { Trace } from "../../../src/testing/simulator/trace.ts";
import { Client } from "./client.ts";
import { ALL_PROCEDURES } from "./scripts.ts";
import { Server } from "./server.ts";
import { SAFEGUARDS, Store, type StoreOptions } from "./store.ts";

export const MESSAGE_FAULTS = [
  "slowMessage",
  "lostRequest",
  "lateRequest",
  "lostReply",
  "error",
  "lostNotice",
  "bareNotice",
  "repeatedNotice",
] as const;
type MessageFault = (typeof MESSAGE_FAULTS)[number];

export class World {
  readonly random: Prng;
  /** Runs the store and the test's own events. It is never paused. */
  readonly machine: Machine;
  readonly store: Store;
  readonly server: Server;
  readonly clients: Client[] = [];
  /** How many of 1,000 messages each fault strikes. */
  readonly faultRates = new Map<MessageFault, number>();
  /** The mean time that one message takes. */
  latencyMs = 1;
  /** If true, new clients have the optional parts of the port, as on Redis. */
  hasBypass = false;
  /** If false, new clients never get notifications, as behind a transaction pooler. */
  hasNotifications = true;
  readonly #queue = new EventQueue();
  readonly #events = new Runner({
    queue: this.#queue,
    trace: new Trace(),
    scheduler: virtualScheduler,
    thrown: (_machine, error) => {
      throw error;
    },
  });

  constructor(seed: number, options: Partial<StoreOptions> = {}) {
    this.random = prng(seed);
    this.machine = new Machine("store", 0, this.#queue, this.random);
    this.server = new Server(this.machine);
    this.store = new Store({
      safeguards: SAFEGUARDS,
      holdersMax: 1,
      changesMax: 512,
      pageKeysMax: 1_000,
      now: () => this.now(),
      notify: (to, notice) => this.clients.find(({ caller }) => caller === to)?.notify(notice),
      ...options,
    });
  }

  /** Returns the store's time, in whole ms. */
  now(): number {
    return Math.floor(this.#queue.nowMs);
  }

  addClient(
    policy: RolePolicy = WHEN_CONTENDED,
    procedures: ProcedureSet = ALL_PROCEDURES,
  ): Client {
    const number = this.clients.length + 1;
    const machine = new Machine(`c${number}`, number, this.#queue, prng(this.random.u32()));
    const client = new Client(this, machine, policy, procedures);
    this.clients.push(client);
    return client;
  }

  /** Advances time by `forMs`, or until `isOver` returns true. */
  run(forMs: number, isOver?: () => boolean): Promise<void> {
    return this.#events.run(this.#queue.nowMs + forMs, isOver);
  }

  strikes(fault: MessageFault): boolean {
    const rate = this.faultRates.get(fault);
    return rate !== undefined && this.random.chance(rate, 1_000);
  }

  /** Returns the time that one message takes. */
  delayMs(): number {
    return this.strikes("slowMessage")
      ? this.random.below(60)
      : this.latencyMs * (0.5 + this.random.below(100) / 100);
  }

  /** Blocks the client's event loop again and again, until the store's time `untilMs`. */
  keepBusy(client: Client, untilMs: number, blockMs: number): void {
    if (this.now() >= untilMs) return;
    client.machine.pause(blockMs);
    this.machine.in(blockMs + 5, () => this.keepBusy(client, untilMs, blockMs));
  }

  crash(): void {
    this.server.closeAll();
    this.store.crash();
  }
}
