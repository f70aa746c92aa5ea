/**
 * The part of each page that is written by hand. An example is a fragment, which the test of the
 * docs compiles. A primitive that has no descriptor says here what a descriptor would.
 */
import type { Mechanism } from "../../../../src/mechanisms/kit/descriptor.ts";

export interface Facts {
  readonly mechanism: Mechanism | "resilience";
  readonly summary: string;
  readonly guarantee: string;
  readonly failureModes: readonly string[];
}

export interface Introduction {
  /** A page of docs/guide. */
  readonly guide?: string;
  /** A sentence that points to what is built on the primitive. */
  readonly see?: string;
  readonly example: string;
  /** What can happen after a backend has lost acknowledged writes. */
  readonly afterLoss?: string;
  /** The entry point, if the primitive is not a method of the connection. */
  readonly entry?: "mesh" | "structures";
  /** More exported functions that belong on the page. */
  readonly functions?: readonly string[];
  readonly facts?: Facts;
}

const TWO_HOLDERS = "two processes may hold it at once";

export const INTRODUCTIONS: Readonly<Record<string, Introduction>> = {
  lock: {
    guide: "locks",
    afterLoss: TWO_HOLDERS,
    example: `const report = await q.lock("report").tryRun(({ token }) => \`built with token \${token}\`);
console.log(report.ok ? report.value : report.why);`,
  },
  locks: {
    guide: "locks",
    afterLoss: "two processes may hold one name at once",
    example: `await q.locks(["account/ann", "account/bob"]).run(() => console.log("moving money"));`,
  },
  rwlock: {
    guide: "locks",
    afterLoss: "a writer may run beside other holders",
    example: `await q.rwlock("catalogue").run(() => console.log("reading"), { mode: "read" });`,
  },
  semaphore: {
    guide: "locks",
    afterLoss: "it may have more holders than permits",
    example: `await q.semaphore("exports", { permits: 4 }).run(() => console.log("one of four"));`,
  },
  election: {
    guide: "locks",
    afterLoss: "two processes may lead at once",
    example: `await q.election("poller").lead(({ token }) => console.log("leading in term", token), { signal });`,
  },
  guard: {
    guide: "guards",
    afterLoss: "it may admit a token that it had refused",
    example: `await q.lock("report").run((held) => q.guard("report").admit(held));`,
  },
  inventory: {
    guide: "sell-tickets",
    afterLoss: "a unit may be sold twice",
    example: `const concert = q.inventory("concert");
await concert.stock(["A1", "A2"]);
const hold = await concert.hold(["A1"], { for: "ann" });
if (hold.ok) await concert.confirm(hold.id, { key: "payment-1" });`,
  },
  latch: {
    afterLoss: "a countdown may be missing, so an open latch may close again",
    example: `const warm = q.latch("warm", { count: 2 });
await warm.countDown();
console.log((await warm.wait({ waitMs: 1_000 })).ok);`,
  },
  barrier: {
    afterLoss:
      "an arrival or a completed round may be missing, so some parties continue without the others",
    example: `const all = await q.barrier("start", { parties: 3 }).arrive({ waitMs: 1_000 });
if (!all.ok) console.log(all.why);`,
  },
  "double-barrier": {
    afterLoss: "an entry may be missing, so some parties continue without the others",
    example: `const entry = await q.doubleBarrier("batch", { parties: 3 }).enter({ waitMs: 1_000 });
if (entry.ok) await entry.leave();`,
  },
  "waiting-room": {
    guide: "waiting-room",
    afterLoss: "visitors may lose their places, and too many may be inside",
    example: `const place = await q.waitingRoom("sale", { admit: "10/s", inside: 500 }).enter("ann");
console.log(place.ok ? "come in" : place.why);`,
  },
  dispatch: {
    guide: "dispatch",
    afterLoss: "a job may get a second taker",
    example: `const ride = await q.dispatch("rides").offer("ride-7", { to: ["bob", "cy"], respondMs: 1_000 });
console.log(ride.ok ? ride.taker : ride.why);`,
  },
  saga: {
    guide: "saga",
    afterLoss: "a step may run again, and a run may be forgotten without its compensations",
    functions: ["steps"],
    example: `import { steps } from "quorate";

const Order = define.saga<{ cents: number }>("order");
const order = steps(Order).step("charge", {
  run: ({ input }) => console.log("charge", input.cents),
  compensate: ({ input }) => console.log("refund", input.cents),
});
q.saga(Order).work(order);
const run = await q.saga(Order).start({ cents: 500 }, { id: "order-1" });
console.log((await run.result()).ok);`,
  },
  "saga-guard": {
    guide: "saga-guard",
    afterLoss: "a step may run again, or after its compensation",
    example: `const charges = q.sagaGuard("charges", { keepMs: 86_400_000 });
await charges.compensate("order-1/charge", () => console.log("refund"));
console.log((await charges.run("order-1/charge", () => console.log("charge"))).ok);`,
    facts: {
      mechanism: "agreement",
      summary: "Refuses a saga's step that arrives after its compensation",
      guarantee: "a step runs at most once, and never after its compensation",
      failureModes: ["after keepMs, a step runs again and a compensation does nothing"],
    },
  },
  "two-phase": {
    guide: "two-phase-commit",
    afterLoss: "a decision may be missing, so a transaction may end half committed",
    example: `import pg from "pg";
import { postgresParticipant } from "quorate/postgres";

const orders = postgresParticipant(new pg.Pool({ database: "orders" }));
const stock = postgresParticipant(new pg.Pool({ database: "stock" }));
await q.twoPhase("checkout", { participants: { orders, stock } }).run({
  orders: (sql) => sql.query("insert into orders values (7)"),
  stock: (sql) => sql.query("update stock set units = units - 1"),
});`,
  },
  config: {
    guide: "config",
    afterLoss: "an earlier value may return",
    example: `const flags = q.config("flags", { default: { checkout: false } });
await flags.set({ checkout: true });
await using live = await flags.follow();
console.log(live.value.checkout);`,
  },
  kv: {
    guide: "several-keys",
    afterLoss: "an earlier value may return",
    example: `const put = await q.kv.put("owner", "ann", { ifRevision: 0 });
console.log(put.ok, (await q.kv.get("owner"))?.value);`,
    facts: {
      mechanism: "agreement",
      summary: "Keys with text values, compare-and-set and watches",
      guarantee: "of several writes with the same ifRevision, at most one succeeds",
      failureModes: [
        "the primitives store their state in the same keyspace: do not write to their keys",
      ],
    },
  },
  transact: {
    guide: "several-keys",
    afterLoss: "a committed transaction may be missing",
    example: `await q.transact(async (tx) => {
  const credits = Number((await tx.get("credits/ann"))?.value ?? 0);
  tx.put("credits/ann", String(credits + 10));
});`,
    facts: {
      mechanism: "agreement",
      summary: "Reads and writes several keys in one step",
      guarantee:
        "transactions are strictly serializable, and every attempt reads a consistent snapshot",
      failureModes: ["after an indefinite error, the last attempt may have committed"],
    },
  },
  queue: {
    guide: "queue",
    afterLoss: "an added job may be missing, and a finished job may run again",
    example: `const emails = q.queue<{ to: string }>("emails", { retry: { attempts: 3 } });
await emails.add({ to: "ann" }, { id: "welcome/ann" });
emails.work(({ payload }) => console.log("sending to", payload.to), { concurrency: 8 });`,
  },
  schedule: {
    guide: "cron",
    afterLoss: "a planned time may run again",
    example: `const nightly = q.schedule("report", { cron: "0 2 * * *", timeZone: "Europe/Berlin" });
nightly.work(({ plannedAt }) => console.log("the report for", plannedAt));`,
  },
  group: {
    guide: "groups",
    afterLoss: "a partition may have two owners",
    example: `import { once } from "node:events";

q.group("pollers", { partitions: 4 }).work(async ({ partition, signal }) => {
  console.log("this process owns", partition);
  await once(signal, "abort");
});`,
  },
  shards: {
    guide: "shards",
    afterLoss: "a key may have two owners",
    example: `const carts = q.shards("carts", { by: "hash", count: 8 });
carts.work(({ serve }) => serve(), { address: "10.0.0.4:8080" });
console.log((await carts.router()).route("ann"));`,
  },
  topic: {
    guide: "topics",
    afterLoss: "a published event may be missing, and a handled event may be handled again",
    example: `const orders = q.topic<{ customer: string }>("orders", { key: (order) => order.customer });
await orders.publish({ customer: "ann" });
orders.work(({ payload }) => console.log("billing", payload.customer), { group: "billing" });`,
  },
  sequence: {
    guide: "sequences",
    afterLoss: "a number may be issued twice",
    example: `const { number } = await q.sequence("invoices").next("order-7");`,
  },
  "block-sequence": {
    guide: "sequences",
    afterLoss: "a number may be returned twice",
    example: `const id = await q.blockSequence("orders").next();`,
  },
  snowflake: {
    guide: "sequences",
    afterLoss: "two processes may have one machine id, and return the same id",
    example: `const id = await q.snowflake("events").next();`,
  },
  limit: {
    guide: "rate-limit",
    afterLoss: "it may admit more than the rate",
    example: `const call = await q.limit("api", { rate: "100/min", onOutage: "open" }).allow("ann");
if (!call.ok) console.log("try again in", call.retryAfterMs);`,
  },
  counter: {
    afterLoss: "an addition may be missing, so more additions than the bounds allow may succeed",
    example: `const seat = await q.counter("seats", { max: 100 }).add(1);
console.log(seat.ok ? seat.value : seat.why);`,
  },
  windows: {
    guide: "windows",
    afterLoss: "events may be missing, and a result may be published again with another value",
    example: `const PerMinute = define.windows("per-minute", {
  source: define.topic<{ page: string }>("clicks"),
  window: { type: "tumbling", sizeMs: 60_000 },
  key: (click) => click.page,
  aggregate: ({ count }) => ({ clicks: count() }),
});
q.windows(PerMinute).work();
q.topic(PerMinute.results).work(({ payload }) => console.log(payload), { group: "report" });`,
  },
  once: {
    guide: "webhook-twice",
    afterLoss: "the work of a key may run a second time, with another `effectKey`",
    example: `const payments = q.once("payments", { keepMs: 86_400_000, onUnknown: "hold" });
const paid = await payments.run("order-7", () => ({ cents: 500 }));
console.log(paid.ok ? paid.value : paid.why);`,
  },
  outbox: {
    guide: "outbox",
    afterLoss: "a published message may be missing, and a delivered one may be sent again",
    example: `const hooks = q.outbox<string>("hooks");
await hooks.publish("order 7 is paid"); // with { tx }, as a part of your transaction
hooks.relay(({ id, payload }) => console.log("sending", id, payload));`,
  },
  inbox: {
    guide: "outbox",
    example: `const book = () => tx.query("insert into entries values (500)");
const { duplicate } = await q.inbox("shop").receive("message-7", book, { tx });`,
    facts: {
      mechanism: "suppression",
      summary: "Applies each message once, in your SQL transaction",
      guarantee: "the writes of a message commit at most once, however often it arrives",
      failureModes: [
        "after keepMs, a duplicate counts as a new message",
        "an effect outside the transaction may happen more than once",
      ],
    },
  },
  registry: {
    guide: "registry",
    afterLoss: "a view may be out of date, and an epoch may be used again",
    example: `await using me = await q.registry("search").join({ address: "10.0.0.4:8080" });
console.log((await q.registry("search").view()).members);`,
  },
  document: {
    guide: "documents",
    see: "For Yjs editors, use [`quorateExtension` and `yjsDocument`](../../guide/collaborative-editing.md).",
    afterLoss: "an appended update may be missing",
    example: `const notes = q.document("notes");
await notes.append(Buffer.from("one"));
console.log((await notes.load()).updates);`,
  },
  mesh: {
    guide: "mesh",
    entry: "mesh",
    functions: ["requestAll"],
    example: `await using m = await mesh("shop", { seeds: ["127.0.0.1:7946"] });
console.log(m.view().members, m.owner("cart/ann"));`,
    facts: {
      mechanism: "membership",
      summary: "Processes that find and message each other without a backend",
      guarantee: "all members agree on the view a few seconds after the last change",
      failureModes: [
        "views can differ at any one instant, so a key can have two owners",
        "a member that is cut off, or joins later, misses a broadcast",
        "a member that is paused for long is removed, and returns",
      ],
    },
  },
  presence: {
    guide: "presence",
    entry: "mesh",
    example: `const lobby = presence(await mesh("chat"), "lobby");
lobby.track("ann", { device: "phone" });
console.log(lobby.list());`,
    facts: {
      mechanism: "membership",
      summary: "Who is in a room, on all members of a mesh",
      guarantee: "members that can reach each other end with the same entries",
      failureModes: [
        "the entries of a crashed member stay for several seconds",
        "in a partition, each side loses the entries of the other until it heals",
      ],
    },
  },
  replicated: {
    guide: "replicated-objects",
    entry: "mesh",
    example: `const likes = replicated.pnCounter(await mesh("shop"), "likes");
likes.increment();
console.log(likes.value);`,
    facts: {
      mechanism: "convergence",
      summary: "Counters, registers, sets, maps and sequences that spread on a mesh",
      guarantee:
        "a member sees its own writes at once; members that can reach each other end equal",
      failureModes: [
        "a write is only in memory: if its member crashes before another has it, it is lost",
        "writes can become visible in any order",
      ],
    },
  },
  "quorum-store": {
    guide: "quorum-store",
    entry: "mesh",
    example: `const m = await mesh("shop", { name: "a" });
const carts = await quorumStore(m, "carts", { replicas: ["a"], storage: q });
const { context } = await carts.get("ann");
await carts.put("ann", ["kettle"], { context });`,
    facts: {
      mechanism: "convergence",
      summary: "Keys that n members of a mesh store, without a leader",
      guarantee:
        "a write replaces only what its read returned; with strict quorums and r + w > n, a read sees each earlier acknowledged write",
      failureModes: [
        "concurrent writes all succeed, and become siblings: there is no compare-and-set",
        "a write that is in progress or has failed can be seen by one read and missed by the next",
      ],
    },
  },
  policy: {
    guide: "resilience",
    entry: "structures",
    example: `const prices = policy({ timeoutMs: 2_000, idempotent: true, retry: { attempts: 3 } });
await prices.run(({ signal }) => fetch("https://example.com/prices", { signal }));`,
    facts: {
      mechanism: "resilience",
      summary: "Timeout, retries, hedging, circuit breaker and bulkhead for a call",
      guarantee: "a call that is not idempotent is repeated only after a definite error",
      failureModes: ["its state is local: each process has its own breaker and budget"],
    },
  },
  scatter: {
    guide: "scatter-gather",
    entry: "structures",
    example: `const { results, missing } = await scatter({ eu: () => 3, us: () => 4 }, { timeoutMs: 200 });`,
    facts: {
      mechanism: "aggregation",
      summary: "Runs several parts at once, and collects what arrives in time",
      guarantee:
        "each part is in exactly one of results and missing; the call returns by the deadline",
      failureModes: [
        "the results are not a snapshot",
        "a missing part may have run, and a hedged part may have run twice",
      ],
    },
  },
};
