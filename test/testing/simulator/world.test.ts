/** Tests the `World` API: restarts, explicit faults, resources, recorders and options. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import {
  simulate,
  SimulationError,
  type Recorder,
  type Invocation,
  type Scenario,
  type SimulateOptions,
} from "../../../src/testing/index.ts";

/** Options without random faults. Only the scenario injects faults. */
const QUIET: SimulateOptions = {
  seed: 3,
  servers: 1,
  faults: [],
  faultsMs: 120_000,
  smallerRuns: 4,
};

async function expectFailure(
  options: SimulateOptions,
  scenario: Scenario,
): Promise<SimulationError> {
  const found: unknown = await simulate(options, scenario).catch((error: unknown) => error);
  assert.ok(found instanceof SimulationError, String(found));
  return found;
}

describe("World", { timeout: 480_000 }, () => {
  test("[SIM-SIZE-1] a commit that is too large for the simulated log names the option that allows it", async () => {
    const scenario: Scenario = (world) =>
      void world.process(
        "a",
        async ({ q }) => void (await q.topic("t").publish("x".repeat(100_000))),
      );
    const { message } = await expectFailure({ ...QUIET, smallerRuns: 0 }, scenario);
    assert.match(message, /raise commitBytesMax/);
    await simulate({ ...QUIET, commitBytesMax: 110_000 }, scenario);
  });

  test("[SIM-LIFE-1] a killed process restarts with a new session, and its old lock lasts until the lease expires", async () => {
    const seen: string[] = [];
    await simulate(QUIET, async (world) => {
      const a = world.process("a", async ({ q, life }) => {
        seen.push(`life ${life} at ${Math.round(world.elapsedMs / 1_000)} s`);
        const held = await q.lock("x").acquire();
        seen.push(`held at ${Math.round(world.elapsedMs / 1_000)} s`);
        if (life === 1) await world.sleep(3_600_000);
        await held.release();
      });
      await world.sleep(5_000);
      world.fault.crash("a", { forMs: 1_000 });
      await a.done;
    });
    assert.deepEqual(seen.slice(0, 3), ["life 1 at 0 s", "held at 0 s", "life 2 at 6 s"]);
    const tookOver = Number(/^held at (\d+) s$/.exec(seen[3] ?? "")?.[1]);
    // The 10 s lease was last renewed at about 3 s.
    assert.ok(tookOver >= 12 && tookOver <= 15, seen[3]);
  });

  test("[SIM-LIVE-1] a QuorateError restarts a process, and any other error fails the run", async () => {
    let starts = 0;
    await simulate(QUIET, (world) => {
      world.process("a", async ({ q, life }) => {
        starts = life;
        if (life < 3) await q.commitment.keyspace.call({ kind: "leaseRevoke", id: 99n });
      });
    });
    assert.equal(starts, 3);
    const found = await expectFailure(QUIET, (world) => {
      world.process("a", () => {
        throw new RangeError("mine");
      });
    });
    assert.equal(found.rule, "error");
    assert.match(found.message, /a failed: RangeError: mine/);
    assert.ok(found.cause instanceof RangeError);
  });

  test("[SIM-NET-1] during a from-server partition, requests arrive but replies do not", async () => {
    await simulate(QUIET, async (world) => {
      const done = world.process("a", async ({ q }) => {
        await world.sleep(2_000);
        const put = { kind: "put", key: "k", value: "v" } as never;
        const outcome = await q.commitment.keyspace
          .call(put, { timeoutMs: 1_000 })
          .catch((error: unknown) => error);
        assert.ok(QuorateError.is(outcome, "TIMEOUT"));
        assert.equal(outcome.outcome, "indefinite");
        await world.sleep(30_000);
        const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: "k" } as never);
        assert.equal((kvs as readonly unknown[]).length, 1, "the put must have reached the server");
      }).done;
      await world.sleep(1_500);
      world.fault.partition("a", { forMs: 10_000, way: "from-server" });
      await done;
    });
  });

  test("[SIM-DISK-1] acknowledged writes survive server crashes", async () => {
    const { leaderChanges } = await simulate(QUIET, async (world) => {
      const done = world.process("a", async ({ q }) => {
        for (let at = 0; at < 40; at++) {
          const put = { kind: "put", key: "k", value: String(at) } as never;
          await q.commitment.keyspace.call(put, { timeoutMs: 60_000 });
          const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: "k" } as never);
          assert.equal((kvs as readonly { value: string }[])[0]?.value, String(at));
          await world.sleep(500);
        }
      }).done;
      for (let at = 0; at < 5; at++) {
        await world.sleep(3_000);
        world.fault.crash("server", { forMs: 700 });
      }
      await done;
    });
    assert.equal(leaderChanges, 5);
  });

  test("[SIM-RES-3] two simultaneous holders cause a violation, and consecutive holders do not", async () => {
    const twoWriters = (names: readonly string[]): Scenario => {
      return (world) => {
        const resource = world.resource("r", { guard: true });
        for (const [at, name] of ["a", "b"].entries()) {
          world.process(name, async ({ q }) => {
            const held = await q.lock(names[at] ?? "").acquire();
            await world.sleep(1_000);
            await resource.write(held, name);
            await world.sleep(1_000);
            await held.release();
          });
        }
      };
    };
    await simulate(QUIET, twoWriters(["one", "one"]));
    const found = await expectFailure(QUIET, twoWriters(["one", "another"]));
    assert.equal(found.rule, "SIM-RES-3");
  });

  // `world` deliberately has no type annotation. This would not compile if `expect` were an
  // assertion function.
  test("[API-10] a failed check or expectation fails the run with its name or message", async () => {
    const checked = await expectFailure(QUIET, (world) => world.check("mine", () => false));
    assert.equal(checked.rule, "check mine");
    const expected = await expectFailure(QUIET, (world) =>
      world.expect(world.seed < 0, "one is not more"),
    );
    assert.equal(expected.rule, "expectation");
    assert.match(expected.message, /one is not more/);
  });

  test("a recorder receives the start and the outcome of every client call", async () => {
    const open = new Map<number, Invocation>();
    const ended: string[] = [];
    const history: Recorder = {
      invoked: (each) => void open.set(each.id, each),
      ended: (id, atMs, { kind }) => {
        const begun = open.get(id);
        assert.ok(begun !== undefined && atMs >= begun.atMs);
        open.delete(id);
        ended.push(`${begun.process} ${begun.request.kind} ${kind}`);
      },
    };
    await simulate({ ...QUIET, history: () => history }, (world) => {
      world.process("a", async ({ q }) => {
        await q.commitment.keyspace.call({ kind: "put", key: "k", value: "v" } as never);
        await q.commitment.keyspace.call({ kind: "leaseRevoke", id: 9n }).catch(() => {});
      });
    });
    assert.deepEqual(ended.slice(0, 2), ["a put ok", "a leaseRevoke definite"]);
    assert.equal(open.size, 0);
  });

  test("failing to open a session causes no unhandled rejection after the caller has aborted", async () => {
    const unhandled: unknown[] = [];
    const note = (reason: unknown): void => void unhandled.push(reason);
    process.on("unhandledRejection", note);
    try {
      await simulate(QUIET, (world) => {
        world.process("a", async ({ q }) => {
          world.fault.crash("server", { forMs: 30_000 });
          const signal = AbortSignal.abort();
          await assert.rejects(q.lock("x").acquire({ signal }), { code: "ABORTED" });
          await world.sleep(60_000);
        });
      });
    } finally {
      process.off("unhandledRejection", note);
    }
    assert.deepEqual(unhandled, []);
  });

  test("invalid options and duplicate process names are rejected", async () => {
    const scenario = (): void => {};
    for (const [options, code] of [
      [{ backend: "redis" as never }, "CONFIG"],
      [{ faults: ["flood" as never] }, "INVALID"],
      [{ runs: 0 }, "INVALID"],
      [{ run: 3 } as never, "INVALID"],
      [{ disk: "honset" as never }, "INVALID"],
      [{ clients: 0 }, "INVALID"],
      [{ servers: 0 }, "INVALID"],
      [{ servers: 8 }, "INVALID"],
      [{ faultsMs: 0 }, "INVALID"],
      [{ seed: "7-zz" }, "INVALID"],
    ] as const)
      await assert.rejects(simulate(options, scenario), { code });
    await assert.rejects(
      simulate(QUIET, (world) => {
        world.process("a", () => {});
        world.process("a", () => {});
      }),
      /has a name that is already in use/,
    );
  });

  test("a failure that depends on more than the seed is reported as not repeatable", async () => {
    let runs = 0;
    const found = await expectFailure(QUIET, (world) => {
      runs++;
      world.expect(runs > 1, "the first time");
    });
    assert.match(found.message, /^not repeatable/);
  });

  test("[SIM-LIVE-2] a scenario may end while a server is still paused or down", async () => {
    for (const kind of ["pause", "crash"] as const)
      await simulate(QUIET, async (world) => {
        await world.process("a", ({ q }) => q.kv.put("k", "v")).done;
        world.fault[kind]("server", { forMs: 40_000 });
      });
  });

  test("[SIM-LIVE-1] a program with an invalid option fails the run, and is not restarted", async () => {
    const { message } = await expectFailure({ ...QUIET, faultsMs: 2_000 }, (world) => {
      world.process("a", async ({ q, calm }) => {
        while (!calm.aborted) await q.lock("x").acquire({ ttl: 5 } as never);
      });
    });
    assert.match(message, /a failed: .*INVALID/);
  });

  test("[SIM-RES-1] a write without a token fails the run", async () => {
    const { message } = await expectFailure(QUIET, (world) =>
      world.resource("r", { guard: true }).write({ ok: false } as never, "row"),
    );
    assert.match(message, /token is undefined/);
  });
});
