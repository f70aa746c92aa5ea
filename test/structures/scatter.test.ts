import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import { fail, QuorateError } from "../../src/base/errors.ts";
import {
  policy,
  scatter,
  type PolicyOptions,
  type ScatterReplica,
} from "../../src/sdk/structures/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { assertAsync, fc } from "../support/properties.ts";

const world = await virtual();
const { clock } = world;
after(() => world.close());

const DOWN = new Error("down");
const UNREACHED = fail("UNAVAILABLE", { object: "a", what: "b", remedy: "", outcome: "definite" });
const codeOf = (error: unknown): unknown => (QuorateError.is(error) ? error.code : error);
const policyOf = (options: PolicyOptions = {}) => policy({ clock, idempotent: true, ...options });

/** Makes replicas that ignore their signals, and records each attempt. */
class Replicas {
  readonly started: string[] = [];
  readonly unfinished = new Set<AbortSignal>();
  readonly #beganMs = clock.elapsedMs;

  get elapsedMs(): number {
    return Math.round(clock.elapsedMs - this.#beganMs);
  }

  /** Returns a replica that returns its name after `ms`, or throws `error`. */
  of(name: string, ms: number, error?: Error): ScatterReplica<string> {
    return async ({ signal }) => {
      this.started.push(`${name}@${this.elapsedMs}`);
      this.unfinished.add(signal);
      await (ms === Infinity ? new Promise(() => {}) : clock.sleep(ms));
      this.unfinished.delete(signal);
      if (error !== undefined) throw error;
      return name;
    };
  }
}

test("[SCAT-1] [SCAT-2] [SCAT-3] [SCAT-6] the result and its time agree with a reference model", async () => {
  const part = fc.record({ ms: fc.integer({ min: 1, max: 200 }), fails: fc.boolean() });
  const parts = fc.uniqueArray(part, { selector: ({ ms }) => ms, maxLength: 8 });
  const quorums = fc.option(fc.integer({ min: 1, max: 9 }), { nil: undefined });
  const timeoutMs = 150.25;
  const property = fc.property(parts, quorums, async (given, quorum) => {
    const needed = quorum ?? given.length;
    const successes = given.filter(({ ms, fails }) => !fails && ms < timeoutMs).map(({ ms }) => ms);
    const quorumMs = successes.toSorted((a, b) => a - b)[needed - 1] ?? Infinity;
    const endMs = Math.min(quorumMs, timeoutMs, Math.max(0, ...given.map(({ ms }) => ms)));
    const late = endMs === timeoutMs ? "TIMEOUT" : "ABORTED";
    const expected = given.map(({ ms, fails }, at) => [
      at,
      ms > endMs ? late : fails ? DOWN : `r${at}`,
    ]);

    const replicas = new Replicas();
    const functions = given.map(({ ms, fails }, at) =>
      replicas.of(`r${at}`, ms, fails ? DOWN : undefined),
    );
    const { ok, results, missing, tookMs, isCancelled } = await clock.runUntil(
      scatter(functions, { timeoutMs, quorum, policy: policyOf() }).then((gathered) => ({
        ...gathered,
        tookMs: replicas.elapsedMs,
        isCancelled: [...replicas.unfinished].every(({ aborted }) => aborted),
      })),
    );
    assert.deepEqual(
      [
        results.map(({ part, value }) => [part, value]),
        missing.map(({ part, error }) => [part, codeOf(error)]),
      ],
      [
        expected.filter(([at, value]) => value === `r${String(at)}`),
        expected.filter(([at, value]) => value !== `r${String(at)}`),
      ],
    );
    assert.deepEqual(
      [ok, tookMs, isCancelled],
      [successes.length >= needed, Math.round(endMs), true],
    );
  });
  await assertAsync(property, 50);
});

test("[SCAT-1] [SCAT-3] parts keep their keys, whatever they return or throw", async () => {
  const gathered = await scatter<unknown>({
    nothing: () => undefined,
    throws: () => {
      throw DOWN;
    },
    rejects: () => Promise.reject(undefined),
    nowhere: [],
  });
  assert.deepEqual(gathered.results, [{ part: "nothing", value: undefined }]);
  assert.deepEqual(
    gathered.missing.map(({ error }) => codeOf(error)),
    [DOWN, undefined, "UNAVAILABLE"],
  );
  assert.equal(
    gathered.ok || gathered.why,
    "1 of 4 parts succeeded; missing: throws, rejects, nowhere; throws failed with Error: down",
  );
  const many = await scatter(Array.from({ length: 1_000 }, () => []));
  assert.match(many.ok ? "" : many.why, /missing: 0, 1, .*, 9 and 990 more; 0 failed with UNAV/);
});

test("[SCAT-4] [SCAT-6] a hedge goes to the next replica, and the loser is cancelled", async () => {
  const replicas = new Replicas();
  const parts = [
    [replicas.of("a1", Infinity), replicas.of("a2", 5), replicas.of("a3", 5)],
    [replicas.of("b1", 5), replicas.of("b2", 5)],
    replicas.of("c1", 12),
  ];
  const hedged = policyOf({ hedge: { afterMs: 10 } });
  const { results } = await clock.runUntil(scatter(parts, { policy: hedged }));
  assert.deepEqual(
    results.map(({ value }) => value),
    ["a2", "b1", "c1"],
  );
  assert.deepEqual(replicas.started, ["a1@0", "b1@0", "c1@0", "a2@10", "c1@10"]);
  assert.deepEqual(
    [...replicas.unfinished].map(({ aborted }) => aborted),
    [true, true],
  );
});

test("[SCAT-4] a retry passes over a replica that still works on the part", async () => {
  const replicas = new Replicas();
  const part = [replicas.of("stuck", Infinity), replicas.of("failing", 1, DOWN)];
  const retried = policyOf({ attemptTimeoutMs: 50, retry: { attempts: 4, minMs: 1, maxMs: 1 } });
  const { missing } = await clock.runUntil(scatter([part], { policy: retried }));
  assert.deepEqual(missing, [{ part: 0, error: DOWN }]);
  assert.deepEqual(
    replicas.started.map((each) => each.split("@")[0]),
    ["stuck", "failing", "failing", "failing"],
  );
});

test("[SCAT-5] only a replica that certainly did no work is skipped without a policy", async () => {
  const init = { object: "a", what: "b", remedy: "" };
  const cases: [Error, readonly string[]][] = [
    [UNREACHED, ["first@0", "second@1", "third@2"]],
    [fail("UNAVAILABLE", init), ["first@0"]],
    [fail("INVALID", init), ["first@0"]],
    [DOWN, ["first@0"]],
  ];
  for (const [error, expected] of cases) {
    const replicas = new Replicas();
    const part = ["first", "second", "third"].map((name) => replicas.of(name, 1, error));
    const { missing } = await clock.runUntil(scatter([part], { policy: policy({ clock }) }));
    assert.deepEqual([replicas.started, missing], [expected, [{ part: 0, error }]]);
  }
});

test("[SCAT-6] no replica is asked after the deadline", async () => {
  const replicas = new Replicas();
  const part = [replicas.of("first", 20, UNREACHED), replicas.of("second", 1)];
  await clock.runUntil(scatter([part], { timeoutMs: 10, policy: policyOf() }));
  await clock.advance(100);
  assert.deepEqual(replicas.started, ["first@0"]);
});

test("[SCAT-7] when every replica is slow, the budget limits the hedges of all parts together", async () => {
  const replicas = new Replicas();
  const parts = Array.from({ length: 20 }, () => [replicas.of("a", 20), replicas.of("b", 20)]);
  const hedged = policyOf({ hedge: { afterMs: 10 }, budget: { ratio: 0.1, burst: 5 } });
  for (let call = 0; call < 20; call++)
    assert.ok((await clock.runUntil(scatter(parts, { policy: hedged }))).ok);
  const hedges = replicas.started.length - 400;
  assert.ok(hedges >= 40 && hedges <= 5 + 0.1 * 400, `${hedges} hedges`);
});

test("[SCAT-6] [SCAT-8] an abort cancels all parts, and no listener stays on the signal", async () => {
  const replicas = new Replicas();
  const stop = new AbortController();
  const { signal } = stop;
  await scatter([() => 1, () => 2], { signal });
  assert.equal(getEventListeners(signal, "abort").length, 0);
  const parts = [replicas.of("a", Infinity), replicas.of("b", Infinity)];
  const running = scatter(parts, { signal, policy: policyOf() });
  stop.abort(DOWN);
  await assert.rejects(running, { code: "ABORTED", outcome: "indefinite", cause: DOWN });
  assert.ok([...replicas.unfinished].every(({ aborted }) => aborted));
  await assert.rejects(scatter(parts, { signal }), { code: "ABORTED", outcome: "definite" });
  assert.equal(replicas.started.length, 2);
});

test("[SCAT-8] invalid arguments are refused before any part runs", async () => {
  let calls = 0;
  const part = (): number => calls++;
  const cases: [parts: unknown, options?: unknown][] = [
    [undefined],
    [new Map([["a", part]])],
    [[part, Promise.resolve(1)]],
    [[part, [part, "b"]]],
    [[part], { quorum: 0 }],
    [[part], { quorum: 1.5 }],
    [[part], { timeoutMs: 0 }],
    [[part], { deadlineMs: 5 }],
    [[part], { policy: { hedge: { afterMs: 5 } } }],
  ];
  for (const [parts, options] of cases)
    await assert.rejects(scatter(parts as never, options as never), { code: "INVALID" });
  assert.equal(calls, 0);
});
