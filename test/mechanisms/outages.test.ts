/** Checks that every watch and every call that waits outlasts the faults of its backend. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apis } from "../../src/mechanisms/apis.ts";
import { define, type Quorate, steps } from "../../src/sdk/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { MemoryParticipant } from "./agreement/two-phase/participant.ts";
import { createJob } from "./aggregation/windows/job.ts";
import { faultyConnection } from "./faulty-connection.ts";

type Act = (q: Quorate) => unknown;
type Stream = (q: Quorate) => AsyncGenerator<unknown, void>;

const LIMIT = { rate: "1/h", onOutage: "closed" } as const;
const ROOM = { admit: "1/s", inside: 1 } as const;
const SEARCH = { to: ["ann"], respondMs: 600_000 };
const START = { ...SEARCH, waitMs: 0 };
const later = (call: Promise<unknown>): void => void call.catch(() => {});

/** Starts a worker that fails one attempt and stops. */
function failOnce(
  start: (handler: () => never, options: { signal: AbortSignal }) => unknown,
): void {
  const stop = new AbortController();
  const handler = (): never => {
    stop.abort();
    throw new Error("not now");
  };
  start(handler, { signal: stop.signal });
}

/** For each kind, a change that its `watch` shows. */
const CHANGES: Readonly<Record<string, Act>> = {
  lock: (q) => q.lock("a").acquire(),
  rwlock: (q) => q.rwlock("a").acquire(),
  semaphore: (q) => q.semaphore("a", { permits: 1 }).acquire(),
  election: (q) => q.election("a").campaign(),
  latch: (q) => q.latch("a", { count: 9 }).countDown(),
  barrier: (q) => later(q.barrier("a", { parties: 2 }).arrive()),
  "double-barrier": (q) => later(q.doubleBarrier("a", { parties: 2 }).enter()),
  guard: (q) => q.guard("a").admit({ token: 1, holder: "ann" }),
  inventory: (q) => q.inventory("a").stock(["A1"]),
  "waiting-room": (q) => q.waitingRoom("a", ROOM).enter("ann"),
  dispatch: (q) => q.dispatch("a").offer("job", START),
  "two-phase": (q) =>
    q.twoPhase("a", { participants: { db: new MemoryParticipant() } }).run({ db: "" }),
  queue: (q) => q.queue("a").add(1),
  saga: (q) => q.saga("a").start(1),
  schedule: async (q) => {
    await q.schedule("a", { delayMs: 3_600_000 }).addTo("later", 1);
    await q.schedule("a").pause();
  },
  topic: (q) => q.topic("a").publish(1),
  document: (q) => q.document("a").append(Uint8Array.of(1)),
  group: (q) => q.group("a", { partitions: 2 }).lease({ ttlMs: 600_000 }),
  shards: (q) => q.shards("a", { by: "hash" }).create(),
  limit: (q) => q.limit("a", LIMIT).allow("ann"),
  counter: (q) => q.counter("a").add(1),
  windows: (q) => createJob(q, "a"),
  config: (q) => q.config("a").set(1),
  registry: (q) => q.registry("a").join({ address: "ann" }),
  sequence: (q) => q.sequence("a").next("k"),
  "block-sequence": (q) => q.blockSequence("a").next(),
  snowflake: (q) => q.snowflake("a", { ttlMs: 3_600_000 }).next(),
  once: (q) => q.once("a", { keepMs: 3_600_000, onUnknown: "hold" }).run("k", () => 1),
  outbox: (q) => q.outbox("a").publish(1),
};

