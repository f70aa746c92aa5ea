/**
 * Runs multi-step queries in time slices. Concurrency is limited, because each query may build a
 * large response. Only one query at a time goes beyond its first steps.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Reply, Response } from "../../contract/requests.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { runInSlices } from "./slices.ts";

/** Maximum number of concurrent long queries. */
const LONG_MAX = 16;
/** A step visits about 512 keys. */
const FIRST_STEPS = 32;

type Work = Generator<undefined, Response>;

export class LongQueries {
  readonly #clock: Clock;
  readonly #waiting: { readonly id: number; readonly work: Work }[] = [];
  #running = 0;
  /** Resolves when the queries that went beyond their first steps have replied. */
  #longest: Promise<void> = Promise.resolve();
  readonly #done: (id: number, reply: Reply) => void;
  readonly #failed: (error: unknown) => void;

  constructor(
    clock: Clock,
    done: (id: number, reply: Reply) => void,
    failed: (error: unknown) => void,
  ) {
    this.#clock = clock;
    this.#done = done;
    this.#failed = failed;
  }

  add(id: number, work: Work): void {
    const reply = advance(work);
    if (reply !== undefined) return this.#done(id, reply);
    this.#waiting.push({ id, work });
    this.#next();
  }

  #next(): void {
    if (this.#running >= LONG_MAX) return;
    const next = this.#waiting.shift();
    if (next === undefined) return;
    this.#running++;
    const run = async (steps: number): Promise<void> => {
      const reply = await runInSlices(this.#clock, stepsOf(next.work, steps));
      if (reply === undefined)
        return void (this.#longest = this.#longest.then(() => run(Infinity)).catch(this.#failed));
      this.#running--;
      this.#done(next.id, reply);
      this.#next();
    };
    run(FIRST_STEPS).catch(this.#failed);
  }
}

function* stepsOf(work: Work, count: number): Generator<undefined, Reply | undefined> {
  for (let left = count; left > 0; left--) {
    const reply = advance(work);
    if (reply !== undefined) return reply;
    yield;
  }
  return undefined;
}

/** Takes one step, and returns the reply if that was the last. */
function advance(work: Work): Reply | undefined {
  try {
    const step = work.next();
    return step.done === true ? { ok: true, response: step.value } : undefined;
  } catch (error) {
    if (!QuorateError.is(error, "TOO_LARGE")) throw error;
    return { ok: false, failure: error.failure };
  }
}
