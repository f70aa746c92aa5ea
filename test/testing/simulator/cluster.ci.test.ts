/**
 * Tests simulations with several servers: leader changes, their effect on clients, and the recorded
 * history.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import {
  simulate,
  type SimulateOptions,
  type Simulated,
  type World,
} from "../../../src/testing/index.ts";
import { withRecordedHold } from "../../../src/testing/record-hold.ts";
import { runPlan, type Outcome } from "../../../src/testing/run.ts";
import { HISTORY_HEADER, workload } from "../../../src/testing/workload.ts";
import { check } from "../../../src/testing/checker/check.ts";
import { readLines } from "../../../src/testing/checker/history/lines.ts";
import type { Fault, FaultKind, Plan } from "../../../src/testing/simulator/plan.ts";

const QUIET: SimulateOptions = { seed: 3, servers: 3, faults: [], faultsMs: 60_000 };

function put(q: Quorate, value: number): Promise<unknown> {
  const request = { kind: "put", key: utf8("k"), value: utf8(String(value)) } as const;
  return q.commitment.keyspace.call(request, { timeoutMs: 20_000 });
}

/** Runs `disturb` while a client holds a lock and writes ten times a second. */
async function withWritingClient(disturb: (world: World) => Promise<void>): Promise<Simulated> {
  return await simulate(QUIET, async (world) => {
    let isOver = false;
    const client = world.process("a", async ({ q }) => {
      const held = await q.lock("x").acquire();
      let longestMs = 0;
      for (let at = 0; !isOver; at++) {
        const fromMs = world.elapsedMs;
        await put(q, at);
        longestMs = Math.max(longestMs, world.elapsedMs - fromMs);
        await world.sleep(100);
      }
      held.assertHeld();
      await held.release();
      assert.ok(longestMs < 5_000, `a write took ${longestMs} ms`);
    });
    await world.sleep(3_000);
    await disturb(world);
    await world.sleep(8_000);
    isOver = true;
    await client.done;
  });
}

