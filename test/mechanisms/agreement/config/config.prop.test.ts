/** Compares the config, and a follower of it, with a reference model that keeps every version. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConfigValue } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { assertAsync, fc } from "../../../support/properties.ts";

const KEPT = 50;
const DEFAULT: ConfigValue<unknown> = { value: "default", revision: 0 };

/** Selects one of the revisions that were ever issued, counting back from the latest. */
const back = fc.oneof(fc.nat(2), fc.integer({ min: KEPT - 2, max: KEPT + 1 }));
const condition = fc.option(back, { nil: undefined, freq: 2 });
const value = fc.constantFrom<unknown>(null, false, 0, "", "default", {}, [], { a: "é" });
const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant("set" as const), value, condition }) },
  { weight: 5, arbitrary: fc.record({ do: fc.constant("rollback" as const), back, condition }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("delete" as const) }) },
);

test("[CFG-1] [CFG-2] [CFG-3] [CFG-4] [CFG-5] [CFG-6] [CFG-7] a config behaves like its reference model", async () => {
  await using world = await virtual();
  let runs = 0;
  const matchesModel = fc.property(
    fc.constantFrom(0, KEPT - 2),
    fc.array(step, { maxLength: 25, size: "max" }),
    async (filled, steps) => {
      const flags = world.q.config<unknown>(["run", ++runs], { default: DEFAULT.value });
      await using live = await flags.follow();
      const followed: ConfigValue<unknown>[] = [];
      void (async () => {
        for await (const change of live) followed.push(change);
      })();
      const issued: number[] = [];
      const changes = [DEFAULT];
      /** Every version since the last delete, newest first. */
      let versions: ConfigValue<unknown>[] = [];
      const revisionAt = (distance: number): number => issued.at(-1 - distance) ?? 1;
      const fill = Array.from(
        { length: filled },
        (_, at) => ({ do: "set", value: at, condition: undefined }) as const,
      );

      for (const each of [...fill, ...steps]) {
        if (each.do === "delete") {
          assert.equal((await flags.delete()).ok, versions.length > 0);
          if (versions.length > 0) changes.push(DEFAULT);
          versions = [];
          continue;
        }
        const current = versions[0] ?? DEFAULT;
        const options =
          each.condition === undefined ? {} : { ifRevision: issued.at(-1 - each.condition) ?? 0 };
        const source =
          each.do === "set"
            ? each
            : versions.slice(0, KEPT).find(({ revision }) => revision === revisionAt(each.back));
        const result = await (each.do === "set"
          ? flags.set(each.value, options)
          : flags.rollback(revisionAt(each.back), options));
        if (source === undefined) assert.equal(result.ok || result.reason, "not-found");
        else if ((options.ifRevision ?? current.revision) !== current.revision)
          assert.deepEqual("current" in result && result.current, current);
        else {
          assert.ok(result.ok && result.revision > (issued.at(-1) ?? 0));
          const version = { value: structuredClone(source.value), revision: result.revision };
          issued.push(version.revision);
          versions.unshift(version);
          changes.push(version);
        }
        assert.deepEqual(await flags.get(), versions[0] ?? DEFAULT);
      }

      const history = [];
      for await (const { value, revision } of flags.history()) history.push({ value, revision });
      assert.deepEqual(history, versions.slice(0, KEPT));
      const { entries } = await world.q.kv.range({ prefix: `config/run%2F${runs}/` });
      assert.equal(entries.length, history.length);
      await world.clock.settle();
      assert.deepEqual(followed, changes);
    },
  );
  await assertAsync(matchesModel);
});
