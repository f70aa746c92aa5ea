/**
 * Decides when a client becomes the executor and when it stops. These decisions affect only speed:
 * any number of clients may act as the executor at once.
 *
 * - A client claims the role when its commits often contend with those of other clients.
 * - A client takes the role over from an executor that is silent, or much busier than itself.
 * - A client without notifications counts as busy, because it must poll for posts.
 * - A client without notifications takes the role only under steady load. It may be a serverless
 *   function that is paused between calls.
 * - The executor resigns when few clients write, or when its own process has stopped writing.
 * - The timeouts grow with commit latency, so that equally slow clients keep one executor.
 * - They also grow after frequent take-overs, because a new executor must first fill its mirror.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Claim, ExecutorBackend, Term } from "./port.ts";

/** An executor that has not renewed its term for this long is replaced. */
const SILENCE_MS = 400;
/**
 * A client's slowness multiplies its timeouts. It starts at 1, and grows by 1 for each `COMMIT_MS`
 * that the client's last commit or round trip took.
 */
const COMMIT_MS = 150;
const SLOWNESS_MAX = 25;
/** Each term that ends in a take-over before this time adds 1 to the slowness, up to the maximum. */
const SHORT_TERM_MS = 1_500;
const SHORT_TERMS_MAX = 4;
/** Short terms count until no take-over has happened for this long. */
const CALM_MS = 10_000;
/** An executor whose timers run this late is replaced by a client with a quarter of its lag. */
const BUSY_LAG_MS = 25;
/**
 * A client that is short of CPU would not be a better executor, so its slowness is at least its
 * event-loop lag in units of `stepMs`, up to `slownessMax`. A lag of `belowMs` or more comes from
 * pauses, and does not count.
 */
const STARVED = { stepMs: 4, belowMs: 80, slownessMax: 4 };
/**
 * A wait for the commit lock counts as one contended commit for each `WAIT_MS`. Counting only
 * commits is not enough, because a client that is short of CPU makes few of them.
 */
const WAIT_MS = 50;
/** A client's load is steady unless it had no call for `IDLE_MS` within the last `STEADY_MS`. */
const IDLE_MS = 50;
const STEADY_MS = 1_000;
const LAG_SAMPLE_MS = 50;
/** Including messages and mirror updates, a round takes about this multiple of its calls' time. */
const WORK_FACTOR = 3;
/** The lag rises quickly and falls slowly, so a client that blocks now and then stays busy in between. */
const LAG_RISE_MS = 1_000;
const LAG_FALL_MS = 10_000;
/** The executor resigns when its own process has not written for this long, so that it can exit. */
const UNUSED_MS = 5_000;
/** After a round has failed for good, a client does not claim the role for this long. */
const REST_MS = 10_000;

export interface RolePolicy {
  readonly periodMs: number;
  /** A client claims the role after this many contended commits in one period. */
  readonly claimsAt: number;
  /**
   * The executor resigns if the writing client changes fewer times than this in one period. With 0,
   * it never resigns for lack of writes.
   */
  readonly resignsBelow: number;
}

export const WHEN_CONTENDED: RolePolicy = { periodMs: 1_000, claimsAt: 8, resignsBelow: 10 };
/** The client posts to an executor if there is one, but never takes the role. */
export const NEVER: RolePolicy = { ...WHEN_CONTENDED, claimsAt: Infinity };

/** AWS Lambda and Vercel freeze a process after each response, so it must not serve the others. */
export function policyFor(env: Readonly<Record<string, string | undefined>>): RolePolicy {
  return env["AWS_LAMBDA_FUNCTION_NAME"] || env["VERCEL_REGION"] ? NEVER : WHEN_CONTENDED;
}

export class Role {
  readonly #backend: ExecutorBackend;
  readonly #caller: string;
  readonly #clock: Clock;
  readonly #policy: RolePolicy;
  #term: Term | undefined;
  #takenOverAt = -Infinity;
  #shortTerms = 0;
  #periodBeganAt = -Infinity;
  #contended = 0;
  #writerChanges = 0;
  #lastWriter: string | undefined;
  #wroteAt = -Infinity;
  #restsUntil = -Infinity;
  #steadyAt = -Infinity;
  #lagMs = 0;
  #samplesUntil = -Infinity;
  #isSampling = false;
  #workMs = 0;
  #commitMs = 0;
  #roundTripMs = 0;

