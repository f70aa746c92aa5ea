/**
 * At 50 Mbit/s and 50 ms, a process floods its connection, and must keep all that it holds.
 *
 * Each backend has a test file of its own. Several floods in one event loop would stall each other
 * for seconds, which no process can outlast.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "quorate";
import { until } from "../../support/until.ts";
import { type Backend, withBackend } from "./backends.ts";
import { Callers, Journal, LOAD_MS, QUEUE, randomText, takeHolds } from "./load.ts";
import { Relay } from "./relay.ts";

const FLOOD_CALLERS = 64;

async function checkFlood(t: TestContext, url: string, valueLength: number): Promise<void> {
  using relay = await Relay.start(url, { mbitPerS: 50, roundTripMs: 50 });
  await using q = await connect(relay.url);
  const value = randomText(valueLength);
  const journal = new Journal();
  const holds = await takeHolds(q, "holder", journal, value);
  const callers = new Callers();
  const stop = new AbortController();
  for (let caller = 0; caller < FLOOD_CALLERS; caller++)
    callers.start("add", (id) => q.queue("jobs", QUEUE).add(value, { id, signal: stop.signal }));
  await sleep(LOAD_MS);
  // On a busy machine, the first job can take longer. The assertions below report a failure.
  const hasProgressed = (): boolean => journal.results > 0 && callers.counts.has("add ok");
  await until(hasProgressed, () => "no progress", 45_000).catch(() => {});
  const { results } = journal;
  const stopped = callers.stop();
  stop.abort();
  await Promise.all([stopped, holds.release()]);

  t.diagnostic(`${callers.summary}; ${results} results`);
  assert.deepEqual(journal.faults, []);
  assert.ok(callers.counts.has("add ok"), callers.summary);
  for (const outcome of callers.counts.keys())
    assert.match(outcome, / (ok|OVERLOADED|TIMEOUT|ABORTED)$/);
  assert.ok(results > 0, "the worker has run no job during the flood");
}

export function testFlood({ name, skip, valueLength, start }: Backend): void {
  const title = `[SEND-ENVELOPE] on ${name}, a flood of the largest jobs and results costs no hold`;
  test(title, { skip }, (t) => withBackend({ start }, (url) => checkFlood(t, url, valueLength)));
}
