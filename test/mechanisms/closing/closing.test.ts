/** Tests how long `close()` waits, and that it knows every method that writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { storageBackend } from "../../../src/sdk/own-backend.ts";
import { WRITES } from "../../../src/sdk/writes.ts";
import { virtual } from "../../../src/testing/index.ts";
import { memoryStorage } from "../../support/memory-storage.ts";
import { faultyConnection } from "../faulty-connection.ts";

test("[API-30] close waits for the writes of a connection that is still opening", async () => {
  const backend = storageBackend(memoryStorage());
  const q = connect.lazy(backend);
  const calls = Array.from({ length: 500 }, (_, at) => q.queue("mail").add(at));
  await Promise.all([...calls, q.close()]);
  await using later = await connect(backend);
  assert.equal((await later.queue("mail").explain()).ready, 500);
});

test("[API-30] close does not wait for callers that keep adding jobs", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  let count = 0;
  const keepAdding = async (): Promise<void> => {
    while (count < 200) await q.queue("mail").add(count++);
  };
  const callers = Promise.allSettled([keepAdding(), keepAdding(), keepAdding()]);
  await q.close();
  await callers;
  assert.ok(count < 50, `${count} calls have begun`);
});

test("[API-30] close ends the calls that wait at once", async () => {
  await using world = await virtual();
  const { q } = faultyConnection(world.q);
  const jobs = q.queue("jobs", { keepResultMs: 60_000 });
  const slow = q.limit("slow", { rate: "1/h", onOutage: "closed" });
  const waitMs = 7_200_000;
  await jobs.add(1, { id: "a" });
  await world.clock.runUntil(slow.allow("key"));
  await world.q.lock("held").acquire();
  const states = jobs.follow("a");
  await world.clock.runUntil(states.next());
  const waits = Promise.allSettled([
    q.lock("held").acquire(),
    jobs.result("a"),
    states.next(),
    slow.wait("key", { waitMs }),
    q.queue("empty").claim({ waitMs }),
    q.dispatch("rides").offer("ride", { to: ["ann"], respondMs: waitMs }),
  ]);
  await world.clock.advance(1_000);
  await world.clock.runUntil(q.close(), { withinMs: 0 });
  for (const wait of await waits)
    assert.match(wait.status === "rejected" ? wait.reason.code : "", /^(CLOSED|ABORTED)$/);
});

test("[API-30] in an outage, close waits for neither reads nor background calls", async () => {
  await using world = await virtual();
  const faulty = faultyConnection(world.q);
  await faulty.q.lock("held").acquire();
  await faulty.q.registry("pods").join({ address: "a" });
  faulty.hang();
  await world.clock.advance(4_000);
  faulty.q.kv.get("key").catch(() => {});
  await world.clock.runUntil(faulty.q.close(), { withinMs: 2_000 });
});

test("[API-30] close gives up on writes after 25 s, and names their object once", async () => {
  await using world = await virtual();
  const lines: string[] = [];
  const { q } = faultyConnection(world.q, { warn: (line) => void lines.push(line) });
  const payload = z.number().refine(() => new Promise<boolean>(() => {}));
  for (const job of [1, 2]) void q.queue("mail", { payload }).add(job, { timeoutMs: Infinity });
  await world.clock.runUntil(q.close(), { withinMs: 25_000 });
  assert.match(lines.join(), /Still running: a call of queue mail\./);
});

/** Methods that only read, wait, run a callback or loop, or take a hold of the session. */
const OTHER_METHODS = new Set(
  `acquire announcements campaign children count current deadLetters events explain follow get
  history holds join keepRecovering last lastEnded lead leader list listItems load loadVersion
  locate observe offersFor parse pastTimes range read relay result router run stats tryAcquire
  tryRun units versions view views wait watch watchUnits work workBatches`.split(/\s+/),
);

/** The `lease` of a lock ends at once, and releases what it gets. `retryDelayed` is not public. */
const EXCEPTIONS = /^((election|lock|locks|rwlock|semaphore)\.lease|queue\.retryDelayed)$/;

const OPTIONS: Readonly<Record<string, object>> = {
  latch: { count: 1 },
  limit: { rate: "1/s", onOutage: "closed" },
  once: { keepMs: 1_000, onUnknown: "rerun" },
  sagaGuard: { keepMs: 1_000 },
  semaphore: { permits: 1 },
  waitingRoom: { inside: 1, admit: "1/s" },
};

function handleOf(q: Quorate, kind: keyof typeof WRITES): object {
  if (kind === "kv") return q.kv;
  return Reflect.apply(q[kind], q, [kind === "locks" ? ["a", "b"] : "a", OPTIONS[kind]]) as object;
}

function methodsOf(handle: object): string[] {
  if (handle === Object.prototype) return [];
  const own = Object.getOwnPropertyNames(handle).filter(
    (name) => name !== "constructor" && typeof Reflect.get(handle, name) === "function",
  );
  return [...own, ...methodsOf(Object.getPrototypeOf(handle) as object)];
}

test("[API-30] each method of a handle is in WRITES, or is known not to need it", async () => {
  await using q = await connect("memory:");
  const undecided = Object.entries(WRITES).flatMap(([kind, writes]: [string, readonly string[]]) =>
    methodsOf(handleOf(q, kind as keyof typeof WRITES))
      .filter((name) => !writes.includes(name) && !OTHER_METHODS.has(name))
      .map((name) => `${kind}.${name}`)
      .filter((name) => !EXCEPTIONS.test(name)),
  );
  assert.deepEqual(undecided, []);
});
