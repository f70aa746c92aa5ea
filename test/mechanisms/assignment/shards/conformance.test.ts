/** Conformance tests for shards. Tests that need exact timing are in test/mechanisms/assignment. */
import assert from "node:assert/strict";
import type { OwnedShard, ShardOwner } from "../../../../src/sdk/index.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

const KEYS = ["ann", "kim", "é/%"];

for (const variant of variants) {
  onVariant("shards", variant, (test) => {
    test("[SHA-2] [SHA-3] [SHA-4] [SHA-10] data follows its keys through a split, a move, a merge and a drain", async ({
      a,
      b,
    }) => {
      const stop = new AbortController();
      /** For each key, the ownerships in order, and whether the latest has ended. */
      const history = new Map(KEYS.map((key) => [key, [] as { token: number; ended: boolean }[]]));
      const errors: unknown[] = [];
      const callback = async ({ token, previous, contains, serve }: OwnedShard): Promise<void> => {
        const own = { token, ended: false };
        for (const key of KEYS.filter(contains)) {
          const last = history.get(key)?.at(-1);
          history.get(key)?.push(own);
          assert.ok(last === undefined || (last.ended && last.token < token), key);
        }
        assert.ok(previous.every(({ released }) => released));
        await serve();
        own.ended = true;
      };
      const owners = new Map<string, ShardOwner>();
      const options = { signal: stop.signal, onError: (error: unknown) => void errors.push(error) };
      for (const [address, q] of Object.entries({ a, b }))
        owners.set(
          address,
          q.shards("é/users", { by: "key" }).work(callback, { address, ...options }),
        );
      const shards = b.shards("é/users");
      await using router = await shards.router();
      /** Waits until each key is accepted by the member at its address. */
      const served = (...addresses: string[]): Promise<unknown> =>
        until(
          () =>
            KEYS.every((key, at) => {
              const route = router.route(key);
              if (!route.ok || route.address !== addresses[at]) return false;
              return owners.get(route.address)?.check({ key, epoch: route.epoch }).ok;
            }),
          () => `${addresses.join()} in ${JSON.stringify(router.shards)}`,
        );
      await until(
        async () => (await shards.explain()).holders.length === 2,
        () => "two members",
      );
      await shards.move(1, { to: "a" });
      await served("a", "a", "a");
      const stale = router.route("é/%");
      assert.deepEqual(await shards.split(1, { boundary: "é" }), { ok: true, left: 2, right: 3 });
      await shards.move(3, { to: "b" });
      await served("a", "a", "b");
      assert.ok(stale.ok);
      for (const owner of owners.values())
        assert.ok(!owner.check({ key: "é/%", epoch: stale.epoch }).ok);
      assert.deepEqual(await shards.merge(3, 2), { ok: true, id: 4 });
      await served("a", "a", "a");
      await shards.drain("a");
      await served("b", "b", "b");
      stop.abort();
      await Promise.all([...owners.values()].map(({ done }) => done));
      assert.deepEqual(errors, []);
      await until(
        async () => (await shards.delete()).ok,
        () => "the members have left",
      );
    });

    test("[SHA-1] of two concurrent splits of one shard, one happens", async ({ a, b }) => {
      await a.shards("race", { by: "hash", count: 1 }).create();
      const results = await Promise.all([a, b].map((q) => q.shards("race").split(1)));
      assert.deepEqual(
        results.filter(({ ok }) => ok),
        [{ ok: true, left: 2, right: 3 }],
      );
      const starts = [];
      for await (const { cursor } of a.shards("race").list({ limit: 1 }))
        for await (const { start } of a.shards("race").list({ after: cursor })) starts.push(start);
      assert.deepEqual(starts, ["80000000"]);
    });
  });
}