describe("several servers", { timeout: 300_000 }, () => {
  test("[SIM-LEAD-1] a session survives server crashes, and only a leader crash counts as a leader change", async () => {
    const changed = await withWritingClient(async (world) => {
      world.fault.crash("leader", { forMs: 6_000 });
      await world.sleep(4_000);
    });
    assert.equal(changed.leaderChanges, 1);
    const kept = await withWritingClient(async (world) => {
      world.fault.transfer("server-1");
      await world.sleep(2_000);
      for (const name of ["server-2", "server-3"]) {
        world.fault.crash(name, { forMs: 1_000 });
        await world.sleep(3_000);
      }
    });
    assert.ok(kept.leaderChanges <= 1, "only the transfer may change the leader");
  });

  for (const way of [undefined, "to-server", "from-server"] as const)
    test(`[SIM-NET-1] [SIM-NET-3] a partitioned leader is replaced (${way ?? "both ways"})`, async () => {
      const { leaderChanges } = await withWritingClient(async (world) => {
        world.fault.partition("leader", { forMs: 10_000, way });
        await world.sleep(10_000);
      });
      assert.ok(leaderChanges >= 1);
    });

  test("[SIM-LEAD-1] each leadership transfer to another server counts as a leader change", async () => {
    const { leaderChanges } = await withWritingClient(async (world) => {
      for (const name of ["server-1", "server-2", "server-3", "server-1"]) {
        world.fault.transfer(name);
        await world.sleep(2_000);
      }
    });
    assert.ok(leaderChanges >= 3 && leaderChanges <= 4, String(leaderChanges));
  });

  test("[SIM-MEMBER-1] a lock stays held while all three servers are replaced one by one", async () => {
    const names = ["server-1", "server-2", "server-3"];
    const { faults } = await withWritingClient(async (world) => {
      for (const name of names) {
        world.fault.replace(name, { afterMs: 500 });
        await world.sleep(6_000);
      }
    });
    assert.equal(faults, names.length, "every server must have been replaced");
  });

  test("[SIM-MEMBER-1] replacing a server does nothing if another server is down or there is only one server", async () => {
    const { faults } = await simulate(QUIET, async (world) => {
      await world.sleep(2_000);
      world.fault.crash("server-1", { forMs: 4_000 });
      world.fault.replace("server-2", { afterMs: 500 });
      await world.sleep(6_000);
    });
    assert.equal(faults, 1, "only the crash may take effect");
    const lone = await simulate({ ...QUIET, servers: 1 }, async (world) => {
      await world.sleep(1_000);
      world.fault.replace("server", { afterMs: 500 });
    });
    assert.equal(lone.faults, 0);
  });

  test("[SIM-MEMBER-1] [SIM-COMPACT-1] a fault with an unknown server or an invalid revision count throws INVALID", async () => {
    await simulate(QUIET, (world) => {
      const invalid = { code: "INVALID" };
      assert.throws(() => world.fault.replace("server-4", { afterMs: 500 }), invalid);
      assert.throws(() => world.fault.transfer("server-4"), invalid);
      assert.throws(
        () => world.fault.slowDisk({ of: "server-4", forMs: 100, eachMs: 10 }),
        invalid,
      );
      for (const left of [-1, 0.5, Number.NaN])
        assert.throws(() => world.fault.compact({ left }), invalid);
    });
  });

  test("[SIM-COMPACT-1] a watch from a compacted revision fails with COMPACTED, and a later watch gets every event", async () => {
    await simulate(QUIET, async (world) => {
      const following = world.process("a", async ({ q }) => {
        const { keyspace } = q.commitment;
        for (let at = 0; at < 20; at++) await put(q, at);
        world.fault.compact({ left: 5 });
        await world.sleep(1_000);
        const { revision } = await keyspace.call({ kind: "range", key: utf8("k") });
        const from = async (startRevision: number): Promise<readonly string[]> => {
          const values: string[] = [];
          for await (const { events } of keyspace.watch({ key: utf8("k"), startRevision })) {
            values.push(...events.map(({ kv }) => String(kv.value)));
            if (values.length >= revision - startRevision + 1) break;
          }
          return values;
        };
        await assert.rejects(from(revision - 15), { code: "COMPACTED" });
        assert.deepEqual(await from(revision - 3), ["16", "17", "18", "19"]);
      });
      await following.done;
    });
  });

  test("[ELE-2] an election observer continues after the events it missed were compacted", async () => {
    await simulate(QUIET, async (world) => {
      const seen: (string | undefined)[] = [];
      const over = new AbortController();
      const observer = world.process("observer", async ({ q, life }) => {
        assert.equal(life, 1, "the observer must not fail and restart");
        const leaders = q.election("e").observe({ signal: over.signal });
        for await (const leader of leaders) seen.push(leader?.value);
      });
      await world.sleep(2_000);
      world.fault.partition("observer", { forMs: 6_000 });
      const candidate = world.process("candidate", async ({ q }) => {
        for (const value of ["first", "second"]) {
          const leading = await q.election("e").campaign({ value });
          await leading.proclaim(`${value}, again`);
          if (value === "first") await leading.resign();
        }
        world.fault.compact({ left: 0 });
        await world.sleep(10_000);
        over.abort();
      });
      await candidate.done;
      await observer.done;
      assert.deepEqual(seen, [undefined, "second, again"]);
    });
  });

  test("[SIM-LIVE-2] five servers that crash at once recover and reach the same state", async () => {
    await simulate({ ...QUIET, servers: 5 }, async (world) => {
      const writing = world.process("a", async ({ q }) => {
        for (let at = 0; at < 40; at++) {
          await put(q, at);
          await world.sleep(200);
        }
      });
      for (let round = 0; round < 3; round++) {
        await world.sleep(2_500);
        for (let at = 1; at <= 5; at++) world.fault.crash(`server-${at}`, { forMs: 300 });
      }
      await writing.done;
    });
  });
});

