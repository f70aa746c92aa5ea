/** A simulated machine that runs the store. Its disk survives restarts. */
import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request, ResponseOf } from "../../../src/contract/requests.ts";
import { openDriver, type DriverOptions } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { SimClock } from "../../support/sim-clock.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";

export const SEGMENT_BYTES: number = 16 * 512;

export class Machine {
  disk: SimDisk;
  clock: SimClock = new SimClock();

  constructor(seed = 3) {
    this.disk = new SimDisk({ random: prng(seed) });
  }

  open(options: Partial<DriverOptions> = {}): Promise<Driver> {
    const random = prng(4);
    return this.until(
      openDriver({
        disk: this.disk.mount(this.clock),
        clock: this.clock,
        entropy: random,
        procedures: procedureSet([]),
        label: "node",
        segmentBytes: SEGMENT_BYTES,
        ...options,
      }),
    );
  }

  /** Runs the machine until `work` settles. */
  async until<T>(work: Promise<T>): Promise<T> {
    let settled = false;
    const done = (): void => {
      settled = true;
    };
    work.then(done, done);
    for (await turn(); !settled; await turn())
      assert.ok(this.clock.step(), "the promise is pending, but no timer is left");
    return work;
  }

  /** Advances simulated time by `ms`. */
  async pass(ms: number): Promise<void> {
    const until = this.clock.monotonicMs() + ms;
    do await turn();
    while (this.clock.step(until));
  }

  reply(driver: Driver, request: Request, caller?: CallerStamp): Promise<Reply> {
    return this.until(new Promise((resolve) => driver.submit(request, caller, resolve)));
  }

  async send<R extends Request>(
    driver: Driver,
    request: R,
    caller?: CallerStamp,
  ): Promise<ResponseOf[R["kind"]]> {
    const reply = await this.reply(driver, request, caller);
    if (!reply.ok) throw new QuorateError(reply.failure);
    return reply.response as ResponseOf[R["kind"]];
  }

  /** Returns another machine with a copy of this one's disk. */
  clone(): Machine {
    const copy = new Machine();
    copy.disk = this.disk.clone(prng(1));
    copy.clock = new SimClock(0, this.clock.wallMs());
    return copy;
  }

  /** Kills the process without cutting the power. */
  kill(): void {
    this.disk.end();
    this.clock = new SimClock(this.clock.monotonicMs() + 1, this.clock.wallMs() + 1);
  }

  /** Cuts the power for `offMs` of wall-clock time. */
  crash(offMs = 0): void {
    this.disk.crash();
    const now = this.clock.monotonicMs() + 1;
    this.clock = new SimClock(now, this.clock.wallMs() + 1 + offMs);
  }
}

/** Lets pending promise callbacks run. */
async function turn(): Promise<void> {
  for (let at = 0; at < 64; at++) await Promise.resolve();
}

export function put(key: string, value = "x"): Request & { readonly kind: "put" } {
  return { kind: "put", key: utf8(key), value: utf8(value) };
}
