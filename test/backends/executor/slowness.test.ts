/** Tests in virtual time that calls keep succeeding while all clients are equally slow. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Scene } from "./scenes.ts";

/** Each is several times the limit for a silent executor, and for an idle commit lock. */
const SLOWNESS: Record<string, (scene: Scene) => void> = {
  "each flush takes 1.5 s": ({ server }) => void (server.flushMs = 1_500),
  "each round trip takes 1.5 s": (scene) => void (scene.latencyMs = 750),
  "each event loop is blocked for 1.5 s at a time": (scene) => {
    for (const client of scene.clients)
      scene.machine.in(scene.random.below(1_500), () => scene.keepBusy(client, Infinity, 1_500));
  },
};

for (const [title, slowDown] of Object.entries(SLOWNESS))
  test(`[EXE-18] the calls of each contending client succeed if ${title}`, async () => {
    for (const count of [3, 8]) {
      const scene = new Scene();
      const clients = Array.from({ length: count }, () => scene.addClient());
      const stop = scene.load(clients, 2);
      await scene.until(() => scene.store.holders.length > 0, 500);
      slowDown(scene);
      const successes = (): number => scene.history.calls.filter(({ reply }) => reply).length;
      for (let period = 0; period < 3; period++) {
        const before = successes();
        await scene.run(15_000);
        assert.ok(
          successes() > before,
          `no call of ${count} clients succeeded in period ${period}`,
        );
      }
      const { length } = scene.history.calls;
      await scene.run(60_000);
      for (const client of clients) {
        const own = scene.history.calls.slice(length).filter((call) => call.client === client);
        const failed = own.filter(({ error }) => error).length;
        assert.ok(3 * failed < own.length, `${failed} of a client's ${own.length} calls failed`);
      }
      stop();
      await scene.until(() => scene.history.pending.length === 0, 60_000);
      scene.history.check();
    }
  });

test("[EXE-10] [EXE-18] after slow flushes have ended, a frozen executor is replaced as fast as before", async () => {
  const scene = new Scene();
  const clients = Array.from({ length: 3 }, () => scene.addClient());
  scene.load(clients, 2);
  for (const [flushMs, forMs] of [
    [1_500, 30_000],
    [1, 2_000],
  ] as const) {
    scene.server.flushMs = flushMs;
    await scene.run(forMs);
  }
  const executor = clients.find(({ caller }) => scene.store.holders.includes(caller));
  assert.ok(executor);
  executor.machine.pause(5_000);
  await scene.until(() => scene.store.holders.some((each) => each !== executor.caller), 500);
});
