import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { onAbort } from "./on-abort.ts";

const listeners = (signal: AbortSignal): number => getEventListeners(signal, "abort").length;

test("[API-11] 20 callbacks share one abort listener, and an abort runs each registered callback once", () => {
  const controller = new AbortController();
  const { signal } = controller;
  const called: number[] = [];
  const stops = Array.from({ length: 20 }, (_, at) => onAbort(signal, () => void called.push(at)));
  assert.equal(listeners(signal), 1);
  stops[3]?.();
  stops[3]?.();
  controller.abort();
  assert.deepEqual(
    called,
    [...stops.keys()].filter((at) => at !== 3),
  );
});

test("[API-11] the abort listener is removed with the last callback", () => {
  const { signal } = new AbortController();
  const same = (): void => assert.fail("the callback must not run");
  const stops = [onAbort(signal, same), onAbort(signal, same)];
  stops[0]?.();
  assert.equal(listeners(signal), 1);
  stops[1]?.();
  assert.equal(listeners(signal), 0);
});
