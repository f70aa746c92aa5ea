import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../src/base/assert.ts";
import { prng } from "../../src/base/prng.ts";
import { hostClock } from "../../src/host/clock.ts";
import type { Environment } from "../../src/base/ports/environment.ts";
import { fc } from "../support/properties.ts";
import {
  compareVectors,
  dottedVersions,
  hybridClock,
  intervalClock,
  lamportClock,
  timeOfId,
  ulid,
  uuidv7,
  vectorClock,
  policy,
  type DottedState,
  type Vector,
} from "../../src/sdk/structures/index.ts";
import { createHybridClock } from "../../src/structures/ordering/hybrid.ts";
import { nextUlid, nextUuidV7 } from "../../src/structures/ordering/ids.ts";
import { createIntervalClock } from "../../src/structures/ordering/interval.ts";
import { simulate, virtual } from "../../src/testing/index.ts";
import { check } from "./samples.ts";

const START_MS = Date.UTC(2026, 0, 1);
const IDS = ["a", "constructor", "__proto__"];
const skew = fc.integer({ min: -250, max: 250 });

/** Returns the environment of a process whose wall clock the test controls. */
function machine(wallMs: () => number, random: Environment["random"] = prng(1)): () => Environment {
  const environment = { clock: { ...hostClock, wallMs }, random };
  return () => environment;
}

function assertIncreasing<T>(values: readonly T[]): void {
  assert.equal(
    values.findIndex((value, at) => at > 0 && value <= (values[at - 1] as T)),
    -1,
  );
}

test("[ORDER-1] [ORDER-3] Lamport, vector and hybrid clocks agree with the causal history of each event", async () => {
  await check(
    fc.property(fc.array(fc.tuple(fc.nat(2), fc.nat(40), skew), { minLength: 25 }), (steps) => {
      let wallMs = 0;
      const processes = IDS.map((id) => ({
        lamport: lamportClock(),
        vector: vectorClock(id),
        hybrid: createHybridClock(
          {},
          machine(() => wallMs),
        ),
        past: new Set<number>(),
      }));
      const events: { lamport: number; vector: Vector; hybrid: string; past: Set<number> }[] = [];
      for (const [who, from, skewMs] of steps) {
        const { lamport, vector, hybrid, past } = must(processes[who], "in range");
        const sent = events[from];
        wallMs = START_MS + 10 * events.length + skewMs;
        for (const cause of [events.length, ...(sent?.past ?? [])]) past.add(cause);
        const event = {
          lamport: sent ? lamport.receive(sent.lamport) : lamport.tick(),
          vector: sent ? vector.receive(sent.vector) : vector.tick(),
          hybrid: sent ? hybrid.receive(sent.hybrid) : hybrid.tick(),
          past: new Set(past),
        };
        const aheadMs = Date.parse(event.hybrid.slice(0, 24)) - wallMs;
        assert.ok(aheadMs >= 0 && aheadMs <= 500);
        assert.equal(compareVectors(event.vector, event.vector), "equal");
        for (const [at, earlier] of events.entries()) {
          assert.equal(
            compareVectors(earlier.vector, event.vector),
            past.has(at) ? "before" : "concurrent",
          );
          assert.equal(
            compareVectors(event.vector, earlier.vector),
            past.has(at) ? "after" : "concurrent",
          );
          if (past.has(at))
            assert.ok(earlier.lamport < event.lamport && earlier.hybrid < event.hybrid);
        }
        events.push(event);
      }
    }),
  );
});

test("[ORDER-2] dotted version vectors keep exactly the writes not yet overwritten, using one vector entry per replica", async () => {
  await check(
    fc.property(
      fc.array(fc.tuple(fc.boolean(), fc.nat(2), fc.nat()), { minLength: 40 }),
      (steps) => {
        const replicas = IDS.map((id) => ({
          copy: dottedVersions<number>(id),
          known: new Set<number>(),
        }));
        const reads: { context: Vector; json: string; known: number[] }[] = [];
        const seenByWrite: number[][] = [];
        for (const [isWrite, where, choice] of steps) {
          const { copy, known } = must(replicas[where], "in range");
          const read = reads[choice % (reads.length + 1)];
          for (const write of read?.known ?? []) known.add(write);
          if (isWrite) {
            copy.put(seenByWrite.length, read?.context);
            known.add(seenByWrite.length);
            seenByWrite.push(read?.known ?? []);
          } else if (read) copy.merge(JSON.parse(read.json) as DottedState<number>);
          const replaced = new Set([...known].flatMap((write) => seenByWrite[write]));
          const { values, context } = copy.get();
          assert.deepEqual(
            values.sort((a, b) => a - b),
            [...seenByWrite.keys()].filter((write) => known.has(write) && !replaced.has(write)),
          );
          assert.ok(Object.keys(context).length <= 3);
          reads.push({ context, json: JSON.stringify(copy), known: [...known] });
        }
      },
    ),
  );
});

test("[ORDER-3] a hybrid clock rejects a timestamp too far ahead, and advances 1 ms on counter overflow", async () => {
  await using world = await virtual();
  const hybrid = hybridClock({ clock: world.clock });
  assert.throws(() => hybrid.receive("2026-01-01T00:00:00.501Z-0000"), /INVALID.*501 ms ahead/);
  assert.equal(hybrid.tick(), "2026-01-01T00:00:00.000Z-0000");
  assert.equal(hybrid.receive("2026-01-01T00:00:00.499Z-ffff"), "2026-01-01T00:00:00.500Z-0000");
});

