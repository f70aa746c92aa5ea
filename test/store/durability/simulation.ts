/**
 * Simulates one node under load that loses power at random points. The simulation records
 * acknowledged writes and compares them with the recovered state. See
 * docs/internals/spec/replica.md.
 *
 * Invariants:
 * - DUR-1 Every acknowledged write, lease and reply survives.
 * - DUR-2 No transaction is partly applied.
 * - DUR-3 The revision never decreases.
 * - DUR-4 A command that is retried with the same caller stamp is applied once.
 */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { utf8 } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import { procedureSet, type Procedure } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request, Response } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { SimClock } from "../../support/sim-clock.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { count } from "../../support/cluster/write-workload.ts";

const procedures = procedureSet([count as Procedure<never, unknown>]);

const CALLER = 77n;
const KEYS = 4;

export interface WorldOptions {
  readonly seed: number;
  /** If false, the disk ignores O_DSYNC. */
  readonly honest?: boolean | undefined;
}

/**
 * A command that was in flight at the power cut. It is retried with the same caller id and sequence
 * number.
 */
interface InFlight {
  readonly request: Request;
  readonly caller: CallerStamp;
}

export class World {
  readonly #random: Prng;
  readonly #disk: SimDisk;
  #clock: SimClock;
  #driver: Driver | undefined;
  #nowMs = 0;
  /** The latest acknowledged value of each key. Values only increase. */
  readonly #acknowledged = new Map<string, number>();
  readonly #leases = new Set<bigint>();
  #revision = 0;
  #operation = 0;
  #sequence = 1;
  #counted = 0;
  #callerOpen = false;
  #inFlight: InFlight | undefined;
  #lastReply: { readonly stamp: CallerStamp; readonly reply: Reply } | undefined;
  crashes = 0;
  acknowledgements = 0;

  constructor(options: WorldOptions) {
    this.#random = prng(options.seed);
    this.#clock = new SimClock();
    this.#disk = new SimDisk({ random: this.#random, honest: options.honest });
  }

  /** Opens the store, checks the recovered state, runs some load and cuts the power. */
  async cycle(): Promise<void> {
    await this.#open();
    if (this.#driver !== undefined) {
      await this.#check(this.#driver);
      await this.#retry(this.#driver);
      await this.#work(this.#driver);
    }
    this.#nowMs = this.#clock.monotonicMs() + 1;
    this.#clock = new SimClock(this.#nowMs, 1_700_000_000_000 + this.#nowMs);
    this.#disk.crash();
    this.#driver = undefined;
    this.crashes++;
  }

  /**
   * Opens the store. Sometimes returns without waiting for recovery to finish, so that the power
   * cut interrupts the recovery.
   */
  async #open(): Promise<void> {
    const interrupted = this.#random.chance(1, 8) ? this.#random.below(12) : Infinity;
    const opening = openDriver({
      disk: this.#disk.mount(this.#clock),
      clock: this.#clock,
      entropy: { u32: () => this.#random.u32() },
      procedures,
      label: "simulated node",
      segmentBytes: 16 * 512,
      snapshotLogBytes: 24 * 512,
    });
    const state: { driver?: Driver; error?: unknown; settled: boolean } = { settled: false };
    opening.then(
      (driver) => {
        state.driver = driver;
        state.settled = true;
      },
      (error: unknown) => {
        state.error = error;
        state.settled = true;
      },
    );
    for (let step = 0; !state.settled && step < interrupted; step++) {
      await settle();
      if (!state.settled) this.#clock.step();
    }
    if (state.error !== undefined) throw state.error;
    this.#driver = state.driver;
  }

  async #check(driver: Driver): Promise<void> {
    const { revision } = driver.status();
    assert.ok(
      revision >= this.#revision,
      `DUR-3 revision ${revision} after ${this.#revision} was acknowledged`,
    );
    for (const [key, number] of this.#acknowledged) {
      const found = await this.#readNumber(driver, key);
      assert.ok(found >= number, `DUR-1 ${key} is ${found}, ${number} was acknowledged`);
      this.#acknowledged.set(key, found);
    }
    const [left, right] = [
      await this.#readNumber(driver, "left"),
      await this.#readNumber(driver, "right"),
    ];
    assert.equal(left, right, "DUR-2 two keys of one transaction differ");
    const leases = await this.#send(driver, { kind: "leases" });
    assert.ok(leases !== undefined && "ids" in leases);
    for (const id of this.#leases)
      assert.ok(leases.ids.includes(id), `DUR-1 lease ${id} was acknowledged`);
    // Only the latest command can be retried. Sending a command allows the store to discard the
    // cached reply to the previous command.
    if (this.#lastReply === undefined || this.#inFlight !== undefined) return;
    const { stamp, reply } = this.#lastReply;
    assert.deepEqual(
      await this.#reply(driver, countRequest(), stamp),
      reply,
      "DUR-1 the cached reply has changed",
    );
  }

  /** Retries the command that was in flight, and checks that it was applied exactly once. */
  async #retry(driver: Driver): Promise<void> {
    if (this.#inFlight !== undefined) {
      const { request, caller } = this.#inFlight;
      const reply = await this.#reply(driver, request, caller);
      if (reply === undefined) return;
      this.#counted++;
      this.#onReply(caller, reply);
    }
    assert.equal(
      await this.#readNumber(driver, "count"),
      this.#counted,
      "DUR-4 a retried command was not applied exactly once",
    );
  }

