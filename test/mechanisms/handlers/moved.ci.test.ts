/** Tests what workers do while a move has closed their store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { move } from "../../conformance/keyspace/move-steps.ts";
import { until } from "../../support/until.ts";

const CLOSE = { kind: "close", id: "m", other: "postgres://new" } as const;

test("[MOVE-4] a worker without a logger reports a closed store, and goes on when it opens again", async (t) => {
  const printed = t.mock.method(console, "warn", () => {});
  await using q = await connect("memory:");
  const [{ keyspace }, queue, seen] = [q.commitment, q.queue("emails"), [] as unknown[]];
  queue.work(({ payload }) => void seen.push(payload));
  await queue.add("before");
  await until(
    () => seen.length === 1,
    () => "the first job runs",
  );
  await move(keyspace, CLOSE);
  const [line] = await until(
    () => printed.mock.calls[0]?.arguments,
    () => "the worker warns",
  );
  assert.match(String(line), /MOVED.*moving to postgres:\/\/new/);
  await failsWith(queue.work(() => {}).done, "MOVED");
  await move(keyspace, { kind: "reopen", id: "m" });
  await queue.add("after");
  await until(
    () => seen.length === 2,
    () => "the second job runs",
  );
  assert.deepEqual([seen, printed.mock.callCount()], [["before", "after"], 1]);
});

test("[MOVE-4] once does not wait for a store that has moved while its work ran", async () => {
  await using q = await connect("memory:");
  const running = q.once("pay", { keepMs: 60_000, onUnknown: "rerun" }).run("order", async () => {
    await move(q.commitment.keyspace, CLOSE);
    await move(q.commitment.keyspace, { kind: "finish", id: "m" });
  });
  await failsWith(running, "MOVED", "indefinite");
});

test("[MOVE-4] a topic's worker does not blame its handler for a closed store", async (t) => {
  const printed = t.mock.method(console, "warn", () => {});
  const log = (): string => printed.mock.calls.map((call) => String(call.arguments[0])).join("\n");
  await using q = await connect("memory:", { sessionTtlMs: 3_000 });
  const { keyspace } = q.commitment;
  const [busy, idle, seen] = [q.topic("busy"), q.topic("idle"), [] as unknown[]];
  let closed: Promise<unknown> | undefined;
  const options = { group: "g", drainMs: 50 };
  idle.work(({ payload }) => void seen.push(payload), options);
  await idle.publish("before");
  await until(() => seen.includes("before"), log);
  busy.work(() => (closed ??= move(keyspace, CLOSE)), options);
  await busy.publish("during");
  await until(() => /idle.*MOVED/.test(log()) && /busy.*after its signal/.test(log()), log);
  assert.match(log(), /busy.*still waits for the backend to store its position/);
  assert.doesNotMatch(log(), /still running|failed|\n\s+at /);
  await move(keyspace, { kind: "reopen", id: "m" });
  await idle.publish("after");
  await until(() => seen.includes("after"), log);
});