  /** The timers of `clock` must not keep the process alive. */
  constructor(backend: ExecutorBackend, clock: Clock, policy: RolePolicy) {
    this.#backend = backend;
    this.#caller = backend.caller;
    this.#clock = clock;
    this.#policy = policy;
  }

  /** True if this client held the term when it last heard from the backend. */
  get isHeld(): boolean {
    return this.#term?.holder === this.#caller;
  }

  /** True if another client held the term, even a silent or busy one. */
  get isTaken(): boolean {
    return this.#term !== undefined && !this.isHeld;
  }

  /** True if another client is the executor, and this client has no reason to replace it. */
  get isServed(): boolean {
    const term = this.#term;
    if (term === undefined || this.isHeld || this.patienceMs === 0) return false;
    return !(this.#canClaim && term.lagMs >= Math.max(BUSY_LAG_MS, 4 * this.#shownLagMs));
  }

  /** The time left until the executor counts as silent, as of the last reply with its term. */
  get patienceMs(): number {
    return Math.max(0, SILENCE_MS * this.sharedSlowness - (this.#term?.silentMs ?? Infinity));
  }

  /**
   * The smaller slowness of this client and the executor. A fast client therefore does not wait
   * longer for a slow executor.
   */
  get sharedSlowness(): number {
    return Math.min(this.#shownSlowness, this.#term?.slowness ?? 1);
  }

  /** True if this client's last commit or round trip took `COMMIT_MS` or longer. */
  get areCommitsSlow(): boolean {
    return this.#measuredSlowness > 1;
  }

  /** The claim with which the executor renews its term. */
  get renewal(): Claim | undefined {
    return this.isHeld ? this.#claim(this.#caller, 0) : undefined;
  }

  /** The claim with which this client should take the role from another one, if any. */
  get takeOver(): Claim | undefined {
    if (this.#term === undefined || this.isHeld || this.isServed || !this.#canClaim)
      return undefined;
    return this.#claim(
      this.#term.holder,
      this.patienceMs === 0 ? SILENCE_MS * this.sharedSlowness : 0,
    );
  }

  /** The claim with which this client should become the executor, if any. */
  get bid(): Claim | undefined {
    if (this.#term !== undefined || !this.#canClaim) return this.takeOver;
    const contended = this.#clock.monotonicMs() < this.#periodEndsAt ? this.#contended : 0;
    return contended >= this.#policy.claimsAt ? this.#claim(this.#caller, 0) : undefined;
  }

  observe(term: Term | undefined): void {
    const wasHeld = this.isHeld;
    if (term !== undefined && this.#term !== undefined && term.holder !== this.#term.holder)
      this.#noteTakeOver();
    this.#term = term;
    if (this.isHeld !== wasHeld) this.#beginPeriod();
    this.#samplesUntil = this.#clock.monotonicMs() + LAG_RISE_MS;
    if (!this.#isSampling) this.#sampleLag();
  }

  /** Notes how long the backend took to commit or refuse a round. */
  noteCommit(durationMs: number): void {
    this.#commitMs = durationMs;
    this.#roundTripMs = Math.min(this.#roundTripMs, durationMs);
  }

  /** Notes the time of a request that needs no flush. */
  noteRoundTrip(durationMs: number): void {
    this.#roundTripMs = durationMs;
  }

  /** Notes how long a post waited for its answer, which is an upper bound for the commit time. */
  noteAnswer(durationMs: number): void {
    this.#commitMs = Math.min(this.#commitMs, durationMs);
  }

  /** Notes a commit that had to wait for another client, or that another client made fail. */
  noteContention(waitedMs: number): void {
    if (!this.isHeld && this.#clock.monotonicMs() >= this.#periodEndsAt) this.#beginPeriod();
    this.#contended += this.#weightOf(waitedMs);
  }

  /** Notes that a round has committed writes of `caller`. Long rounds are few, so they count more. */
  noteWriter(caller: string, roundMs: number): void {
    if (caller !== this.#lastWriter) this.#writerChanges += this.#weightOf(roundMs);
    this.#lastWriter = caller;
    if (caller === this.#caller) this.#wroteAt = this.#clock.monotonicMs();
  }

  /** Notes time spent on calls. It does not count as lag, because any executor would spend it. */
  noteWork(durationMs: number): void {
    this.#workMs += WORK_FACTOR * durationMs;
  }

  /** Notes that a call has begun after this client had none for `durationMs`. */
  noteIdle(durationMs: number): void {
    if (durationMs >= IDLE_MS) this.#steadyAt = this.#clock.monotonicMs() + STEADY_MS;
  }

  /** Makes the executor resign, because its round has failed or was too slow, and would do so again. */
  noteError(): void {
    this.#restsUntil = this.#clock.monotonicMs() + REST_MS;
  }

  /**
   * Reports whether the executor should resign now. An executor with a backlog may also see few
   * writes, but that does not mean that it is idle.
   */
  review(waitingPosts: number, waitingCalls: number): boolean {
    const now = this.#clock.monotonicMs();
    const { resignsBelow } = this.#policy;
    if (!this.#canServe) return true;
    if (now < this.#periodEndsAt || resignsBelow === 0) return false;
    const hasBacklog = waitingPosts > 1;
    if (now - this.#wroteAt > UNUSED_MS * this.#slowness) return !hasBacklog || waitingCalls === 0;
    // With slow commits, a period may end before another client has been able to post.
    const awaitsPosts = this.areCommitsSlow && this.#wroteAt > this.#periodBeganAt;
    if (this.#writerChanges < resignsBelow && !awaitsPosts) return !hasBacklog;
    this.#beginPeriod();
    return false;
  }

  get #shownLagMs(): number {
    return Math.max(this.#lagMs, this.#backend.isNotified ? 0 : BUSY_LAG_MS);
  }

  get #shownSlowness(): number {
    const steps = this.#lagMs < STARVED.belowMs ? Math.floor(this.#lagMs / STARVED.stepMs) : 0;
    return Math.max(this.#slowness, Math.min(steps, STARVED.slownessMax));
  }

  get #slowness(): number {
    return Math.max(this.#measuredSlowness, this.#recentShortTerms + 1);
  }

  get #measuredSlowness(): number {
    const durationMs = Math.max(this.#commitMs, this.#roundTripMs);
    return Math.min(Math.floor(durationMs / COMMIT_MS) + 1, SLOWNESS_MAX);
  }

  get #recentShortTerms(): number {
    return this.#clock.monotonicMs() - this.#takenOverAt < CALM_MS ? this.#shortTerms : 0;
  }

  /** Ignores the slowness from take-overs. Otherwise an idle executor would resign late. */
  get #periodEndsAt(): number {
    return this.#periodBeganAt + this.#policy.periodMs * this.#measuredSlowness;
  }

  get #canServe(): boolean {
    return this.#policy.claimsAt < Infinity && this.#clock.monotonicMs() >= this.#restsUntil;
  }

  get #canClaim(): boolean {
    const isSteady = this.#clock.monotonicMs() >= this.#steadyAt;
    return this.#canServe && (this.#backend.isNotified || isSteady);
  }

  #weightOf(durationMs: number): number {
    return Math.max(this.#slowness, durationMs / WAIT_MS);
  }

  #claim(replaces: string, ifSilentMs: number): Claim {
    return {
      replaces,
      ifSilentMs,
      lagMs: Math.round(this.#shownLagMs),
      slowness: this.#shownSlowness,
    };
  }

  #noteTakeOver(): void {
    const now = this.#clock.monotonicMs();
    const wasShort = now - this.#takenOverAt < SHORT_TERM_MS * this.#slowness;
    this.#shortTerms = Math.min(this.#recentShortTerms + (wasShort ? 1 : 0), SHORT_TERMS_MAX);
    this.#takenOverAt = now;
  }

  #beginPeriod(): void {
    this.#periodBeganAt = this.#clock.monotonicMs();
    this.#contended = this.#writerChanges = 0;
  }

  /** Keeps a moving average of how late a timer fires, while this client sends requests. */
  #sampleLag(): void {
    const beganAt = this.#clock.monotonicMs();
    this.#isSampling = beganAt < this.#samplesUntil;
    if (!this.#isSampling) return;
    this.#workMs = 0;
    this.#clock.after(LAG_SAMPLE_MS, () => {
      const elapsedMs = this.#clock.monotonicMs() - beganAt;
      // One long pause must not count for minutes.
      const lateMs = Math.min(LAG_RISE_MS, Math.max(0, elapsedMs - LAG_SAMPLE_MS - this.#workMs));
      const memoryMs = lateMs > this.#lagMs ? LAG_RISE_MS : LAG_FALL_MS;
      this.#lagMs += Math.min(1, elapsedMs / memoryMs) * (lateMs - this.#lagMs);
      this.#sampleLag();
    });
  }
}
