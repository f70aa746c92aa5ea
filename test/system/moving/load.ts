/** Clients that keep working on a store until it moves, and a record of what they were told. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Quorate, QuorateError } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";

const JOBS = { claimMs: 2_000, keepResultMs: 3_600_000 };
const QUIET = { onError: () => {} };
const count = (counts: Map<unknown, number>, id: unknown): void =>
  void counts.set(id, (counts.get(id) ?? 0) + 1);

export class Load {
  /** How often each job and each event was handled. */
  readonly #runs = new Map<unknown, number>();
  /** The runs of each job and event at the time when the store knew that it was finished. */
  readonly #finished = new Map<unknown, number | undefined>();
  readonly #added = new Set<string>();
  readonly #positions = new Map<string, number>();
  readonly #tokens: number[] = [];
  #held: { readonly signal: AbortSignal } | undefined;
  #next = 0;

  /** Starts the clients, and returns a function that waits until the move has stopped them. */
  async start(url: string): Promise<() => Promise<void>> {
    const q = await connect(url, { sessionTtlMs: 3_000 });
    const stop = this.#work(q);
    await this.#checkAll(q);
    // These are due after the close, and the lease is held through the move.
    await this.#add(q, 4_000);
    const lease = await q.lock("leased").lease({ ttlMs: 600_000 });
    assert.ok(lease.ok);
    this.#lease = lease;
    this.#held = await q.lock("held").acquire();
    const ended = Promise.all([
      untilMoved(() => this.#add(q, 0)),
      untilMoved(() => this.#finish(q)),
      untilMoved(() => this.#publish(q)),
      untilMoved(() => this.#fence(q)),
    ]);
    return async () => {
      await ended;
      await stop();
      await q.close();
    };
  }
  #lease: { readonly id: string; readonly token: number } | undefined;

  /** Checks the store that has just opened. */
  async arrive(q: Quorate): Promise<void> {
    assert.equal(this.#held?.signal.aborted, true, "a holder of the source still holds");
    const held = await q.lock("held").tryAcquire();
    assert.ok(held.ok, "a session's hold came along");
    await held.release();
    const { id, token } = this.#lease ?? assert.fail();
    assert.equal((await q.lock("leased").explain()).holders[0]?.token, token);
    assert.deepEqual(await q.lock("leased").releaseLease(id), { ok: true });
    const stale = q.guard("fence").admit({ token: (this.#tokens.at(-1) ?? 0) - 1, key: "old" });
    await assert.rejects(stale, { code: "STALE_TOKEN" });
    const stop = this.#work(q);
    await this.#checkAll(q);
    await stop();
  }

  /** Waits until all work is done, and checks that none was lost or repeated. */
  async #checkAll(q: Quorate): Promise<void> {
    await Promise.all([this.#finish(q), this.#publish(q), this.#fence(q)]);
    for (const id of this.#added) await this.#awaitJob(q, id);
    this.#added.clear();
    const stored = new Map<unknown, number>();
    for await (const { payload, position } of q.topic("events").read({ follow: false }))
      stored.set(payload, position);
    const isHandled = async (): Promise<boolean> =>
      (await q.topic("events").explain()).groups[0]?.lag === 0;
    await until(isHandled, () => "the consumer to catch up");
    for (const [id, position] of this.#positions) {
      assert.equal(stored.get(id), position, `the position of ${id}`);
      assert.ok(this.#runs.has(id), `${id} was skipped`);
      if (!this.#finished.has(id)) this.#finished.set(id, this.#runs.get(id));
    }
    for (const [id, runs] of this.#finished)
      assert.equal(this.#runs.get(id), runs, `${String(id)} ran again after it had finished`);
    const tokens = this.#tokens;
    assert.ok(
      tokens.every((token, at) => token > (tokens[at - 1] ?? 0)),
      tokens.join(),
    );
  }

  #work(q: Quorate): () => Promise<unknown> {
    const stop = new AbortController();
    const options = { ...QUIET, signal: stop.signal, drainMs: 500 };
    const handle = ({ payload }: { readonly payload: unknown }): void => count(this.#runs, payload);
    const ended = Promise.allSettled([
      q.queue("jobs", JOBS).work(handle, { ...options, concurrency: 4 }).done,
      q.topic("events").work(handle, { ...options, group: "readers" }).done,
    ]);
    return () => (stop.abort(), ended);
  }

  async #add(q: Quorate, delayMs: number): Promise<string> {
    const id = `job ${this.#next++}`;
    await q.queue("jobs", JOBS).add(id, { id, delayMs });
    this.#added.add(id);
    return id;
  }

  async #finish(q: Quorate): Promise<void> {
    await this.#awaitJob(q, await this.#add(q, 0));
  }

  async #awaitJob(q: Quorate, id: string): Promise<void> {
    const result = await q.queue("jobs", JOBS).result(id);
    assert.ok(result.ok && this.#runs.has(id), `${id} is lost: ${JSON.stringify(result)}`);
    if (!this.#finished.has(id)) this.#finished.set(id, this.#runs.get(id));
  }

  async #publish(q: Quorate): Promise<void> {
    const id = `event ${this.#next++}`;
    this.#positions.set(id, (await q.topic("events").publish(id)).position);
  }

  async #fence(q: Quorate): Promise<void> {
    await using held = await q.lock("fence").acquire();
    await q.guard("fence").admit(held);
    this.#tokens.push(held.token);
  }
}

async function untilMoved(step: () => Promise<unknown>): Promise<void> {
  for (;;) {
    try {
      await step();
    } catch (error) {
      if (QuorateError.is(error, "MOVED")) return;
      if (!QuorateError.is(error)) throw error;
    }
    await sleep(100);
  }
}
