/**
 * Tells a busy storage from a broken one, by the requests that the connection makes anyway. A
 * request of its own would only add load.
 */
import type { Clock } from "../../base/ports/clock.ts";

/** A check fails while a commit has had no reply for this long. */
const HUNG_MS = 3_000;
/** It also fails for this long after a failed commit, because reads may still work. */
const UNHEALTHY_MS = 5_000;

export class Health {
  readonly #clock: Clock;
  readonly #checks: ((isHealthy: boolean) => void)[] = [];
  /** The commits in flight, each with the monotonic time at which it was sent. */
  readonly #commits = new Map<object, number>();
  #failedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the next read or commit succeeds. */
  check(): Promise<boolean> {
    return new Promise((resolve) => this.#checks.push(resolve));
  }

  noteSuccess(): void {
    const hasFailed = this.#clock.monotonicMs() - this.#failedAt < UNHEALTHY_MS;
    const isHealthy = !hasFailed && !this.#commits.keys().some((each) => this.isHung(each));
    for (const resolve of this.#checks.splice(0)) resolve(isHealthy);
  }

  beginCommit(commit: object): void {
    this.#commits.set(commit, this.#clock.monotonicMs());
  }

  /** Does nothing unless `commit` is in flight. */
  endCommit(commit: object, hasFailed: boolean): void {
    if (this.#commits.delete(commit) && hasFailed) this.#failedAt = this.#clock.monotonicMs();
  }

  isHung(commit: object): boolean {
    return this.#clock.monotonicMs() - (this.#commits.get(commit) ?? Infinity) >= HUNG_MS;
  }
}
