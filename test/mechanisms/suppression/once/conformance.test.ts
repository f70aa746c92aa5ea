/** Conformance tests for `once`. Tests that depend on time are in test/mechanisms/suppression. */
import assert from "node:assert/strict";
import { deleteObject } from "../../../../src/mechanisms/kit/object/delete-pages.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object/object.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import {
  ONCE,
  type OnceAttempt,
  type OnceOptions,
} from "../../../../src/mechanisms/suppression/once/once.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

const DAY_MS = 86_400_000;
const rerun: OnceOptions = { keepMs: DAY_MS, onUnknown: "rerun" };
const hold: OnceOptions = { keepMs: DAY_MS, onUnknown: "hold" };

for (const variant of variants) {
  onVariant("once", variant, (test) => {
    test("[ONC-1] the work runs once for 60 concurrent callers, and every caller gets its result", async ({
      a,
      b,
    }) => {
      let done = 0;
      const calls = Array.from({ length: 60 }, (_, at) =>
        (at % 2 === 0 ? a : b).once("pay", rerun).run("order 1", async () => {
          await new Promise((resolve) => setImmediate(resolve));
          return { charge: ++done };
        }),
      );
      const results = await Promise.all(calls);
      assert.equal(done, 1);
      for (const each of results) assert.deepEqual(each.ok && each.value, { charge: 1 });
      assert.equal(results.filter((each) => each.ok && each.duplicate).length, 59);
    });

    test("[ONC-17] one process begins a key, another finishes it, and run replays the result", async ({
      a,
      b,
    }) => {
      const [one, two] = [a.once("by id", hold), b.once("by id", hold)];
      const begun = await one.begin("a:b", { payload: 1 });
      assert.ok(begun.ok && !begun.duplicate);
      const meanwhile = await two.begin("a:b", { payload: 1, waitMs: 0 });
      assert.equal(meanwhile.ok || meanwhile.reason, "in-flight");
      const waiting = two.run("a:b", () => "again", { payload: 1 });
      assert.ok((await two.extend(begun.claimId)).ok);
      assert.deepEqual(await two.finish(begun.claimId, "paid"), { ok: true, duplicate: false });
      assert.deepEqual(await one.finish(begun.claimId, "other"), { ok: true, duplicate: true });
      assert.deepEqual(await waiting, { ok: true, value: "paid", duplicate: true });
    });

    test("[ONC-18] explain names the keys that wait for resolve, and no others", async ({ a }) => {
      const keys = a.once("explained", { ...hold, claimMs: DAY_MS });
      const begin = async (key: string): Promise<string> => {
        const begun = await keys.begin(key);
        return begun.ok && !begun.duplicate ? begun.claimId : assert.fail(key);
      };
      await begin("running");
      await keys.finish(await begin("done"));
      await keys.forget(await begin("forgotten"));
      for (const key of ["résolu", "stück"]) await keys.fail(await begin(key), "no reply");
      await keys.resolve("résolu", "rerun");
      const { summary, trouble, unknownKeys } = await keys.explain();
      assert.equal(summary, "4 keys, 1 with an unknown outcome");
      assert.deepEqual([trouble, unknownKeys], ["1 with an unknown outcome", ["stück"]]);
      await keys.resolve("stück", { result: 1 });
      assert.equal((await keys.explain()).trouble, undefined);
    });

    test("[ONC-2] reusing a key with a different payload is refused, but field order does not matter", async ({
      a,
      b,
    }) => {
      const payload = { amount: 1, card: { no: 2, name: "ann" } };
      const [one, two] = [a.once("other", rerun), b.once("other", rerun)];
      const first = await one.run(
        "k",
        async () => {
          const during = await two.run("k", () => "second", { payload: { amount: 2 } });
          assert.equal(during.ok || during.reason, "mismatch");
          return "first";
        },
        { payload },
      );
      assert.ok(first.ok);
      const same = { card: { name: "ann", no: 2 }, amount: 1 };
      const again = await two.run("k", () => "second", { payload: same });
      assert.deepEqual(again, { ok: true, value: "first", duplicate: true });
      const list = await two.run("list", () => 1, { payload: [1, 2] });
      assert.ok(list.ok);
      const reordered = await two.run("list", () => 1, { payload: [2, 1] });
      assert.equal(reordered.ok || reordered.reason, "mismatch");
    });

    test("[ONC-20] only forget changes the effectKey, and a lost record does not", async ({
      a,
    }) => {
      const once = a.once("keys", rerun);
      const keyOf = async (key: string, isForgotten = false): Promise<unknown> => {
        const result = await once.run(
          key,
          ({ effectKey, forget }) => (isForgotten && forget(), effectKey),
        );
        return result.ok && result.value;
      };
      const first = await keyOf("k");
      await deleteObject(objectOf(a, ONCE, "keys"), []);
      assert.equal(await keyOf("k", true), first);
      assert.equal(
        new Set([first, await keyOf("k", true), await keyOf("k"), await keyOf("l")]).size,
        4,
      );
    });

    test("[ONC-17] a claim is lost once its key is resolved", async ({ a }) => {
      const once = a.once("resolved", hold);
      const begun = await once.begin("k");
      assert.ok(begun.ok && !begun.duplicate);
      await once.fail(begun.claimId, "broken");
      await once.resolve("k", "rerun");
      assert.equal((await once.extend(begun.claimId)).ok, false);
    });

    test("[ONC-3] with the `rerun` policy, work that threw runs again with the same effectKey", async ({
      a,
      b,
    }) => {
      const seen: string[] = [];
      const work = ({ effectKey, attempt }: OnceAttempt): number => {
        seen.push(effectKey);
        if (attempt < 3) throw new Error(`attempt ${attempt}`);
        return attempt;
      };
      await assert.rejects(a.once("again", rerun).run("k", work), /attempt 1/);
      await assert.rejects(b.once("again", rerun).run("k", work), /attempt 2/);
      const third = await a.once("again", rerun).run("k", work);
      assert.deepEqual(third, { ok: true, value: 3, duplicate: false });
      assert.equal(new Set(seen).size, 1);
    });

    test("[ONC-4] with the `hold` policy, a key whose work threw is refused until resolve() is called", async ({
      a,
      b,
    }) => {
      const pay = a.once("hold", hold);
      const fails = (): never => {
        throw new Error("timeout at the card processor");
      };
      await assert.rejects(pay.run("k", fails), /timeout/);
      const refused = await b.once("hold", hold).run("k", () => "again");
      assert.equal(refused.ok || refused.reason, "unknown");
      const unknown = [];
      for await (const each of pay.list({ state: "unknown" })) unknown.push(each.key);
      assert.deepEqual(unknown, ["k"]);
      assert.equal((await pay.resolve("k", { result: "was charged" })).ok, true);
      assert.equal((await pay.resolve("k", "rerun")).ok, false, "the key is already resolved");
      const replayed = await pay.run("k", () => "again");
      assert.deepEqual(replayed, { ok: true, value: "was charged", duplicate: true });

      await assert.rejects(pay.run("void", fails), /timeout/);
      await assert.rejects(pay.resolve("void", { value: 1 } as never), { code: "INVALID" });
      assert.equal((await pay.resolve("void", { result: undefined })).ok, true);
      const empty = await pay.run("void", () => "again");
      assert.deepEqual(empty, { ok: true, value: undefined, duplicate: true });

      await assert.rejects(pay.run("l", fails), /timeout/);
      assert.equal((await pay.resolve("l", "rerun")).ok, true);
      const second = await pay.run("l", ({ attempt }) => attempt);
      assert.deepEqual(second, { ok: true, value: 2, duplicate: false });
    });

    test("[ONC-5] the `reject` policy refuses a call while the work is running, and forget() frees the key", async ({
      a,
      b,
    }) => {
      const quick = b.once("quick", { ...rerun, inFlight: "reject" });
      const first = await a.once("quick", rerun).run("k", async ({ forget }) => {
        const busy = await quick.run("k", () => 2);
        assert.ok(!busy.ok && busy.reason === "in-flight" && (busy.retryAfterMs ?? 0) > 0);
        forget();
        return 1;
      });
      assert.ok(first.ok);
      assert.equal(await quick.get("k"), undefined);
      assert.deepEqual(await quick.run("k", ({ attempt }) => attempt), {
        ok: true,
        value: 1,
        duplicate: false,
      });
    });

    test("[ONC-6] a result that cannot be encoded as JSON throws INVALID without affecting other calls", async ({
      a,
    }) => {
      const calls = Array.from({ length: 9 }, (_, at) =>
        a.once("json", rerun).run(`k${at}`, () => (at === 4 ? 4n : at)),
      );
      const ended = await Promise.allSettled(calls);
      for (const [at, each] of ended.entries()) {
        if (at !== 4) assert.equal(each.status, "fulfilled");
        else assert.ok(each.status === "rejected" && QuorateError.is(each.reason, "INVALID"));
      }
    });
  });
}
