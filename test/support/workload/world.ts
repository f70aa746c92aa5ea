/**
 * The simulation behind a generated history: simulated time, a seeded random generator and an event
 * recorder.
 *
 * Invariants:
 * - I1 The same seed gives the same history.
 * - I2 Events are recorded in the order in which they happen.
 * - I3 A call takes effect between its invocation and its return. A call without a reply may also
 *   take effect later, or never.
 */
import { type Prng, prng } from "../../../src/base/prng.ts";
import type { Answer, Call } from "../../../src/testing/checker/history/calls.ts";
import type { HistoryEvent } from "../../../src/testing/checker/history/history.ts";

/** The outcome of a call: a result or an error code. */
export type Effect = { readonly answer: Answer } | { readonly code: string };

interface Action {
  readonly at: number;
  readonly order: number;
  run(): void;
}

/** An event without its timestamp. */
type Untimed<E> = E extends unknown ? Omit<E, "at"> : never;

export interface WorldOptions {
  readonly seed: number;
  /** If true, every call gets a reply. */
  readonly lossless: boolean;
}

const DELAY_MS = 12;
const TIMEOUT_MS = 40;
const ODDS = 100;

export class World {
  readonly chance: Prng;
  readonly events: HistoryEvent[] = [];
  readonly lossless: boolean;
  now = 0;
  #actions: Action[] = [];
  #order = 0;
  #ops = 0;

  constructor({ seed, lossless }: WorldOptions) {
    this.chance = prng(seed);
    this.lossless = lossless;
  }

  /** Runs `run` when `delayMs` have passed. */
  after(delayMs: number, run: () => void): void {
    this.#actions.push({ at: this.now + delayMs, order: this.#order++, run });
  }

  record(event: Untimed<HistoryEvent>): void {
    this.events.push({ ...event, at: this.now } as HistoryEvent);
  }

  delay(): number {
    return this.chance.below(DELAY_MS) + 1;
  }

  percent(odds: number): boolean {
    return this.chance.chance(odds, ODDS);
  }

  /**
   * Simulates a call. Runs `effect` when the call takes effect, and `next` when the client
   * continues. `next` receives the result, if there is one.
   */
  call(process: string, call: Call, effect: () => Effect, next: (answer?: Answer) => void): void {
    const op = ++this.#ops;
    this.record({ type: "invoke", process, op, call });
    const fate = this.lossless ? ODDS : this.chance.below(ODDS);
    if (fate < 10) {
      // The request or its reply is lost. The call may still take effect, sometimes after the
      // timeout.
      if (this.percent(60)) this.after(this.delay() * this.chance.pick([1, 1, 8]), effect);
      this.after(TIMEOUT_MS, () => {
        if (this.percent(80)) this.record({ type: "indefinite", op, code: "TIMEOUT" });
        next();
      });
      return;
    }
    if (fate < 13) {
      this.after(this.delay(), () => {
        this.record({ type: "definite", op, code: "OVERLOADED" });
        next();
      });
      return;
    }
    this.after(this.delay(), () => {
      const outcome = effect();
      this.after(this.delay(), () => {
        if ("code" in outcome) this.record({ type: "definite", op, code: outcome.code });
        else this.record({ type: "answer", op, answer: outcome.answer });
        next("code" in outcome ? undefined : outcome.answer);
      });
    });
  }

  /** Records the start of a blocking call. Returns a function that records its outcome. */
  begin(process: string, call: Call): (outcome: Effect) => void {
    const op = ++this.#ops;
    this.record({ type: "invoke", process, op, call });
    return (outcome) =>
      "code" in outcome
        ? this.record({ type: "definite", op, code: outcome.code })
        : this.record({ type: "answer", op, answer: outcome.answer });
  }

  /** Runs until nothing is left to do. */
  run(): void {
    while (this.#actions.length > 0) {
      let next = 0;
      for (const [at, action] of this.#actions.entries()) {
        const least = this.#actions[next] as Action;
        if (action.at < least.at || (action.at === least.at && action.order < least.order))
          next = at;
      }
      const action = this.#actions[next] as Action;
      this.#actions.splice(next, 1);
      this.now = action.at;
      action.run();
    }
  }
}
