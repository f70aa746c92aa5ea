/** A server wakes an idle worker while the new job is being flushed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../src/base/ports/clock.ts";
import { procedureSet } from "../../src/contract/procedure.ts";
import { allProcedures } from "../../src/mechanisms/procedures.ts";
import { Quorate } from "../../src/sdk/quorate.ts";
import { openDriver } from "../../src/store/driver/driver.ts";
import { SimDisk } from "../../src/testing/simulator/sim-disk.ts";
import { wrapped } from "../support/wrapped.ts";
import { VirtualServers } from "./virtual-servers.ts";

const FLUSH_MS = 100;

test("[WRK-15] a worker asks for a job before it is flushed, and starts it only afterwards", async () => {
  const world = new VirtualServers(1);
  const { clock, random: entropy } = world.machine;
  const slow: Clock = { ...clock, after: (_ms, fire) => clock.after(FLUSH_MS, fire) };
  const [disk, procedures] = [
    new SimDisk({ random: entropy }).mount(slow),
    procedureSet(allProcedures),
  ];
  const options = { disk, clock, entropy, procedures, label: "slow", segmentBytes: 1 << 18 };
  world.serve(await world.clock.runUntil(openDriver(options)));
  const identity = { service: "test", host: "virtual", pid: 0 };
  const parts = { identity, sessionTtlMs: 10_000, clock, entropy };
  const [q, events] = [new Quorate(await world.connect(), parts), [] as string[]];
  const { commitment } = wrapped(q, (inner) => ({
    run: (...all) => (events.push("turn"), inner.run(...all)),
  }));
  new Quorate(commitment.keyspace, parts).queue("j").work(() => void events.push("start"));
  await world.clock.advance(20 * FLUSH_MS);
  events.length = 0;
  const adding = q.queue("j").add(1);
  await world.clock.advance(FLUSH_MS / 2);
  assert.deepEqual(events, ["turn"]);
  await world.clock.runUntil(adding);
  await world.clock.advance(20 * FLUSH_MS);
  assert.deepEqual(events, ["turn", "start", "turn"], "the commit does not wake it again");
});