/** The streams other than `watch`: what to store first, the stream, and a change that it shows. */
const STREAMS: Readonly<Record<string, readonly [Act, Stream, Act | undefined]>> = {
  "election observe": [() => {}, (q) => q.election("a").observe(), CHANGES["election"]],
  "inventory watchUnits": [() => {}, (q) => q.inventory("a").watchUnits(), CHANGES["inventory"]],
  "topic tail": [(q) => q.topic("a").publish(0), (q) => q.topic("a").read(), CHANGES["topic"]],
  "document follow": [
    (q) => q.document("a").append(Uint8Array.of(0)),
    (q) => q.document("a").follow(),
    CHANGES["document"],
  ],
  "limit follow": [() => {}, (q) => q.limit("a", LIMIT).follow("ann"), CHANGES["limit"]],
  "registry views": [() => {}, (q) => q.registry("a").views(), CHANGES["registry"]],
  "config follow": [
    () => {},
    async function* (q) {
      await using live = await q.config("a").follow();
      yield* live;
    },
    CHANGES["config"],
  ],
  "dispatch follow": [
    (q) => q.dispatch("a").offer("job", START),
    (q) => q.dispatch("a").follow("job"),
    (q) => q.dispatch("a").accept("job", "ann"),
  ],
  "dispatch offersFor": [
    (q) => q.dispatch("a").offer("job", START),
    (q) => q.dispatch("a").offersFor("ann"),
    (q) => q.dispatch("a").accept("job", "ann"),
  ],
  "saga follow": [
    (q) => q.saga("a").start(1, { id: "run" }),
    (q) => q.saga("a").follow("run"),
    (q) => q.saga("a").signal("run", "go", true),
  ],
  "queue follow": [
    (q) => q.queue("a").add(1, { id: "job" }),
    (q) => q.queue("a").follow("job"),
    (q) => failOnce((handler, options) => q.queue("a").work(handler, options)),
  ],
  "outbox follow": [
    (q) => q.outbox("a").publish(1, { id: "job" }),
    (q) => q.outbox("a").follow("job"),
    (q) => failOnce((handler, options) => q.outbox("a").relay(handler, options)),
  ],
};

const streams = apis.flatMap(({ descriptor, streams: own = {} }) => {
  const { name: kind, handle, inspectOptions = {} } = descriptor;
  const watch: Stream = (q) =>
    (
      handle(q, "a" as never, inspectOptions as never) as { watch: () => ReturnType<Stream> }
    ).watch();
  return Object.keys(own).map((method) => {
    const name = `${kind} ${method}`;
    return {
      name,
      row: method === "watch" ? ([() => {}, watch, CHANGES[kind]] as const) : STREAMS[name],
    };
  });
});

for (const { name, row } of streams)
  for (const code of ["COMPACTED", "LEADER_CHANGED"] as const)
    test(`[OUT-1] ${name} continues after ${code} and an outage, and shows the change that it missed`, async () => {
      const [prepare, open, change] = row ?? [];
      assert.ok(prepare && open && change, "add a row for this stream");
      await using world = await virtual();
      await using faulty = faultyConnection(world.q);
      await prepare(world.q);
      const stream = open(faulty.q);
      const first = await world.clock.runUntil(stream.next());
      const next = stream.next();
      later(next);
      await world.clock.settle();
      faulty.refuse("UNAVAILABLE");
      faulty.endWatches(code);
      await change(world.q);
      await world.clock.advance(20_000);
      assert.ok(faulty.refused >= 2 && faulty.refused <= 25, `${faulty.refused} requests in 20 s`);
      faulty.heal();
      const second = await world.clock.runUntil(next, { withinMs: 10_000 });
      assert.equal(second.done, false);
      assert.notDeepEqual(second.value, first.value);
      await stream.return();
    });

