/** Tests in virtual time what happens to the other calls of a post when one caller gives up. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeCalls } from "../../../src/backends/executor/calls.ts";
import {
  ALL_PROCEDURES,
  INDEPENDENT,
  NEW_SCRIPT,
  SCRIPT,
  SIBLING,
} from "../../support/executor/scripts.ts";
import { Scene, UPDATE } from "./scenes.ts";

/** Returns a caller whose executor answers nothing for 300 ms. */
async function stall() {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller();
  executor.machine.pause(300);
  return { scene, caller };
}

for (const how of ["time out", "are aborted"])
  test(`[EXE-25] a call is still posted after four other calls of its post ${how}`, async () => {
    const { scene, caller } = await stall();
    for (const timeoutMs of [20, 40, 60, 80]) {
      const stopping = new AbortController();
      caller.machine.in(timeoutMs, () => stopping.abort());
      const options = how === "time out" ? { timeoutMs } : { signal: stopping.signal };
      void scene.history.call(caller, UPDATE, options);
    }
    const { reply, requests } = await scene.call(caller, UPDATE);
    assert.ok(reply);
    assert.ok(!requests.includes("commit"));
    scene.history.check();
  });

test("[EXE-25] a call is still posted after another call of its post times out during a poll", async () => {
  const { scene, caller } = await stall();
  scene.delayMs = () => 10;
  void scene.history.call(caller, UPDATE, { timeoutMs: 50 });
  caller.machine.in(45, () => caller.runner.onMissedNotifications());
  const { requests } = await scene.call(caller, UPDATE);
  assert.deepEqual(requests, ["post", "inquire", "withdraw", "post"]);
});

test("[EXE-25] the next post leaves out the procedure of a call that has timed out", async (t) => {
  const { scene, caller } = await stall();
  const post = t.mock.method(caller, "post");
  const { history } = scene;
  await scene.finish(
    Promise.all([
      history.call(caller, UPDATE, { timeoutMs: 20 }),
      history.call(caller, UPDATE),
      history.call(caller, UPDATE, {}, NEW_SCRIPT),
    ]),
  );
  const posted = post.mock.calls.map(({ arguments: [{ calls }] }) =>
    decodeCalls(calls, ALL_PROCEDURES).map(({ procedure }) => procedure),
  );
  assert.deepEqual(posted, [[SCRIPT, SCRIPT, NEW_SCRIPT], [NEW_SCRIPT], [SCRIPT]]);
  history.check();
});

test("[EXE-6] [EXE-25] a timeout does not reorder the calls of a primitive that can bypass", async () => {
  const scene = new Scene();
  scene.hasBypass = true;
  scene.delayMs = () => 10;
  const [client, { history }] = [scene.addClient(), scene];
  await scene.finish(
    Promise.all([
      history.call(client, UPDATE, { timeoutMs: 5 }, INDEPENDENT),
      history.call(client, UPDATE, {}, INDEPENDENT),
      history.call(client, UPDATE, {}, SIBLING),
    ]),
  );
  history.check();
});