/** Runs the workload with eight faults of the same kind. */
function runWithFaults(kind: FaultKind, disk: "honest" | "lies", seed: number): Promise<Outcome> {
  const faults = Array.from({ length: 8 }, (_, number): Fault => ({
    ...{ number, kind, atMs: 4_000 + 3_000 * number, forMs: 500 },
    ...{ target: number, way: number },
  }));
  const plan: Plan = { seed, servers: 3, clients: 4, faultsMs: 30_000, faults };
  return runPlan(plan, {
    scenario: workload,
    calmMs: 120_000,
    disk,
    historyHeader: HISTORY_HEADER,
  });
}

describe("recorded histories", { timeout: 300_000 }, () => {
  test("[SIM-HIST-1] the saved history of a correct run is valid and exercises every applicable check", async () => {
    const { violation, history, hits } = await runWithFaults("power", "honest", 2);
    assert.equal(violation, undefined, violation?.text);
    assert.ok((hits.get("power") ?? 0) >= 6);
    const { result, verdicts } = check(readLines(history?.text() ?? ""));
    assert.equal(result, "valid");
    assert.deepEqual(verdicts.map((each) => each.check).toSorted(), [
      ...["keyspace", "lease", "lock", "resource", "state", "watch"],
    ]);
    for (const { counts } of verdicts)
      for (const [what, count] of Object.entries(counts))
        if (!/^(guessed|steps|unanswered)$/.test(what)) assert.ok(count > 0, what);
  });

  test("[SIM-DISK-1] a cluster whose disks lose acknowledged writes causes a violation", async () => {
    const { violation } = await runWithFaults("power", "lies", 1);
    assert.ok(violation !== undefined);
  });

  const INJECTED_BUGS: readonly (readonly [string, RegExp, (world: World) => void])[] = [
    [
      "a lock with two holders",
      /^HIST-LOCK-EXCLUSION$/,
      (world) => {
        for (const name of ["a", "b"])
          world.process(name, ({ q }) =>
            withRecordedHold(
              world,
              { process: name, primitive: "lock", name: "x" },
              () => q.lock(`x of ${name}`).acquire(),
              () => world.sleep(1_000),
              (held) => held.release(),
            ),
          );
      },
    ],
    [
      "a stale read after an acknowledged write",
      /^HIST-(REALTIME|READ)$/,
      (world) => {
        const key = utf8("kept/k");
        world.process("a", async ({ q }) => {
          await q.commitment.keyspace.call({ kind: "put", key, value: utf8("v") });
          const op = world.history?.begin("a", { kind: "range", key }) ?? 0;
          world.history?.answer(op, { revision: 1, kvs: [], more: false, count: 0 });
        });
      },
    ],
    [
      "a watch that misses an event",
      /^HIST-WATCH-RELIABLE$/,
      (world) => {
        const key = utf8("kept/k");
        world.process("a", async ({ q }) => {
          const put = { kind: "put", key, value: utf8("v") } as const;
          await q.commitment.keyspace.call(put);
          const { revision } = await q.commitment.keyspace.call(put);
          world.history?.record({ type: "watch", watch: "w", process: "a", key, from: 1 });
          world.history?.record({ type: "batch", watch: "w", revision, events: [] });
        });
      },
    ],
  ];
  for (const [what, rule, scenario] of INJECTED_BUGS)
    test(`[SIM-HIST-1] ${what} is detected both in the run and in the saved history`, async () => {
      const plan = { seed: 1, servers: 3, clients: 2, faultsMs: 10_000, faults: [] };
      const options = {
        scenario,
        calmMs: 60_000,
        disk: "honest",
        historyHeader: HISTORY_HEADER,
      } as const;
      const { violation, history } = await runPlan(plan, options);
      assert.match(violation?.rule ?? "", rule, violation?.text);
      const { result, verdicts } = check(readLines(history?.text() ?? ""));
      assert.equal(result, "invalid");
      const found = verdicts.flatMap(({ violations }) => violations.map((each) => each.rule));
      assert.ok(found.includes(violation?.rule ?? ""), found.join());
    });
});
