/** Outside the envelope, a process may lose its holds and its calls may fail. Safety must still hold. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Quorate, QuorateError } from "quorate";
import { until } from "../../support/until.ts";
import { BACKENDS, withBackend } from "./backends.ts";
import { Callers, ONCE, QUEUE, randomText } from "./load.ts";
import { Relay } from "./relay.ts";

/** This outlasts the claim of a job. */
const LOAD_MS = 45_000;
const CALLERS = 8;
/** The payloads grow until one takes longer to upload than a session lasts. */
const PAYLOAD = { growth: 1.3, lengthMax: 1_000_000 };

/** Checks that work starts only if each earlier holder of its name has ended, or was told to stop. */
class Holders {
  readonly overlaps: string[] = [];
  takeOvers = 0;
  readonly #running = new Set<{ readonly name: string; readonly signal: AbortSignal }>();

  get count(): number {
    return this.#running.size;
  }

  async hold(name: string, signal: AbortSignal, work: Promise<void>): Promise<null> {
    const earlier = [...this.#running].filter((each) => each.name === name);
    if (earlier.length > 0) this.takeOvers++;
    if (!signal.aborted && earlier.some((each) => !each.signal.aborted)) this.overlaps.push(name);
    const holder = { name, signal };
    this.#running.add(holder);
    await work;
    this.#running.delete(holder);
    return null;
  }
}

/** Works on a lock, a key of `once` and the jobs of "held", until `ended`. It ignores its signals. */
function compete(q: Quorate, holders: Holders, ended: Promise<void>): Promise<unknown> {
  const stop = new AbortController();
  void ended.then(() => stop.abort());
  const options = { signal: stop.signal };
  const holder = (name: string) => (hold: { readonly signal: AbortSignal }) =>
    holders.hold(name, hold.signal, ended);
  return Promise.allSettled([
    q.lock("lock").run(holder("the lock"), options),
    q.once("once", ONCE).run("key", holder("the key"), options),
    q.queue("held", QUEUE).work(holder("the job"), { ...options, onError: () => {} }).done,
  ]);
}

async function checkSafety(t: TestContext, url: string): Promise<void> {
  using relay = await Relay.start(url, { mbitPerS: 50, roundTripMs: 50 });
  await using near = await connect(url);
  await using far = await connect(relay.url, { logger: { warn: () => {} } });
  const holders = new Holders();
  const ended = Promise.withResolvers<void>();
  await near.queue("held", QUEUE).add(null);
  const farWork = compete(far, holders, ended.promise);
  await until(
    () => holders.count === 3,
    () => "the distant process does not hold everything",
  );
  const nearWork = compete(near, holders, ended.promise);

  relay.speed = { mbitPerS: 0.5, roundTripMs: 50 };
  const acknowledged: string[] = [];
  const refused: string[] = [];
  const callers = new Callers();
  let length = 100;
  for (let caller = 0; caller < CALLERS; caller++) {
    callers.start("add", async (id) => {
      length = Math.min(PAYLOAD.lengthMax, Math.ceil(length * PAYLOAD.growth));
      try {
        await far.queue("added", QUEUE).add(randomText(length), { id });
        acknowledged.push(id);
      } catch (error) {
        if (QuorateError.is(error) && error.outcome === "definite") refused.push(id);
        throw error;
      }
    });
  }
  await sleep(LOAD_MS);
  await callers.stop();

  // Let every request that is still in a buffer arrive, so that it could take effect late.
  relay.speed = { mbitPerS: 1_000, roundTripMs: 0 };
  ended.resolve();
  await Promise.all([farWork, nearWork]);
  await far.close();
  await until(
    () => relay.isEmpty,
    () => "the relay still has connections",
    60_000,
  );

  t.diagnostic(`${callers.summary}; ${refused.length} definite, ${holders.takeOvers} take-overs`);
  assert.deepEqual(holders.overlaps, []);
  assert.ok(acknowledged.length > 0, "no job was added");
  assert.ok(callers.counts.has("add TIMEOUT"), `the load must exceed the link: ${callers.summary}`);
  const added = near.queue("added", QUEUE);
  for (const id of acknowledged) assert.ok(await added.get(id), `the job ${id} is lost`);
  for (const id of refused) assert.ok(!(await added.get(id)), `the refused job ${id} exists`);
}

describe("at 0.5 Mbit/s", { concurrency: true }, () => {
  for (const backend of BACKENDS)
    test(
      `[SEND-SAFETY] on ${backend.name}, holders do not overlap, and each error tells the truth`,
      { skip: backend.skip },
      (t) => withBackend(backend, (url) => checkSafety(t, url)),
    );
});