test("[ORDER-3] a peer cannot use counter overflows to push a hybrid clock ever further ahead", async () => {
  await using world = await virtual();
  const hybrid = hybridClock({ clock: world.clock });
  assert.throws(() => hybrid.receive("2026-01-01T00:00:00.500Z-ffff"), /INVALID/);
  hybrid.receive("2026-01-01T00:00:00.500Z-fffe");
  const own = hybrid.tick();
  assert.throws(() => hybrid.receive("2026-01-01T00:00:00.501Z-fffe"), /INVALID/);
  assert.equal(hybrid.receive(own), "2026-01-01T00:00:00.501Z-0001");
});

test("[ORDER-4] commit wait orders commits despite clock skew, unless the configured clock uncertainty is too small", async () => {
  const commitInTurn = async (uncertaintyMs: number, skews: number[]): Promise<void> => {
    let trueMs = START_MS;
    const after = (delayMs: number, fire: () => void) => {
      trueMs += delayMs;
      queueMicrotask(fire);
      return () => {};
    };
    const timestamps: Date[] = [];
    for (const skewMs of skews) {
      const clock = { ...hostClock, after, wallMs: () => trueMs + skewMs };
      const time = createIntervalClock({ uncertaintyMs }, () => ({ clock, random: prng(1) }));
      const { latest } = time.now();
      await time.commitWait(latest);
      timestamps.push(latest);
    }
    assertIncreasing(timestamps);
    assert.equal(trueMs - START_MS, skews.length * (2 * uncertaintyMs + 1));
  };
  await check(fc.property(fc.array(skew), (skews) => commitInTurn(250, skews)));
  await commitInTurn(250, [250, -250]);
  await assert.rejects(commitInTurn(249, [250, -250]), assert.AssertionError);
});

test("[ORDER-4] commit wait lasts longer when the clock steps back, and can be aborted", async () => {
  await using world = await virtual();
  const { clock } = world;
  const time = intervalClock({ uncertaintyMs: 4, clock });
  const controller = new AbortController();
  const aborted = time.commitWait(time.now().latest, { signal: controller.signal });
  const waiting = time.commitWait(time.now().latest);
  controller.abort("stop");
  await assert.rejects(aborted, { code: "ABORTED", cause: "stop" });
  clock.jump(-100);
  await clock.runUntil(waiting);
  assert.equal(clock.elapsedMs, 109);
});

test("[ORDER-5] ids increase and contain the highest time seen, even if the clock steps back", async () => {
  await check(
    fc.property(fc.array(skew, { minLength: 20 }), fc.nat(), (skews, seconds) => {
      let [wallMs, highestMs] = [0, 0];
      const current = machine(() => wallMs);
      const made = skews.map((skewMs) => {
        wallMs = Date.UTC(2020, 1) + seconds * 1_000 + skewMs;
        highestMs = Math.max(highestMs, wallMs);
        const ids = [nextUlid(current()), nextUuidV7(current())] as const;
        for (const time of [timeOfId(ids[0]), timeOfId(ids[1])])
          assert.equal(time.getTime(), highestMs);
        return ids;
      });
      for (const kind of [0, 1]) assertIncreasing(made.map((ids) => ids[kind]));
    }),
  );
});

test("[ORDER-5] ids match the RFC 9562 and ULID examples, and a counter overflow advances the time", () => {
  const bits = [((0xcc3 << 14) | 0x18c4) << 6, 0xdc0c, 0x0c07398f];
  assert.equal(
    nextUuidV7(machine(() => 1_645_557_742_000, { u32: () => bits.shift() ?? 0 })()),
    "017f22e2-79b0-7cc3-98c4-dc0c0c07398f",
  );
  const ones = machine(() => 1_469_918_176_385, { u32: () => 2 ** 32 - 1 })();
  assert.deepEqual(
    [nextUlid(ones), nextUlid(ones)],
    ["01ARYZ6S41ZZZZZZZZZZZZZZZZ", "01ARYZ6S42ZZZZZZZZZZZZZZZZ"],
  );
});

test("[STRUCT-5] a simulation seed reproduces ids, timestamps and jitter, even for module-level objects", async () => {
  const hybrid = hybridClock();
  const shared = policy({ idempotent: true, retry: {}, breaker: { failures: 3 } });
  const runSimulation = async (): Promise<string[]> => {
    const lines: string[] = [];
    await simulate({ seed: 1, servers: 1, faults: [], faultsMs: 1_000 }, (world) => {
      for (const name of ["a", "b"])
        world.process(name, () =>
          assert.rejects(
            shared.run(() => {
              lines.push([hybrid.tick(), ulid(), uuidv7()].join(" "));
              throw new Error("down");
            }),
            /down/,
          ),
        );
    });
    return lines;
  };
  const first = await runSimulation();
  assert.equal(new Set(first).size, 6, "each process has its own breaker");
  for (const line of first) assert.match(line, /^2026-01-01T00:0/);
  for (const id of [ulid(), uuidv7()])
    assert.ok(Math.abs(timeOfId(id).getTime() - Date.now()) < 60_000);
  assert.deepEqual(await runSimulation(), first);
});
