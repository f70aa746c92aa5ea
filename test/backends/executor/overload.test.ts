/** Tests in virtual time that a backlog keeps rounds short, and keeps the executor. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { FIRE_DEADLINE } from "../../../src/contract/deadline.ts";
import { procedure, procedureSet } from "../../../src/contract/procedure.ts";
import { SCRIPT } from "../../support/executor/scripts.ts";
import { ALWAYS, Scene, UPDATE } from "./scenes.ts";

for (const [cost, writes, runMs] of [
  ["write many keys", 64, 0],
  ["run long", 1, 3],
] as const)
  for (const how of ["committed directly", "posted"])
    test(`[EXE-19] a call waits for one round of deadlines that ${cost} and are ${how}`, async (t) => {
      const scene = new Scene();
      let spentMs = 0;
      const fire = procedure(
        FIRE_DEADLINE,
        (tx) => {
          spentMs += runMs;
          for (let at = 0; at < writes; at++) tx.put(`job/${at}` as Bytes, "v" as Bytes);
        },
        String,
      );
      const procedures = procedureSet([SCRIPT, fire]);
      if (how === "posted") await scene.addExecutor(ALWAYS, procedures);
      const client = await scene.addCaller(undefined, procedures);
      for (const { machine } of scene.clients)
        t.mock.method(machine.clock, "monotonicMs", () => machine.monotonicMs + spentMs);
      const before = scene.store.revision;
      const firing = Array.from({ length: 12 }, () => client.runner.run(fire, null));
      await scene.call(client, UPDATE);
      const order = (await scene.finish(Promise.all(firing))).map((each) => each.revision - before);
      assert.deepEqual(order, [1, 2, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13]);
    });

test("[EXE-20] an executor whose rounds are long and few does not resign", async () => {
  const scene = new Scene();
  const clients = [scene.addClient(), scene.addClient()];
  scene.load(clients, 1);
  await scene.until(() => scene.store.holders.length > 0, 500);
  scene.server.flushMs = 130;
  await scene.run(5_000);
  assert.ok(!clients.some(({ requests }) => requests.includes("resign")));
});
