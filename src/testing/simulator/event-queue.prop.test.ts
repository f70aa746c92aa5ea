/** Tests the event queue against a sorted list, and a machine's timers against its clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { prng } from "../../base/prng.ts";
import { EventQueue, type ScheduledEvent } from "./event-queue.ts";
import { Machine } from "./machine.ts";

/** Fires the events due by `untilMs`, as the runner would. */
function runUntil(queue: EventQueue, untilMs: number): void {
  for (let next = queue.take(untilMs); next !== undefined; next = queue.take(untilMs)) {
    const { machine } = next;
    if (!machine.isOn) continue;
    if (machine.pausedUntilMs > queue.nowMs) queue.postpone(next, machine.pausedUntilMs);
    else next.fire();
  }
  queue.advanceTo(untilMs);
}

test("[SIM-TIME-1] events are ordered by time, then by insertion, and cancelled events are skipped", async () => {
  const step = fc.oneof(
    fc.record({ kind: fc.constant("add" as const), delayMs: fc.nat(20) }),
    fc.record({ kind: fc.constant("cancel" as const), which: fc.nat() }),
    fc.record({ kind: fc.constant("take" as const), count: fc.nat(5) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const queue = new EventQueue();
      const machine = new Machine("m", 0, queue, prng(1));
      const made: ScheduledEvent[] = [];
      let expected: ScheduledEvent[] = [];
      for (const each of steps) {
        if (each.kind === "add") {
          const one = queue.add(machine, each.delayMs, () => {});
          made.push(one);
          expected.push(one);
        } else if (each.kind === "cancel") {
          const one = made[each.which % Math.max(1, made.length)];
          if (one !== undefined && expected.includes(one)) queue.cancel(one);
          expected = expected.filter((other) => other !== one);
        } else {
          for (let at = 0; at < each.count; at++) {
            expected.sort((a, b) => a.atMs - b.atMs || a.order - b.order);
            assert.equal(queue.take(Infinity), expected.shift());
          }
        }
      }
      expected.sort((a, b) => a.atMs - b.atMs || a.order - b.order);
      for (const each of expected) assert.equal(queue.take(Infinity), each);
      assert.equal(queue.take(Infinity), undefined);
    }),
  );
});

test("[SIM-TIME-2] each timer fires once and never early, despite clock drift, pauses and jumps", async () => {
  const event = fc.record({
    afterMs: fc.nat(50),
    kind: fc.constantFrom("timer", "drift", "pause", "jump"),
    size: fc.nat(100),
  });
  await fc.assert(
    fc.property(fc.array(event, { minLength: 1, maxLength: 40 }), (events) => {
      const queue = new EventQueue();
      const machine = new Machine("m", 0, queue, prng(1));
      let fired = 0;
      let timers = 0;
      let last = 0;
      for (const { afterMs, kind, size } of events) {
        runUntil(queue, queue.nowMs + afterMs);
        assert.ok(machine.clock.monotonicMs() >= last);
        last = machine.clock.monotonicMs();
        if (kind === "drift") machine.drift(0.5 + size / 100);
        else if (kind === "pause") machine.pause(size);
        else if (kind === "jump") machine.skew((size - 50) * 1_000);
        else {
          timers++;
          const dueMs = machine.clock.monotonicMs() + size;
          machine.clock.after(size, () => {
            fired++;
            assert.ok(machine.clock.monotonicMs() >= dueMs);
            assert.ok(queue.nowMs >= machine.pausedUntilMs);
          });
        }
      }
      runUntil(queue, queue.nowMs + 10_000);
      assert.equal(fired, timers);
    }),
  );
});

test("[SIM-LIFE-1] timers set before a machine is killed never fire, even after it restarts", () => {
  const queue = new EventQueue();
  const machine = new Machine("m", 0, queue, prng(1));
  const { clock } = machine;
  const seen: string[] = [];
  clock.after(10, () => seen.push("before"));
  machine.turnOff();
  clock.after(10, () => seen.push("dead"));
  machine.turnOn();
  clock.after(10, () => seen.push("old timer"));
  clock.soon(() => seen.push("old soon callback"));
  machine.clock.after(10, () => seen.push("next incarnation"));
  runUntil(queue, 100);
  assert.deepEqual(seen, ["next incarnation"]);
});
