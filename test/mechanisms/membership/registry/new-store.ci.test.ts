/** Tests members and followers whose server returns without its data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { freePort } from "../../../support/free-ports.ts";

test(
  "[REG-2] [REG-3] members register in a new store, and a follower's epoch still grows",
  { timeout: 60_000 },
  async () => {
    const listen = `127.0.0.1:${await freePort()}`;
    let server = await startServer({ listen });
    try {
      await using q = await connect(server.url, { sessionTtlMs: 3_000 });
      await using me = await q.registry("r").join({ address: "a", meta: 0 });
      for (let meta = 1; meta <= 20; meta++) await me.update({ meta });
      const views = q.registry("r").views();
      const before = (await views.next()).value ?? assert.fail();
      const next = views.next();
      await server.close();
      server = await startServer({ listen });
      const after = (await next).value ?? assert.fail();
      assert.deepEqual([after.members[0]?.meta, after.epoch > before.epoch], [20, true]);
      await views.return();
    } finally {
      await server.close();
    }
  },
);
