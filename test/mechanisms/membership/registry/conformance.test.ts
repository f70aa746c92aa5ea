/** Conformance tests for the registry. */
import assert from "node:assert/strict";
import * as z from "zod";
import { define, type RegistryHandle, type View } from "../../../../src/sdk/index.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, REVOKED_TTL_MS, revokeSession } from "../../fixture.ts";

const addresses = ({ members }: View): string => members.map(({ address }) => address).join();

async function viewWhere<T>(
  registry: Pick<RegistryHandle<unknown, T>, "views">,
  holds: (view: View<T>) => boolean,
): Promise<View<T>> {
  for await (const view of registry.views()) if (holds(view)) return view;
  return assert.fail("the views ended");
}

for (const variant of variants) {
  onVariant(
    "registry",
    variant,
    (test) => {
      test("[REG-1] [REG-2] each change raises the epoch, and a new reader gets the same view as a follower", async ({
        a,
        b,
      }) => {
        const Search = define.registry("changes", { meta: z.object({ zone: z.string() }) });
        const views = b.namespace("é").registry(Search).views();
        const search = a.namespace("é").registry(Search);
        let epoch = -1;
        const next = async (): Promise<View<{ zone: string }>> => {
          const view = (await views.next()).value ?? assert.fail();
          assert.ok(view.epoch > epoch);
          assert.deepEqual(await search.view(), view);
          ({ epoch } = view);
          return view;
        };
        assert.equal((await next()).epoch, 0);
        const me = await search.join({ address: "ü/1", meta: { zone: "a" } });
        assert.equal(addresses(await next()), "ü/1");
        await me.update({ meta: { zone: "b" } });
        assert.equal((await next()).members[0]?.meta.zone, "b");
        await me.update({ healthy: false });
        const { members, unhealthy } = await next();
        assert.deepEqual([members, unhealthy[0]?.meta], [[], { zone: "b" }]);
        assert.equal((await search.explain()).trouble, "no healthy member");
        await me.leave();
        assert.deepEqual((await next()).unhealthy, []);
        await views.return();
        assert.deepEqual(await search.delete(), { ok: true });
        assert.deepEqual((await a.kv.range({ prefix: "ns/é/" })).entries, []);
      });

      test("[REG-2] [REG-3] the end of a session raises the epoch, and its members register again", async ({
        open,
        b,
      }) => {
        const q = await open.client("revoked", REVOKED_TTL_MS);
        for (const address of ["x", "y"]) await q.registry("again").join({ address });
        const seen: View[] = [];
        for await (const view of b.registry("again").views()) {
          assert.ok(view.epoch > (seen.at(-1)?.epoch ?? 0));
          if (seen.push(view) === 1) await revokeSession(q);
          else if (addresses(view) === "x,y") break;
        }
        await q.close();
        assert.ok(
          (await viewWhere(b.registry("again"), (view) => addresses(view) === "")).epoch >
            (seen.at(-1)?.epoch ?? 0),
        );
      });

      test("[REG-4] the newer of two members with one address has it, and the older returns when it leaves", async ({
        a,
        b,
      }) => {
        const older = await a.registry("same").join({ address: "x", meta: "older" });
        const newer = await b.registry("same").join({ address: "x", meta: "newer" });
        const refused = await older.update({ meta: "changed" });
        assert.equal(refused.ok || refused.reason, "replaced");
        assert.equal((await a.registry("same").view()).members[0]?.meta, "newer");
        await newer.leave();
        await viewWhere(b.registry("same"), ({ members }) => members[0]?.meta === "changed");
        await using _third = await b.registry("same").join({ address: "x", meta: "third" });
        await older.leave();
        assert.equal((await a.registry("same").view()).members[0]?.meta, "third");
      });

      test("[REG-7] a lease is renewed without a new epoch, and ends at its deadline", async ({
        a,
        b,
      }) => {
        const leased = a.registry("leased");
        await leased.lease({ address: "x", ttlMs: 600_000, meta: [1] });
        const first = await leased.view();
        await b.registry("leased").lease({ address: "x", ttlMs: 700_000, meta: [1] });
        assert.deepEqual(await leased.view(), first);
        await leased.lease({ address: "y", ttlMs: 600_000 });
        assert.deepEqual(await leased.releaseLease("y"), { ok: true });
        await using _joined = await b.registry("leased").join({ address: "z" });
        assert.equal((await leased.releaseLease("z")).ok, false);
        await leased.lease({ address: "x", ttlMs: 1, meta: [1] });
        assert.ok((await viewWhere(leased, (view) => addresses(view) === "z")).epoch > first.epoch);
      });

      test("[REG-8] a member whose metadata the schema refuses is set aside", async ({ a, b }) => {
        const typed = a.registry("mixed", { meta: z.number() });
        await assert.rejects(typed.join({ address: "x", meta: "1" as never }), { code: "INVALID" });
        await using _good = await typed.join({ address: "good", meta: 1 });
        await using _other = await b.registry("mixed").join({ address: "other", meta: "one" });
        const view = await typed.view();
        assert.deepEqual([addresses(view), view.unreadable[0]?.address], ["good", "other"]);
        assert.equal(addresses(await b.registry("mixed").view()), "good,other");
      });
    },
    5,
  );
}
