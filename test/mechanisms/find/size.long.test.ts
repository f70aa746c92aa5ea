/** Searches 200 queues on PostgreSQL. With `--effort 500`, they have a million jobs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { protocolHandler } from "../../../src/protocol/index.ts";
import { connect, type FindResult } from "../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { EFFORT_FACTOR } from "../../support/effort.ts";
import { upTo } from "../../support/shorthands.ts";
import { linesOf } from "./order.ts";

const [QUEUES, JOBS] = [200, Math.ceil(10 * EFFORT_FACTOR)];

test(
  "[HIS-42] a search of 200 queues is complete, whatever their sizes",
  { skip: postgresMissing },
  async (t) => {
    const server = await startPostgres();
    t.after(() => server.stop());
    {
      await using producer = await connect(server.url);
      for (const queue of upTo(QUEUES)) {
        const jobs = upTo(JOBS).map((at) => ({ payload: at, id: `order-${queue}-${at}` }));
        await producer.namespace("acme").queue(`q${queue}`).addMany(jobs);
      }
    }
    await using q = await connect(server.url);
    const { fetch } = protocolHandler(q, {
      authorize: () => ({ access: "read", namespace: "acme" }),
    });
    const ways = {
      SDK: (id: string) => q.namespace("acme").find(id),
      tenant: async (id: string) =>
        (await (
          await fetch(new Request(`http://localhost/v1/find?id=${id}`))
        ).json()) as FindResult,
    };
    for (const queue of [99, 0, 150])
      for (const [at, [way, find]] of Object.entries(ways).entries()) {
        const beganMs = performance.now();
        const found = await find(`order-${queue}-${at}`);
        t.diagnostic(
          `${way}: ${Math.round(performance.now() - beganMs)} ms among ${QUEUES * JOBS} jobs`,
        );
        assert.deepEqual([linesOf(found), found.skipped], [[`queue q${queue} ready`], []]);
      }
  },
);
