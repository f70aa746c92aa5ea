/**
 * The caller's side of the executor: posts calls and waits for their answer.
 *
 * Invariants:
 * - I1 A post ends with an answer or is withdrawn. The client has one post at a time.
 * - I2 A post is withdrawn as soon as one of its calls times out or is aborted.
 * - I3 A lost notification or a silent executor delays a call until `Role.patienceMs` has passed.
 *
 * Cost: one round trip and one notification. A large answer takes another round trip. Without
 * notifications, the caller polls with growing pauses.
 */
import type { Cancel } from "../../base/ports/clock.ts";
import { decodeAnswer, encodeCalls, type OwnCall } from "./calls.ts";
import type { Messages } from "./messages.ts";
import { PollDelay } from "./poll-delay.ts";
import { Interrupted, type Post } from "./port.ts";
import type { Role } from "./role.ts";
import type { RunnerOptions } from "./runner.ts";

/** If no executor has answered a post after this long, its caller commits the calls directly. */
const POST_MS_MAX = 5_000;
/**
 * After this many unanswered posts, a client commits the call directly. The executor may be
 * changing faster than a large post can be stored.
 */
export const POSTS_MAX = 3;
const POLL_MS_MIN = 2;
const POLL_MS_MAX = 200;

interface Waiting {
  readonly post: Post;
  readonly calls: readonly OwnCall[];
  /** How long the post waits if none of its calls times out sooner. */
  readonly lifeMs: number;
  answer?: string | undefined;
  /** True if the client should check the post without a pause, for example after a notification. */
  isAlerted?: boolean;
  wake?: () => void;
}

/** Reports whether `call` should go to an executor. */
export function canPost(
  call: OwnCall | undefined,
  role: Role,
  { backend }: RunnerOptions,
): boolean {
  return call !== undefined && call.postsLeft > 0 && role.isServed && backend.canUseExecutor;
}

function countUnanswered(calls: readonly OwnCall[]): void {
  // The executor is not at fault if a caller gave up. Direct commits would only add to its load.
  if (calls.some(({ isAbandoned }) => isAbandoned)) return;
  for (const call of calls) call.postsLeft = Math.max(0, call.postsLeft - 1);
}

export class Posts {
  readonly #options: RunnerOptions;
  readonly #role: Role;
  readonly #messages: Messages;
  readonly #pollDelay = new PollDelay();
  #waiting: Waiting | undefined;

  constructor(options: RunnerOptions, role: Role, messages: Messages) {
    this.#options = options;
    this.#role = role;
    this.#messages = messages;
  }

