/** A simulated process: a real `Runner`, and its link to the model store over a faulty network. */
import type { Bytes } from "../../../src/base/bytes.ts";
import { fail } from "../../../src/base/errors.ts";
import type * as port from "../../../src/backends/executor/port.ts";
import { Interrupted } from "../../../src/backends/executor/port.ts";
import type { RolePolicy } from "../../../src/backends/executor/role.ts";
import { Runner } from "../../../src/backends/executor/runner.ts";
import { SendQueue } from "../../../src/backends/send-queue/send-queue.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { ProcedureSet } from "../../../src/contract/procedure.ts";
import type { Machine } from "../../../src/testing/simulator/machine.ts";
import type { Connection, Request } from "./server.ts";
import type { Notice } from "./store.ts";
import type { World } from "./world.ts";

/** Keys with this prefix stand for external rows. */
export const EXTERNAL = "row/";
/** The longest time that a client waits for a lost message, and that a late one takes. */
const LOST_MS_MAX = 300;

export class Client implements port.ExecutorBackend, port.Link {
  readonly caller: string;
  readonly tokenBase = 0;
  readonly skips = [];
  readonly keyBytesMax = 100;
  readonly bypassing: readonly string[] | undefined;
  readonly announcesPosts: boolean;
  readonly machine: Machine;
  readonly runner: Runner;
  readonly run: Keyspace["run"];
  /** The requests that this client has sent, in order. */
  readonly requests: (keyof port.Link)[] = [];
  isNotified: boolean;
  /** The number of changes that the replies to `sync` have listed. */
  syncedChanges = 0;
  readonly #hasNotifications: boolean;
  readonly #world: World;
  #connection: Connection;
  #isInTransaction = false;
  #lent: Promise<unknown> = Promise.resolve();

  constructor(world: World, machine: Machine, policy: RolePolicy, procedures: ProcedureSet) {
    this.caller = machine.name;
    this.machine = machine;
    this.bypassing = world.hasBypass ? ["test/independent/"] : undefined;
    this.announcesPosts = world.hasBypass;
    this.isNotified = this.#hasNotifications = world.hasNotifications;
    this.#world = world;
    this.#connection = world.server.connect();
    const { clock, random: entropy } = machine;
    this.runner = new Runner({ backend: this, clock, entropy, label: "model", procedures, policy });
    const queue = new SendQueue({ clock, label: "model", merges: false });
    this.run = (procedure, args, options) => queue.run(procedure, args, options, this.runner.send);
  }

  /** With a bypass, the model follows Redis. Otherwise it follows PostgreSQL. */
  get canUseExecutor(): boolean {
    return this.isNotified || this.bypassing === undefined;
  }

  now(): number {
    return this.#world.now();
  }

  isExternal(key: Bytes): boolean {
    return key.startsWith(EXTERNAL);
  }

  withLink<R>(work: (link: port.Link) => Promise<R>): Promise<R> {
    const result = this.#lent.then(() => this.#lend(work));
    this.#lent = result.catch(() => {});
    return result;
  }

  async #lend<R>(work: (link: port.Link) => Promise<R>): Promise<R> {
    await new Promise<void>((resolve) => this.machine.in(0, resolve));
    try {
      return await work(this);
    } finally {
      const [{ server }, connection] = [this.#world, this.#connection];
      if (this.#isInTransaction)
        await this.#send("none", false, () => server.unlock(connection)).catch(() => {});
      this.#isInTransaction = false;
    }
  }

  sync(request: port.SyncRequest, takesLock: boolean): Promise<port.Snapshot> {
    this.requests.push("sync");
    this.#isInTransaction ||= takesLock;
    return this.#send(takesLock ? "keeps" : "none", false, (hasWaited) => {
      const snapshot = this.#world.store.sync(this.caller, request);
      this.syncedChanges += snapshot.changes?.length ?? 0;
      return { ...snapshot, hasWaited };
    });
  }

  async commit(request: port.SyncRequest, round: port.Round): ReturnType<port.Link["commit"]> {
    this.requests.push("commit");
    const reply = await this.#send("releases", true, (hasWaited) => ({
      ...this.#world.store.commit(this.caller, request, round),
      hasWaited,
    }));
    this.#isInTransaction = false;
    return reply;
  }

  post(post: port.Post): Promise<port.Term | undefined> {
    return this.#call("post", () => this.#world.store.post(post));
  }

  inquire(message: port.Message): Promise<port.Inquiry> {
    return this.#call("inquire", () => this.#world.store.inquire(this.caller, message));
  }

  withdraw(message: port.Message): Promise<string | undefined> {
    return this.#call("withdraw", () => this.#world.store.withdraw(this.caller, message));
  }

  resign(): Promise<void> {
    return this.#call("resign", () => this.#world.store.resign(this.caller));
  }

  setNotified(isNotified: boolean): void {
    this.machine.in(0, () => {
      this.isNotified = isNotified && this.#hasNotifications;
      if (!isNotified) this.runner.onMissedNotifications();
    });
  }

  /** Sends a notification to this client. It may be lost, late, repeated or without its content. */
  notify(notice: Notice): void {
    const world = this.#world;
    if (world.strikes("lostNotice")) return;
    const isBare = world.strikes("bareNotice");
    const deliver = (): void => {
      if (!this.isNotified) return;
      if (notice.kind === "posted") this.runner.onPosted(isBare ? undefined : notice.post);
      else this.runner.onAnswered(notice.sequence, isBare ? undefined : notice.answer);
    };
    this.machine.in(world.delayMs(), deliver);
    if (world.strikes("repeatedNotice")) this.machine.in(this.#lostMs(), deliver);
  }

  #call<R>(name: keyof port.Link, execute: () => R): Promise<R> {
    this.requests.push(name);
    return this.#send("none", true, execute);
  }

  /** Makes one round trip. A client that gives up on a request opens a new connection. */
  #send<R>(lock: Request["lock"], changes: boolean, run: (hasWaited: boolean) => R): Promise<R> {
    const [world, connection] = [this.#world, this.#connection];
    return new Promise((resolve, reject) => {
      const giveUp = (afterMs: number): void =>
        void this.machine.in(afterMs, () => {
          if (this.#connection !== connection) return;
          this.#connection = world.server.connect();
          this.#isInTransaction = false;
          reject(new Interrupted(changes));
        });
      const reply = (settle: () => void): void => {
        if (world.strikes("lostReply")) giveUp(this.#lostMs());
        else this.machine.in(world.delayMs(), () => this.#connection === connection && settle());
      };
      const request: Request = {
        lock,
        execute: (hasWaited) => {
          if (world.strikes("error")) return reply(() => reject(diskFull()));
          const result = run(hasWaited);
          reply(() => resolve(result));
        },
        fail: (reason) => {
          if (reason === "closed") giveUp(world.delayMs());
          else reply(() => reject(new Interrupted(false)));
        },
      };
      const arrive = (): void => world.server.receive(connection, request);
      if (!this.machine.isOn) return;
      if (world.strikes("lostRequest")) return giveUp(this.#lostMs());
      if (!world.strikes("lateRequest")) return void world.machine.in(world.delayMs(), arrive);
      const lateMs = this.#lostMs();
      world.machine.in(lateMs, arrive);
      giveUp(world.random.below(lateMs));
    });
  }

  /** Short times are the more likely, so that late messages meet a state that is still similar. */
  #lostMs(): number {
    const { random } = this.#world;
    return 1 + random.below(random.pick([10, 30, LOST_MS_MAX]));
  }
}

function diskFull(): Error {
  return fail("QUOTA", { object: "model", what: "has a full disk", remedy: "Free some space." });
}