  async #work(driver: Driver): Promise<void> {
    if (!this.#callerOpen) {
      this.#callerOpen =
        (await this.#reply(driver, { kind: "callerOpen", id: CALLER }))?.ok === true;
      if (!this.#callerOpen) return;
    }
    const stepsLeft = this.#random.below(60);
    for (let at = 0; at < 12; at++) this.#submitOne(driver);
    for (let step = 0; step < stepsLeft; step++) {
      await settle();
      if (!this.#clock.step()) return;
    }
  }

  #submitOne(driver: Driver): void {
    const number = ++this.#operation;
    const value = utf8(String(number));
    switch (this.#random.below(6)) {
      case 0: {
        const puts = ["left", "right"].map((key) => ({
          kind: "put" as const,
          key: utf8(key),
          value,
        }));
        const request: Request = { kind: "txn", compare: [], success: puts, failure: [] };
        return this.#submit(driver, request, () => this.#acknowledge("left", number));
      }
      case 1: {
        const id = BigInt(number);
        return this.#submit(driver, { kind: "leaseGrant", id, ttlMs: 9e12 }, () =>
          this.#leases.add(id),
        );
      }
      case 2:
        return this.#count(driver);
      default: {
        const key = `key-${this.#random.below(KEYS)}`;
        const padded = utf8(String(number).padEnd(this.#random.below(900), " "));
        return this.#submit(driver, { kind: "put", key: utf8(key), value: padded }, () =>
          this.#acknowledge(key, number),
        );
      }
    }
  }

  #count(driver: Driver): void {
    if (this.#inFlight !== undefined) return;
    const caller = { id: CALLER, sequence: this.#sequence, firstUnacked: this.#sequence };
    this.#sequence++;
    this.#inFlight = { request: countRequest(), caller };
    driver.submit(countRequest(), caller, (reply) => {
      this.#counted++;
      this.#onReply(caller, reply);
    });
  }

  #onReply(stamp: CallerStamp, reply: Reply): void {
    if (!reply.ok) assert.fail(inspect(reply));
    this.acknowledgements++;
    this.#inFlight = undefined;
    this.#lastReply = { stamp, reply };
    this.#revision = Math.max(this.#revision, reply.response.revision);
  }

  #acknowledge(key: string, number: number): void {
    this.#acknowledged.set(key, Math.max(number, this.#acknowledged.get(key) ?? 0));
  }

  #submit(driver: Driver, request: Request, acknowledged: () => void): void {
    driver.submit(request, undefined, (reply) => {
      if (!reply.ok) assert.fail(inspect(reply));
      this.acknowledgements++;
      this.#revision = Math.max(this.#revision, reply.response.revision);
      acknowledged();
    });
  }

  async #readNumber(driver: Driver, key: string): Promise<number> {
    const found = await this.#send(driver, { kind: "range", key: utf8(key) });
    assert.ok(found !== undefined && "kvs" in found);
    return Number(found.kvs[0]?.value ?? "0");
  }

  async #send(driver: Driver, request: Request): Promise<Response | undefined> {
    const reply = await this.#reply(driver, request);
    if (reply?.ok !== true) assert.fail(inspect(reply));
    return reply.response;
  }

  async #reply(driver: Driver, request: Request, caller?: CallerStamp): Promise<Reply | undefined> {
    let reply: Reply | undefined;
    driver.submit(request, caller, (given) => {
      reply = given;
    });
    while (reply === undefined) {
      await settle();
      if (reply === undefined && !this.#clock.step()) break;
    }
    return reply;
  }
}

function countRequest(): Request {
  return { kind: "run", procedure: count.name, args: encodeArgs({ key: "count" }, count.name) };
}

/** Lets pending promise callbacks run. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 12; turn++) await Promise.resolve();
}
