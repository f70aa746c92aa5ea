/**
 * Numbers a client's posts and rounds, and resolves those whose outcome is unknown.
 *
 * Invariant: a message is sent once. Its calls go into another message only after the backend has
 * refused it or it was withdrawn. So a call takes effect at most once.
 */
import { asFailure, failure, type Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { idle } from "../../base/ports/clock.ts";
import type { OwnCall } from "./calls.ts";
import { Interrupted, type Message } from "./port.ts";
import type { RunnerOptions } from "./runner.ts";

/** These pauses can be short, because the backend limits its own connection attempts. */
export const PAUSES = { minMs: 4, maxMs: 250 };

export class Messages {
  readonly #options: RunnerOptions;
  #sequence = 0;

  constructor(options: RunnerOptions) {
    this.#options = options;
  }

  /** Returns a new message. It expires when the first of `calls` times out, or after `lifeMs`. */
  next(calls: readonly OwnCall[], lifeMs: number): Message {
    const { backend, clock } = this.#options;
    const now = clock.monotonicMs();
    const leftMs = Math.min(lifeMs, ...calls.map(({ deadline }) => deadline - now));
    return { sequence: ++this.#sequence, until: Math.floor(backend.now() + leftMs) };
  }

  /**
   * Returns the answer to `message`, or undefined if it has none. Afterwards each of `calls` is
   * answered, can run again, or is over. Retries while one of them waits.
   */
  async withdraw(message: Message, calls: readonly OwnCall[]): Promise<string | undefined> {
    const { backend, clock, entropy, label } = this.#options;
    const backoff = new Backoff({ clock: idle(clock), entropy }, PAUSES);
    do {
      try {
        const answer = await backend.withLink((link) => link.withdraw(message));
        if (answer === undefined) for (const { state } of calls) state.sent = false;
        return answer;
      } catch (error) {
        if (error instanceof Interrupted) await backoff.pause();
        else for (const call of calls) call.finish({ ok: false, failure: inDoubt(error, label) });
      }
    } while (calls.some(({ isOver }) => !isOver));
    return undefined;
  }
}

export function inDoubt(error: unknown, object: string): Failure {
  const { what } = asFailure(error, object);
  const remedy = "Check whether the operation took effect before you retry it.";
  return failure("UNAVAILABLE", { object, what, remedy, outcome: "indefinite" });
}