  /** Handles a notification about a post. Without `answer`, the client asks the backend. */
  onAnswered(sequence: number, answer: string | undefined): void {
    if (this.#waiting?.post.sequence !== sequence) return;
    this.#waiting.answer ??= answer;
    this.alert();
  }

  /** Makes the client check its post at once. */
  alert(): void {
    if (this.#waiting === undefined) return;
    this.#waiting.isAlerted = true;
    this.#waiting.wake?.();
  }

  onAbandoned(call: OwnCall): void {
    if (this.#waiting?.calls.includes(call) === true) this.alert();
  }

  /** Posts the first of the calls that `take` returns. Finishes those that the executor has run. */
  async attempt(take: () => readonly OwnCall[]): Promise<void> {
    const { clock } = this.#options;
    const beganAt = clock.monotonicMs();
    try {
      const isPosted = await this.#post(take);
      this.#role.noteRoundTrip(clock.monotonicMs() - beganAt);
      const waiting = this.#waiting;
      if (waiting === undefined) return;
      const answer = isPosted ? await this.#awaitAnswer(waiting, beganAt) : undefined;
      if (answer !== undefined) this.#role.noteAnswer(clock.monotonicMs() - beganAt);
      const { post, calls } = waiting;
      this.#deliver(calls, answer ?? (await this.#messages.withdraw(post, calls)));
    } finally {
      this.#waiting = undefined;
    }
  }

  /** Sets `#waiting` if a post may be stored. Returns true if it certainly is. */
  #post(take: () => readonly OwnCall[]): Promise<boolean> {
    const { backend } = this.#options;
    return backend.withLink(async (link) => {
      const calls = take();
      if (calls.length === 0) return false;
      const lifeMs = POST_MS_MAX * this.#role.sharedSlowness;
      const message = this.#messages.next(calls, lifeMs);
      const post = { caller: backend.caller, calls: encodeCalls(calls), ...message };
      const setSent = (isSent: boolean): void => {
        this.#waiting = isSent ? { post, calls, lifeMs } : undefined;
        for (const { state } of calls) state.sent = isSent;
      };
      setSent(true);
      try {
        const term = await link.post(post);
        this.#role.observe(term);
        if (term === undefined) {
          setSent(false);
          countUnanswered(calls);
        }
        return term !== undefined;
      } catch (error) {
        if (error instanceof Interrupted && error.mayTakeEffect) return false;
        setSent(false);
        throw error;
      }
    });
  }

  /** Returns undefined if the post should be withdrawn. */
  async #awaitAnswer(waiting: Waiting, beganAt: number): Promise<string | undefined> {
    const { backend, clock } = this.#options;
    const { post, calls } = waiting;
    for (;;) {
      if (waiting.isAlerted !== true) await this.#pause(waiting, beganAt);
      waiting.isAlerted = false;
      if (waiting.answer !== undefined) return waiting.answer;
      if (calls.some(({ isOver }) => isOver) || !backend.canUseExecutor) return undefined;
      const askedAt = clock.monotonicMs();
      const found = await backend.withLink((link) => link.inquire(post)).catch(() => undefined);
      if (found === undefined) return undefined;
      this.#pollDelay.notePoll(clock.monotonicMs() - askedAt);
      this.#role.observe(found.term);
      if (found.answer !== undefined) return found.answer;
      const hasExpired = backend.now() > post.until;
      if (hasExpired && clock.monotonicMs() - beganAt >= waiting.lifeMs)
        for (const call of calls) call.postsLeft = 0;
      if (hasExpired || !found.isWaiting) return undefined;
      await this.#tryTakeOver();
      if (!this.#role.isServed) return waiting.answer;
    }
  }

  /** Claims the role if that is due. The post stays, so a slow executor can still answer it. */
  async #tryTakeOver(): Promise<void> {
    const claim = this.#role.takeOver;
    if (claim === undefined) return;
    const request = { since: 0, scans: [], rescans: [], claim };
    const snapshot = await this.#options.backend
      .withLink((link) => link.sync(request, false))
      .catch(() => undefined);
    if (snapshot !== undefined) this.#role.observe(snapshot.term);
  }

  async #pause(waiting: Waiting, beganAt: number): Promise<void> {
    const { backend, clock } = this.#options;
    const growingMs = POLL_MS_MIN + (clock.monotonicMs() - beganAt) / 2;
    const pollMs = Math.min(Math.max(growingMs, this.#pollDelay.ms), POLL_MS_MAX);
    const pauseMs = Math.min(
      this.#role.patienceMs,
      backend.isNotified ? Infinity : Math.ceil(pollMs),
    );
    let cancel: Cancel | undefined;
    await new Promise<void>((wake) => {
      waiting.wake = wake;
      cancel = clock.after(pauseMs, wake);
    });
    cancel?.();
  }

  #deliver(calls: readonly OwnCall[], answer: string | undefined): void {
    if (answer === undefined) return countUnanswered(calls);
    const replies = decodeAnswer(answer);
    calls.forEach((call, at) => {
      const reply = replies[at];
      const isUnknown = reply?.ok === false && reply.failure.code === "PROCEDURE_UNKNOWN";
      // An executor of another release cannot run this call, so this client runs it itself.
      if (isUnknown || replies.length === 0) call.postsLeft = 0;
      if (reply === undefined || isUnknown) call.state.sent = false;
      else call.finish(reply);
    });
  }
}
