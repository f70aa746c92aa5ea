/** Describes `q.snowflake` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf, KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS } from "../../../system/releases/samples.ts";
import type { Profile } from "../../profile.ts";

export const snowflakeProfile: Profile = {
  introduction: {
    guide: "sequences",
    afterLoss: "two processes may have one machine id, and return the same id",
    example: `const id = await q.snowflake("events").next();`,
  },
  withOptions: (q) => [
    [q, "snowflake:a"],
    [q.snowflake("s"), "next lease delete explain watch"],
  ],
  change: (q, name) => q.snowflake(name, { ttlMs: 3_600_000 }).next(),
  filler: {
    size: {
      item: "a name with one machine id. Each further one adds about 240",
      bytes: 460,
      keptUntil: "you delete it",
    },
    add: (q, id) => q.snowflake(id, { ttlMs: KEEP_MS }).next(),
    finish: async (q) => assert.ok((await q.snowflake(idOf(0)).lease()).ok),
    remove: async (q, id) => (await q.snowflake(id).delete()).ok,
  },
  sample: {
    write: (q, name) => q.snowflake(name, { ttlMs: DAY_MS }).next(),
    async check(q, name) {
      const ids = q.snowflake(name);
      assert.equal(ids.parse(await ids.next()).machineId, 1);
    },
  },
};
