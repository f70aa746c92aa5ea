import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { onAbort } from "./on-abort.ts";

const listeners = (signal: AbortSignal): number => getEventListeners(signal, "abort").length;

test("[API-11] many calls wait for a signal with one listener, and each is told once (20 calls)", () => {
  const controller = new AbortController();
  const { signal } = controller;
  const told: number[] = [];
  const stops = Array.from({ length: 20 }, (_, at) => onAbort(signal, () => void told.push(at)));
  assert.equal(listeners(signal), 1);
  stops[3]?.();
  stops[3]?.();
  controller.abort();
  assert.deepEqual(
    told,
    [...stops.keys()].filter((at) => at !== 3),
  );
});

test("[API-11] a signal that no call waits for has no listener (2 calls)", () => {
  const { signal } = new AbortController();
  const same = (): void => assert.fail("nobody waits");
  const stops = [onAbort(signal, same), onAbort(signal, same)];
  stops[0]?.();
  assert.equal(listeners(signal), 1);
  stops[1]?.();
  assert.equal(listeners(signal), 0);
});
