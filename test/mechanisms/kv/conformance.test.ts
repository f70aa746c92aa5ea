/** Conformance tests for the key-value API, `q.kv`. */
import assert from "node:assert/strict";
import { variants } from "../../conformance/variants.ts";
import { onVariant, expectHeld } from "../fixture.ts";

for (const variant of variants) {
  onVariant("kv", variant, (test) => {
    test("[PLAIN-1] get returns the value that put wrote, and delete removes the key", async ({
      a,
      b,
    }) => {
      assert.equal(await a.kv.get("plain/ü"), undefined);
      await a.kv.put("plain/ü", "größer");
      const entry = await b.kv.get("plain/ü");
      assert.deepEqual([entry?.key, entry?.value], ["plain/ü", "größer"]);
      await a.kv.put(["plain", "a/b"], "");
      assert.equal((await b.kv.get("plain/a%2Fb"))?.value, "");
      assert.deepEqual(await b.kv.delete("plain/ü"), { ok: true });
      assert.deepEqual(await b.kv.delete("plain/ü"), {
        ok: false,
        reason: "not-found",
        why: "there is no key plain/ü",
      });
    });

    test("[PLAIN-2] a write with a stale ifRevision is refused and returns the current entry", async ({
      a,
    }) => {
      assert.ok((await a.kv.put("cas", "1", { ifRevision: 0 })).ok);
      const entry = (await a.kv.get("cas")) ?? assert.fail("not written");
      const late = await a.kv.put("cas", "2", { ifRevision: 0 });
      assert.deepEqual(late.ok || [late.reason, late.current], ["conflict", entry]);
      assert.ok((await a.kv.put("cas", "3", { ifRevision: entry.revision })).ok);
      const stale = await a.kv.delete("cas", { ifRevision: entry.revision });
      assert.deepEqual("current" in stale && [stale.reason, stale.current?.value], [
        "conflict",
        "3",
      ]);
    });

    test("[PLAIN-2] a write that is conditional on a lock is refused after the lock is released", async ({
      a,
      b,
    }) => {
      const held = expectHeld(await a.lock("kv").tryAcquire());
      const conditions = [held.condition()];
      assert.ok((await b.kv.put("guarded", "1", { conditions })).ok);
      await held.release();
      const late = await b.kv.put("guarded", "2", { conditions, ifRevision: 0 });
      assert.deepEqual(late.ok || [late.reason, late.current?.value], ["conflict", "1"]);
      const lost = await b.kv.delete("guarded", { conditions });
      assert.equal(lost.ok || lost.reason, "condition");
    });

    test("[PLAIN-3] an invalid argument throws INVALID", async ({ a }) => {
      const wrong = { ifRevision: undefined } as unknown as { readonly ifRevision: number };
      await assert.rejects(a.kv.put("x", "1", wrong), { code: "INVALID" });
      await assert.rejects(a.kv.put("x", 1 as unknown as string), { code: "INVALID" });
      await assert.rejects(a.kv.get(""), { code: "INVALID" });
      assert.equal(await a.kv.get("x"), undefined);
    });

    test("[PLAIN-4] a watch that starts right after the revision of a range read misses no change", async ({
      a,
      b,
    }) => {
      for (const key of ["w/1", "w/2", "w/3", "w0"]) await a.kv.put(key, key);
      const first = await b.kv.range({ prefix: "w/" }, { limit: 2 });
      assert.deepEqual([first.entries.map(({ key }) => key), first.more], [["w/1", "w/2"], true]);
      const rest = await b.kv.range({ prefix: "w/" }, { after: "w/2" });
      assert.deepEqual([rest.entries.map(({ key }) => key), rest.more], [["w/3"], false]);
      await a.kv.put("w/2", "new");
      await a.kv.put("w0", "outside");
      await a.kv.delete("w/1");
      const seen: string[] = [];
      for await (const change of b.kv.watch(
        { prefix: "w/" },
        { fromRevision: rest.revision + 1 },
      )) {
        seen.push(change.kind === "put" ? `${change.key}=${change.value}` : `-${change.key}`);
        if (seen.length === 2) break;
      }
      assert.deepEqual(seen, ["w/2=new", "-w/1"]);
    });

    test("[PLAIN-4] each of 300 watches of single keys gets the changes of its own key", async ({
      a,
      b,
    }) => {
      const { revision } = await a.kv.range({ prefix: "many/" });
      const keys = Array.from({ length: 300 }, (_, at) => `many/é\\${at}`);
      await Promise.all(keys.map((key) => a.kv.put(key, key)));
      const first = async (key: string): Promise<unknown> => {
        for await (const change of b.kv.watch(key, { fromRevision: revision + 1 }))
          return change.kind === "put" && change.value;
        return undefined;
      };
      assert.deepEqual(await Promise.all(keys.map(first)), keys);
    });

    test("[PLAIN-4] a watch without fromRevision first yields the existing keys", async ({
      a,
      b,
    }) => {
      for (const key of ["p/2", "p/1"]) await a.kv.put(key, "");
      const seen: string[] = [];
      for await (const { kind, key } of b.kv.watch({ prefix: "p/" })) {
        if (seen.push(`${kind} ${key}`) === 1) await a.kv.delete("p/1");
        if (seen.length === 3) break;
      }
      assert.deepEqual(seen, ["put p/2", "put p/1", "delete p/1"]);
    });

    test("[PLAIN-4] 0 as a limit or a revision, and a key as a range, select nothing else", async ({
      a,
    }) => {
      for (const key of ["z", "zz\0"]) await a.kv.put(key, "old");
      await assert.rejects(a.kv.range("z", { limit: 0 }), { code: "INVALID" });
      assert.deepEqual((await a.kv.range("z", { after: "zz" })).entries, []);
      const changes = a.kv.watch("z", { fromRevision: 0, signal: AbortSignal.timeout(20_000) });
      const first = await changes.next().then(
        ({ value }) => value?.kind,
        (error: { code: string }) => error.code,
      );
      await changes.return();
      assert.match(String(first), /^(put|COMPACTED)$/);
    });

    test("[PLAIN-5] each namespace has its own keys", async ({ a }) => {
      const tenant = a.namespace("tenant");
      await tenant.kv.put("k", "inside");
      assert.equal(await a.kv.get("k"), undefined);
      const { entries } = await tenant.kv.range({ prefix: "" });
      assert.deepEqual(
        entries.map(({ key, value }) => [key, value]),
        [["k", "inside"]],
      );
      assert.ok((await a.kv.range({ prefix: "" })).entries.length > 1);
    });
  });
}
