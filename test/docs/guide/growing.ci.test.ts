/** Runs the programs of docs/guide/growing.md. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { Scene } from "../../backends/redis/scene.ts";
import { keysOf, startCluster, urlOf } from "../../backends/redis/topologies.ts";
import { Recipe } from "./recipe.ts";

test("[DEPLOY-6] a tenant's job is only in the tenant's store", async () => {
  using recipe = new Recipe("growing");
  const [a = "", b = ""] = ["a", "b"].map((name) => `file:${join(recipe.folder, name)}`);
  await recipe.assertPrintsComments("stores.ts", { STORE_A_URL: a, STORE_B_URL: b });
  const found: unknown[][] = [];
  for (const url of [a, b]) {
    await using q = await connect(url);
    const payloads: unknown[] = [];
    for await (const job of q.namespace("acme").queue("emails").list({ state: "ready" }))
      payloads.push(job.payload);
    found.push(payloads);
  }
  assert.deepEqual(found, [[{ to: "ann" }], []]);
});

test("[DEPLOY-6] 64 stores spread over a Cluster", { skip: redisMissing }, async (t) => {
  const scene = new Scene(t);
  const nodes = (await startCluster()).map((node) => scene.adopt(node));
  using recipe = new Recipe("growing");
  await recipe.assertPrintsComments("spread.ts", { REDIS_URL: urlOf(nodes) });
  for (const node of nodes)
    assert.ok((await keysOf(node)).filter((key) => key.endsWith(":meta")).length >= 16);
});
