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
  test(`[EXE-18] contended calls keep succeeding if ${title}`, async () => {
    for (const count of [3, 8]) {
      const scene = new Scene();
      const clients = Array.from({ length: count }, () => scene.addClient());
      const stop = scene.load(clients, 2);
      await scene.until(() => scene.store.holders.length > 0, 500);
      slowDown(scene);
      const successes = (): number => scene.history.calls.filter(({ reply }) => reply).length;
      for (let period = 0; period < 6; period++) {
        const before = successes();
        await scene.run(15_000);
        assert.ok(
          successes() > before,
          `no call of ${count} clients succeeded in period ${period}`,
        );
      }
      stop();
      await scene.until(() => scene.history.pending.length === 0, 60_000);
      scene.history.check();
    }
  });
