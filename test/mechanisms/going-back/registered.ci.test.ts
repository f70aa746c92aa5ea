/** Runs every registered primitive through a failover of Redis that loses its latest writes. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { QuorateError } from "../../../src/sdk/index.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { leaveWaiting } from "../../support/shorthands.ts";
import { PROFILES } from "../profiles.ts";
import { callsOf, streams } from "../registered.ts";
import { redisFailover } from "./failovers.ts";
import { eventually, inTime, runScenarios, type Scenario } from "./scenario.ts";

const scenarios: (readonly [string, Scenario])[] = [];
const scenario = (title: string, run: Scenario): void => void scenarios.push([title, run]);

for (const { name, row } of streams)
  scenario(`[EPO-2] ${name} shows that a change is lost, and then the next one`, async (stage) => {
    const [prepare, open, change] = row ?? [];
    assert.ok(prepare && open && change, "add this stream to the primitive's profile.ts");
    const firstOf = async (stream: ReturnType<typeof open>): Promise<unknown> =>
      (await stream.next().finally(() => stream.return())).value;
    await prepare(stage.q, "a");
    const stream = open(stage.q);
    const first = await stream.next();
    await stage.detachReplica();
    await change(stage.q, "a");
    const lost = await inTime("the lost change", stream.next());
    // A log begins with the same entry after a change. It has no state that could go back.
    const isLog = isDeepStrictEqual(await firstOf(open(stage.q)), first.value);
    const next = stream.next();
    leaveWaiting(next);
    const other = await stage.failOver();
    if (isLog) await change(other, "a");
    await stage.reconnect();
    const shown = await inTime("the state after the failover", next);
    assert.equal(shown.done, false);
    assert.notDeepEqual(shown.value, lost.value);
    if (!isLog && !isDeepStrictEqual(shown.value, { kind: "lost" })) {
      await change(other, "a");
      assert.equal((await inTime("the new change", stream.next())).done, false);
    }
    await stream.return();
  });

for (const [name, [block, wait]] of [...callsOf("waits"), ...callsOf("loops")])
  scenario(`[EPO-3] ${name} succeeds although the store has lost its start`, async (stage) => {
    const unblock = await block(stage.q);
    await stage.detachReplica();
    const waiting = wait(stage.q, {});
    leaveWaiting(waiting);
    await stage.q.kv.put("lost", "1");
    await stage.failOver();
    await stage.reconnect();
    const unblocked = unblock().catch((error: unknown) => {
      if (!QuorateError.is(error, "LOST")) throw error;
    });
    const [result] = await inTime("the call", Promise.all([waiting, unblocked]));
    assert.notEqual((result as { ok?: boolean }).ok, false);
  });

for (const [kind, { subject, owner }] of Object.entries(PROFILES)) {
  // `once` has no worker: its caller starts the work.
  if (subject?.hasTimeout === true)
    for (const what of ["the worker", "the work", "its outcome"])
      scenario(
        `[EPO-4] ${kind} handles its work after the store has lost ${what}`,
        async (stage) => {
          const [settings, stop] = [{ name: "it", claimMs: 600_000 }, new AbortController()];
          const { promise: mayEnd, resolve: letEnd } = deferred();
          let runs = 0;
          if (what === "the worker") await stage.detachReplica();
          const done = subject.work(stage.q, settings, () => (runs++, mayEnd), {
            signal: stop.signal,
          });
          await eventually("the worker", () => subject.isReady(stage.q, settings));
          if (what === "the work") await stage.detachReplica();
          await subject.submit(stage.q, settings);
          await eventually("the first run", () => runs === 1);
          if (what === "its outcome") await stage.detachReplica();
          letEnd();
          await eventually("the lost outcome", () => subject.hasEnded(stage.q, settings));
          const other = await stage.failOver();
          if (what === "the work") await subject.submit(other, settings);
          await stage.reconnect();
          if (what === "the worker") {
            await eventually("the worker again", () => subject.isReady(other, settings));
            await subject.submit(other, settings);
          }
          // A worker that still knows the outcome need not repeat the work.
          if (what !== "its outcome") await eventually("the second run", () => runs === 2);
          await eventually("the outcome", () => subject.hasEnded(other, settings));
          stop.abort();
          await inTime("the end of the worker", done);
        },
      );

  if (owner !== undefined)
    for (const what of ["its claim", "later writes"])
      scenario(
        `[EPO-3] a member of ${kind} serves after the store has lost ${what}`,
        async (stage) => {
          const stop = new AbortController();
          if (what === "its claim") await stage.detachReplica();
          const member = owner.join(stage.q, () => {}, { signal: stop.signal, onError() {} });
          await owner.feed?.(stage.q);
          await eventually(
            "the first owner",
            async () => (await member.outcome(stage.q)) === "served",
          );
          if (what === "later writes") await stage.detachReplica();
          await stage.q.kv.put("lost", "1");
          const other = await stage.failOver();
          if (what === "its claim") await owner.feed?.(other);
          await stage.reconnect();
          await eventually(
            "the next owner",
            async () => (await member.outcome(other)) === "served",
          );
          stop.abort();
          await member.done;
        },
      );
}

function deferred(): { readonly promise: Promise<void>; readonly resolve: () => void } {
  let resolve = (): void => {};
  const promise = new Promise<void>((given) => (resolve = given));
  return { promise, resolve };
}

runScenarios("every primitive, when the store goes back", redisMissing, redisFailover, scenarios);
