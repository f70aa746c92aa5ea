/** Conformance tests for the group. Tests that need exact timing are in test/mechanisms/assignment. */
import assert from "node:assert/strict";
import { define } from "../../../../src/sdk/index.ts";
import { Ledger } from "./ledger.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, REVOKED_TTL_MS } from "../../fixture.ts";

function untilShared(ledger: Ledger, counts: Readonly<Record<string, number>>): Promise<true> {
  const found = (): string => ledger.counts(...Object.keys(counts)).join();
  return until(() => found() === Object.values(counts).join() || undefined, found);
}

for (const variant of variants) {
  onVariant("group", variant, (test) => {
    test("[GRP-1] [GRP-2] [GRP-4] [GRP-13] members share partitions by weight, hand them over, and leave no key", async ({
      a,
      b,
    }) => {
      const [ledger, stopA, stopB] = [new Ledger(), new AbortController(), new AbortController()];
      const [here, there] = [
        a.group("é/g", { partitions: 12 }),
        b.group("é/g", { partitions: 12 }),
      ];
      const ann = here.work(ledger.callback("ann"), { signal: stopA.signal });
      await untilShared(ledger, { ann: 12 });
      const bob = there.work(ledger.callback("bob"), { signal: stopB.signal, weight: 2 });
      await untilShared(ledger, { ann: 4, bob: 8 });
      const { assignment, members } = await here.explain();
      const running = ledger.calls.filter(({ hasEnded }) => !hasEnded);
      for (const { who, owned } of running) {
        const { state, owner, token } = assignment[owned.partition] ?? {};
        assert.deepEqual([state, token], ["owned", owned.token]);
        assert.ok(members.find(({ id }) => id === owner)?.who.startsWith(who));
      }
      stopA.abort();
      await untilShared(ledger, { ann: 0, bob: 12 });
      stopB.abort();
      await Promise.all([ann.done, bob.done]);
      assert.deepEqual([ledger.calls.length, ledger.violations], [12 + 8 + 4, []]);
      await until(
        async () => (await a.kv.range({ prefix: "group/é" })).entries.length === 0,
        () => "no key remains",
      );
    });

    test("[GRP-1] [GRP-16] members that join at once share 1,000 partitions", async ({ a, b }) => {
      const [ledger, stop] = [new Ledger(), new AbortController()];
      const works = [a, b, a, b].map((q, at) =>
        q
          .group("many", { partitions: 1_000 })
          .work(ledger.callback(`m${at}`), { signal: stop.signal }),
      );
      await untilShared(ledger, { m0: 250, m1: 250, m2: 250, m3: 250 });
      stop.abort();
      await Promise.all(works.map(({ done }) => done));
      assert.deepEqual(ledger.violations, []);
    });

    test("[GRP-5] [GRP-9] the end of a session frees its partitions, and its member joins again", async ({
      open,
      a,
    }) => {
      const [ledger, stop] = [new Ledger(), new AbortController()];
      const own = await open.client("cat", REVOKED_TTL_MS);
      const options = { signal: stop.signal };
      const cat = own.group("lost", { partitions: 2 }).work(ledger.callback("cat"), options);
      await untilShared(ledger, { cat: 2 });
      const ann = a.group("lost", { partitions: 2 }).work(ledger.callback("ann"), options);
      await untilShared(ledger, { cat: 1, ann: 1 });
      const { lease } = await own.commitment.session();
      await a.commitment.keyspace.call({ kind: "leaseRevoke", id: lease });
      await until(
        () => ledger.calls.filter(({ who }) => who === "cat").length > 2,
        () => "cat owns a partition again",
      );
      await untilShared(ledger, { cat: 1, ann: 1 });
      assert.throws(() => ledger.calls[0]?.owned.assertHeld(), { code: /LOST|EXPIRED/ });
      stop.abort();
      await Promise.all([cat.done, ann.done]);
    });

    test("[GRP-20] a group of a topic shares the partitions that the topic was created with", async ({
      a,
      b,
    }) => {
      const [ledger, stop] = [new Ledger(), new AbortController()];
      const options = { signal: stop.signal };
      const ann = a.group("readers", { topic: "feed" }).work(ledger.callback("ann"), options);
      const topic = define.topic("feed", { partitions: 4 });
      const bob = b.group("readers", { topic }).work(ledger.callback("bob"), options);
      await untilShared(ledger, { ann: 2, bob: 2 });
      assert.equal((await a.group("feed/readers").explain()).partitions, 4);
      const other = a.group("readers", { topic: define.topic("feed", { partitions: 5 }) });
      await assert.rejects(other.work(() => {}).done, { code: "INVALID" });
      await assert.rejects(a.group("g", { topic: "none" }).lease({ ttlMs: 1 }), {
        code: "INVALID",
      });
      assert.notEqual(a.group("b/c", { topic: "a" }).name, a.group("c", { topic: "a/b" }).name);
      stop.abort();
      await Promise.all([ann.done, bob.done]);
    });

    test("[GRP-11] a member with a deadline shares with one that has a session, until it expires", async ({
      a,
      b,
    }) => {
      const [ledger, stop] = [new Ledger(), new AbortController()];
      const leased = b.group("mixed", { partitions: 2 });
      const { id, owned } = await leased.lease({ ttlMs: 600_000 });
      const ann = a
        .group("mixed", { partitions: 2 })
        .work(ledger.callback("ann"), { signal: stop.signal });
      const revoked = await until(
        async () => {
          const lease = await leased.extendLease(id, 600_000);
          return lease.ok && lease.revoked.length > 0 && lease.revoked;
        },
        () => "a partition is revoked",
      );
      assert.deepEqual([revoked, ledger.calls], [owned.slice(1), []]);
      await leased.extendLease(id, 600_000, { released: revoked });
      await untilShared(ledger, { ann: 1 });
      await leased.extendLease(id, 50);
      await untilShared(ledger, { ann: 2 });
      for (const call of ledger.calls) assert.ok(call.owned.token > (owned[0]?.token ?? Infinity));
      assert.ok(!(await leased.extendLease(id, 600_000)).ok);
      stop.abort();
      await ann.done;
    });
  });
}
