/**
 * The part of each page that is written by hand. An example is a fragment, which the test of the
 * docs compiles. A primitive that has no descriptor says here what a descriptor would.
 */
import type { Mechanism } from "../../../../src/mechanisms/kit/methods/descriptor.ts";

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

/** The other primitives have their introductions in their profiles. */
export const WITHOUT_DESCRIPTOR: Readonly<Record<string, Introduction>> = {
  "saga-guard": {
    guide: "saga",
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
    guide: "mesh",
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
    guide: "crdts",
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
