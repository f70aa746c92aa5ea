/** Tests the SDK under fake timers, like those of `useFakeTimers()` in vitest and jest. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mock, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";

/** Freezes the clocks and disables all timers. Returns a function that restores them. */
function stopTime(): () => void {
  const never = (): never => ({ unref: () => {}, ref: () => {} }) as never;
  const mocks = [
    mock.method(performance, "now", () => 0),
    mock.method(Date, "now", () => 0),
    ...(["setTimeout", "setInterval", "setImmediate"] as const).map((name) =>
      mock.method(globalThis, name, never),
    ),
  ];
  return () => mocks.forEach(({ mock: each }) => each.restore());
}

test("[VIR-10] an embedded store works under fake timers and after real timers are restored", async () => {
  const path = mkdtempSync(join(tmpdir(), "quorate-fake-"));
  for (const url of ["memory:", `file:${path}`]) {
    const early = await connect(url);
    const restore = stopTime();
    try {
      assert.ok((await early.lock("a").tryAcquire()).ok);
      const late = await connect(url);
      assert.equal(await late.lock("b").run(() => "done"), "done");
      await late.close();
    } finally {
      restore();
    }
    assert.equal(await early.lock("c").run(() => "done"), "done");
    await early.close();
  }
  rmSync(path, { recursive: true });
});
