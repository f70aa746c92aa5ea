/** What the processes of the envelope's tests do. They use only the public API, with its defaults. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type Quorate, QuorateError } from "quorate";
import { isLong } from "../../support/effort.ts";

/** The short form outlasts a session and a claim of `once`, and a worker renews its claims in it. */
export const LOAD_MS: number = isLong ? 60_000 : 12_000;
export const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
export const QUEUE = { keepResultMs: 600_000 } as const;

/** Returns text that no backend can compress. */
export function randomText(length: number): string {
  return randomBytes(length).toString("base64").slice(0, length);
}

/** Repeats calls, and counts how they end. */
export class Callers {
  /** The number of calls by "NAME ok", or by "NAME CODE" for an error. */
  readonly counts = new Map<string, number>();
  readonly #loops: Promise<void>[] = [];
  #isStopped = false;

  /** Starts one caller. Its calls get different ids. */
  start(name: string, call: (id: string) => Promise<unknown>): void {
    this.#loops.push(this.#repeat(name, `${name}-${this.#loops.length}`, call));
  }

  /** Resolves when the last calls have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  get summary(): string {
    return [...this.counts].map(([outcome, count]) => `${count} × ${outcome}`).join(", ");
  }

  async #repeat(name: string, caller: string, call: (id: string) => Promise<unknown>) {
    for (let number = 0; !this.#isStopped; number++) {
      const end = await call(`${caller}-${number}`).then(
        () => "ok",
        (error: unknown) => (QuorateError.is(error) ? error.code : String(error)),
      );
      const outcome = `${name} ${end}`;
      this.counts.set(outcome, (this.counts.get(outcome) ?? 0) + 1);
    }
  }
}

/** Records the work that has run, and each time that it lost its hold or ran again. */
export class Journal {
  readonly faults: string[] = [];
  /** How often work has returned. */
  results = 0;
  readonly #started = new Set<string>();

  /** Runs `work` as the holder of `name`. */
  async hold<R>(name: string, signal: AbortSignal, work: () => Promise<R> | R): Promise<R> {
    if (this.#started.has(name)) this.faults.push(`${name} has run again`);
    this.#started.add(name);
    const result = await work();
    this.results++;
    if (signal.aborted) this.faults.push(`${name} was lost: ${String(signal.reason)}`);
    return result;
  }
}

export interface Holds {
  /** Ends the work, and checks that the backend accepts each of its results. */
  release(): Promise<void>;
}

/**
 * Takes a lock, a key of `once` and a job of the queue "jobs", and keeps them until `release`. The
 * job's worker also runs the later jobs of that queue, and returns `result` for each.
 *
 * No other worker may claim jobs before this resolves.
 */
export async function takeHolds(
  q: Quorate,
  name: string,
  journal: Journal,
  result: string,
): Promise<Holds> {
  const released = Promise.withResolvers<string>();
  const starts: Promise<void>[] = [];
  const holderOf = (what: string) => {
    const started = Promise.withResolvers<void>();
    starts.push(started.promise);
    return ({ signal }: { readonly signal: AbortSignal }): Promise<string> => {
      started.resolve();
      return journal.hold(`the ${what} of ${name}`, signal, () => released.promise);
    };
  };
  const jobs = q.queue<string, string>("jobs", QUEUE);
  await jobs.add("", { id: name });
  const holdJob = holderOf("job");
  const stop = new AbortController();
  const worker = jobs.work(
    (job) => (job.id === name ? holdJob(job) : journal.hold(job.id, job.signal, () => result)),
    { concurrency: 8, signal: stop.signal },
  );
  const locked = q.lock(name).run(holderOf("lock"));
  const performed = q.once("once", ONCE).run(name, holderOf("key"));
  await Promise.race([Promise.all(starts), locked, performed, worker.done]);
  return {
    release: async () => {
      released.resolve("kept");
      assert.equal(await locked, "kept");
      assert.partialDeepStrictEqual(await performed, { ok: true, value: "kept" });
      assert.partialDeepStrictEqual(await jobs.result(name), { ok: true, value: "kept" });
      stop.abort();
      await worker.done;
    },
  };
}
