/**
 * Runs this release beside a made-up next release. The next release has a second version of the
 * counter's procedure, and a deadline that this release lacks.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { procedure, procedureSet } from "../../../src/contract/procedure.ts";
import { add } from "../../../src/mechanisms/aggregation/counter/procedures.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Primitives } from "../../../src/sdk/quorate.ts";
import { connect, Quorate } from "../../../src/sdk/index.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { VirtualServers } from "../../server/virtual-servers.ts";

const nextAdd = { ...add, name: add.name.replace(/\d+$/, (version) => `${Number(version) + 1}`) };
const RUNG = utf8("rung");
const ring = {
  ...procedure("made-up/alarm/ring@1", (tx) => tx.put(RUNG, utf8("")), String),
  isDeadline: true,
} as const;
const setAlarm = procedure(
  "made-up/alarm/set@1",
  (tx) => tx.setDeadline(tx.now + 5_000, RUNG, ring, null),
  String,
);
const RELEASES = { this: allProcedures, next: [...allProcedures, nextAdd, setAlarm, ring] };

/** One server with a disk, which can be restarted with either release. */
class Deployment extends VirtualServers {
  readonly warnings: string[] = [];
  readonly #disk = new SimDisk({ random: prng(1) });
  #driver: Driver | undefined;

  async deploy(release: keyof typeof RELEASES): Promise<Driver> {
    this.stop();
    if (this.#driver !== undefined) await this.clock.runUntil(this.#driver.close());
    const { clock, random: entropy } = this.machine;
    const opening = openDriver({
      disk: this.#disk.mount(clock),
      clock,
      entropy,
      procedures: procedureSet(RELEASES[release]),
      label: "server",
      segmentBytes: 64 * 512,
      onDeadlineFailed: (warning) => this.warnings.push(warning),
    });
    this.#driver = await this.clock.runUntil(opening);
    this.serve(this.#driver);
    return this.#driver;
  }

  async client(release: keyof typeof RELEASES, user: string): Promise<Primitives> {
    const remote = await this.connect(user);
    const next: Keyspace = {
      guarantee: remote.guarantee,
      label: remote.label,
      call: (request, options) => remote.call(request, options),
      watch: (request, options) => remote.watch(request, options),
      observe: (listener) => remote.observe(listener),
      close: () => remote.close(),
      run: (given, args, options) =>
        remote.run(
          given.name === add.name ? { ...given, name: nextAdd.name } : given,
          args,
          options,
        ),
    };
    const { clock, random: entropy } = this.machine;
    const identity = { service: release, host: "test", pid: 1 };
    const options = { identity, sessionTtlMs: 10_000, clock, entropy };
    return new Quorate(release === "next" ? next : remote, options).namespace("a");
  }
}

const REFUSED = {
  code: "PROCEDURE_UNKNOWN",
  outcome: "definite",
  message: new RegExp(nextAdd.name),
  help: /^Upgrade the server first/,
};

for (const user of ["root", "ann"]) {
  test(`[UPG-1] an old client keeps working while its server is upgraded, beside a new client (${user})`, async () => {
    const world = new Deployment(1);
    await world.addAnn(await world.deploy("this"));
    const old = await world.client("this", user);
    await world.clock.runUntil(old.counter("visits").add(1));
    await world.deploy("next");
    const next = await world.client("next", user);
    await world.clock.runUntil(next.counter("visits").add(1));
    assert.equal((await world.clock.runUntil(old.counter("visits").add(1))).value, 3);
  });

  test(`[UPG-2] an old server refuses a new client's procedure by name until it is upgraded (${user})`, async () => {
    const world = new Deployment(1);
    await world.addAnn(await world.deploy("this"));
    const visits = (await world.client("next", user)).counter("visits");
    await assert.rejects(world.clock.runUntil(visits.add(1)), REFUSED);
    await world.deploy("next");
    assert.equal((await world.clock.runUntil(visits.add(1))).value, 1);
    await world.deploy("this");
    await assert.rejects(world.clock.runUntil(visits.add(1)), REFUSED);
  });

  test(`[UPG-3] an old server reports a deadline that it does not know, and leaves it for a new one (${user})`, async () => {
    const world = new Deployment(1);
    await world.addAnn(await world.deploy("next"));
    const q = await world.client("next", user);
    const { keyspace, prefix } = q.commitment;
    await world.clock.runUntil(keyspace.run(setAlarm, null, { prefix }));
    await world.clock.runUntil(q.lock("later").lease({ ttlMs: 6_000 }));
    await world.deploy("this");
    await world.clock.advance(60_000);
    assert.match(world.warnings[0] ?? "", /PROCEDURE_UNKNOWN.*made-up\/alarm\/ring@1/);
    assert.equal(await world.clock.runUntil(q.kv.get(RUNG)), undefined);
    assert.ok((await world.clock.runUntil(q.lock("later").lease({ ttlMs: 6_000 }))).ok);
    await world.deploy("next");
    await world.clock.advance(2_000);
    assert.notEqual(await world.clock.runUntil(q.kv.get(RUNG)), undefined);
  });
}

test("[UPG-2] an embedded backend does not run a procedure that it lacks (memory:)", async () => {
  await using q = await connect("memory:");
  const steps = [{ key: "counter/visits/value", by: 1, min: 0, max: 9 }];
  await assert.rejects(q.commitment.keyspace.run(nextAdd, steps as never), REFUSED);
});