interface Waiting {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

/** Makes the call wait, and returns the function that lets it succeed. */
type Block = (q: Quorate) => Promise<() => Promise<unknown>>;
type Wait = (q: Quorate, options: Waiting) => Promise<unknown>;

const holding =
  (take: (q: Quorate) => Promise<AsyncDisposable>): Block =>
  async (q) => {
    const held = await take(q);
    return async () => await held[Symbol.asyncDispose]();
  };

const locked = holding((q) => q.lock("a").acquire());
const elected = holding((q) => q.election("a").campaign());
const offered: Block = async (q) => async () => {
  for await (const offer of q.dispatch("a").offersFor("ann")) return await offer.accept();
  return undefined;
};

const WAITS: Readonly<Record<string, readonly [Block, Wait]>> = {
  "lock acquire": [locked, (q, options) => q.lock("a").acquire(options)],
  "lock tryRun": [
    locked,
    (q, options) => q.lock("a").tryRun(() => 1, { ...options, waitMs: 600_000 }),
  ],
  "locks acquire": [locked, (q, options) => q.locks(["a", "b"]).acquire(options)],
  "rwlock acquire": [
    holding((q) => q.rwlock("a").acquire()),
    (q, options) => q.rwlock("a").acquire({ ...options, mode: "read" }),
  ],
  "semaphore acquire": [
    holding((q) => q.semaphore("a", { permits: 1 }).acquire()),
    (q, options) => q.semaphore("a", { permits: 1 }).acquire(options),
  ],
  "election campaign": [elected, (q, options) => q.election("a").campaign(options)],
  "latch wait": [
    async (q) => () => q.latch("a", { count: 1 }).countDown(),
    (q, options) => q.latch("a", { count: 1 }).wait(options),
  ],
  "barrier arrive": [
    async (q) => () => q.barrier("a", { parties: 2 }).arrive(),
    (q, options) => q.barrier("a", { parties: 2 }).arrive(options),
  ],
  "double-barrier enter": [
    async (q) => () => q.doubleBarrier("a", { parties: 2 }).enter(),
    (q, options) => q.doubleBarrier("a", { parties: 2 }).enter(options),
  ],
  "inventory hold": [
    async (q) => {
      await q.inventory("a").stock(["A1"]);
      const hold = await q.inventory("a").hold(["A1"], { for: "ann", holdMs: 600_000 });
      assert.ok(hold.ok);
      return () => q.inventory("a").void(hold.id);
    },
    (q, options) => q.inventory("a").hold(["A1"], { for: "bob", waitMs: 600_000, ...options }),
  ],
  "saga result": [
    async (q) => {
      const definition = define.saga("a");
      await q.saga(definition).start(1, { id: "run" });
      return async () => q.saga(definition).work(steps(definition).step("a", { run: () => {} }));
    },
    (q, options) => q.saga("a").result("run", options),
  ],
  "dispatch offer": [
    offered,
    (q, options) => q.dispatch("a").offer("job", { ...SEARCH, ...options }),
  ],
};

/** These calls have no `timeoutMs`, and end without an error when their signal aborts. */
const LOOPS: typeof WAITS = {
  "election lead": [
    elected,
    async (q) => {
      let ok = false;
      await q.election("a").lead(() => void (ok = true), { signal: new AbortController().signal });
      return { ok };
    },
  ],
  "dispatch offersFor": [
    async (q) => () => q.dispatch("a").offer("job", START),
    async (q) => {
      for await (const offer of q.dispatch("a").offersFor("ann")) return await offer.accept();
      return { ok: false };
    },
  ],
};

for (const [name, [block, wait]] of Object.entries({ ...WAITS, ...LOOPS }))
  for (const [code, forMs] of [
    ["UNAVAILABLE", 3_000],
    ["UNAVAILABLE", 20_000],
    ["QUOTA", 20_000],
  ] as const)
    for (const when of ["before", "during"])
      test(`[OUT-2] ${name} succeeds after ${forMs} ms of ${code} that begin ${when} the call`, async () => {
        await using world = await virtual();
        await using faulty = faultyConnection(world.q);
        const unblock = await block(world.q);
        if (when === "before") faulty.refuse(code);
        const waiting = wait(faulty.q, {});
        later(waiting);
        await world.clock.settle();
        faulty.refuse(code);
        faulty.endWatches("UNAVAILABLE");
        await world.clock.advance(forMs);
        assert.ok(faulty.refused <= 60, `${faulty.refused} requests`);
        faulty.heal();
        await world.clock.advance(5_000);
        const [result] = await world.clock.runUntil(Promise.all([waiting, unblock()]), {
          withinMs: 30_000,
        });
        assert.notEqual((result as { ok?: boolean }).ok, false);
      });

for (const [name, [block, wait]] of Object.entries(WAITS))
  test(`[OUT-2] timeoutMs and signal end ${name} on time while the store is full`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    await block(world.q);
    faulty.refuse("QUOTA");
    const stop = new AbortController();
    const aborted = assert.rejects(wait(faulty.q, { signal: stop.signal }), { code: "ABORTED" });
    const beganAt = world.clock.elapsedMs;
    await assert.rejects(world.clock.runUntil(wait(faulty.q, { timeoutMs: 7_000 })), {
      code: "TIMEOUT",
    });
    assert.equal(world.clock.elapsedMs - beganAt, 7_000);
    stop.abort();
    await world.clock.runUntil(aborted, { withinMs: 0 });
  });

test("[OUT-2] a waiter keeps its place in the queue during an outage that its session survives", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const held = await world.q.lock("a").acquire();
  const order: string[] = [];
  const first = faulty.q.lock("a").run(() => order.push("first"));
  await world.clock.settle();
  const second = world.q.lock("a").run(() => order.push("second"));
  faulty.refuse("UNAVAILABLE");
  faulty.endWatches("UNAVAILABLE");
  await world.clock.advance(2_000);
  faulty.heal();
  await world.clock.advance(3_000);
  await held.release();
  await world.clock.runUntil(Promise.all([first, second]));
  assert.deepEqual(order, ["first", "second"]);
});

test("[OUT-2] a call that does not wait throws the first error", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  faulty.refuse("QUOTA");
  await assert.rejects(faulty.q.lock("a").tryAcquire(), { code: "QUOTA" });
  assert.equal(faulty.refused, 1);
});
