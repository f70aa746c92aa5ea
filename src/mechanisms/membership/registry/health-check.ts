/** Runs a member's health check. A check that throws or hangs counts as failed. */
import { idle, sleep } from "../../../base/ports/clock.ts";
import { errorText } from "../../kit/values/error-text.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";

/** Fails by throwing, by returning false, or by running until `signal` aborts. */
export type HealthCheck = (call: { readonly signal: AbortSignal }) => unknown;

export interface Checking {
  readonly check: HealthCheck;
  readonly everyMs: number;
}

/** Runs the check for at most `everyMs`. Returns why it failed, or undefined. Never rejects. */
export async function runCheck(
  { layer }: PrimitiveObject,
  { check, everyMs }: Checking,
  stop: AbortSignal | undefined,
): Promise<string | undefined> {
  const ended = new AbortController();
  const limit = layer.anySignal([stop, ended.signal]);
  const run = async (): Promise<string | undefined> =>
    (await check({ signal: limit.signal })) === false ? "it returned false" : undefined;
  const failure = await Promise.race([
    run().catch((error: unknown) => errorText(error)),
    sleep(layer.clock, everyMs, limit.signal).then(() => `it did not end within ${everyMs} ms`),
  ]);
  ended.abort();
  return failure;
}

/** Yields the result of `runCheck` after each pause of `everyMs`, until `stop` aborts. */
export async function* repeatCheck(
  on: PrimitiveObject,
  checking: Checking,
  stop: AbortSignal,
): AsyncGenerator<string | undefined, void> {
  const isStopped = (): boolean => stop.aborted;
  for (;;) {
    await sleep(idle(on.layer.clock), checking.everyMs, stop);
    if (isStopped()) return;
    const failure = await runCheck(on, checking, stop);
    if (isStopped()) return;
    yield failure;
  }
}
