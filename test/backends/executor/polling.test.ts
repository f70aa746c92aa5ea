/** Tests in virtual time the clients that get no notifications, as behind a transaction pooler. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "../../../src/backends/commands/client.ts";
import type { Entry } from "../../../src/backends/commands/lane.ts";
import { PollDelay } from "../../../src/backends/executor/poll-delay.ts";
import { Scene, UPDATE } from "./scenes.ts";

function pooledScene(): Scene {
  const scene = new Scene();
  scene.hasNotifications = false;
  return scene;
}

test("[EXE-9] contending clients without notifications elect one executor, and keep posting to it", async () => {
  const scene = pooledScene();
  const clients = [scene.addClient(), scene.addClient(), scene.addClient()];
  scene.load(clients, 1);
  await scene.until(() => scene.store.holders.length > 0, 500);
  await scene.run(50);
  const callers = clients.filter(({ caller }) => !scene.store.holders.includes(caller));
  for (const { requests } of callers) requests.length = 0;
  await scene.run(200);
  for (const { requests } of callers)
    assert.deepEqual(new Set(requests), new Set(["post", "inquire"]));
  scene.history.check();
});

test("[EXE-9] without notifications, a post to an idle executor is answered within 40 ms", async () => {
  const scene = pooledScene();
  await scene.addExecutor();
  const caller = await scene.addCaller();
  for (let idleMs = 200; idleMs < 270; idleMs += 10) {
    await scene.run(idleMs);
    assert.ok((await scene.finish(scene.history.call(caller, UPDATE), 40)).reply);
  }
  assert.ok(!caller.requests.includes("commit"));
});

test("[EXE-9] an idle client with notifications takes the role from one without, and keeps it", async () => {
  const scene = pooledScene();
  const pooled = await scene.addExecutor();
  scene.hasNotifications = true;
  const direct = await scene.addCaller();
  for (const client of [direct, pooled, pooled]) {
    await scene.call(client, UPDATE);
    assert.deepEqual(scene.store.holders, [direct.caller]);
  }
});

/** Counts a caller's polls in 300 ms, after the time of a message has changed. */
async function countPolls(usualMs: number, presentMs: number): Promise<number> {
  const scene = pooledScene();
  scene.delayMs = () => usualMs;
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller();
  await scene.call(caller, UPDATE);
  scene.delayMs = () => presentMs;
  executor.machine.pause(300);
  const { requests } = await scene.call(caller, UPDATE);
  return requests.filter((kind) => kind === "inquire").length;
}

test("[EXE-27] a caller polls less often if its polls are held up than if its server is distant", async () => {
  const [heldUp, distant] = [await countPolls(1, 10), await countPolls(10, 10)];
  assert.ok(heldUp <= 3 && distant >= 5, `${heldUp} and ${distant} polls`);
});

test("[EXE-27] a caller polls less often the longer it has waited", async () => {
  assert.ok((await countPolls(1, 1)) <= 12);
});

test("[EXE-27] the delay of polls has a limit, and ends when they are fast again or stay equally slow", () => {
  const delay = new PollDelay();
  const delayAfter = (durationMs: number): number => {
    delay.notePoll(durationMs);
    return delay.ms;
  };
  assert.deepEqual([30, 30, 35, 5_000, 30].map(delayAfter), [0, 0, 50, 400, 0]);
  for (let polls = 0; polls < 2_000; polls++) delay.notePoll(60);
  assert.equal(delay.ms, 0);
});

test("[EXE-27] a watch polls less often while its queries are held up", async () => {
  const scene = new Scene();
  const { clock } = scene.machine;
  let [queryMs, polls] = [0, 0];
  const add = ({ onResult }: Entry): void => {
    polls++;
    clock.after(queryMs, () => onResult({ revision: 1 } as never));
  };
  const client = Object.assign(
    Reflect.construct(CommandClient, [{ clock }]) as CommandClient,
    {
      reads: { add },
      listener: { run: () => {} },
      watches: { size: 1, advanceTo: () => {} },
      isNotified: () => false,
    } as object,
  );
  const pollsPerSecond = async (durationMs: number): Promise<number> => {
    queryMs = durationMs;
    await scene.run(500);
    polls = 0;
    await scene.run(1_000);
    return polls;
  };
  await scene.finish(client.setPolling(true));
  assert.equal(await pollsPerSecond(0), 50);
  assert.equal(await pollsPerSecond(30), 3);
  assert.equal(await pollsPerSecond(0), 50);
});
