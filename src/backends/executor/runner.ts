/**
 * Runs a client's procedure calls on a backend that cannot run them itself. The calls wait in one
 * queue. At most one post and one round carry them at a time.
 *
 * Without contention, the client commits its calls directly (`rounds.ts`). Under contention, one
 * client becomes the executor (`role.ts`). The others post their calls to it (`posts.ts`), and it
 * commits the calls of all clients together. Calls on independent keys can bypass it (`bypass.ts`).
 * Renewals get rounds of their own first, because a post can take several rounds of the executor.
 *
 * Invariants:
 * - I1 A call takes effect at most once. A call that fails with a definite error has no effect.
 * - I2 Calls of one procedure run in the order in which they were made. Only renewals go first.
 * - I3 An executor without work does not keep the process alive.
 */
import type { Bytes } from "../../base/bytes.ts";
import { asFailure, type Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { idle, type Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { ProcedureSet } from "../../contract/procedure.ts";
import type { RunRequest } from "../../contract/requests.ts";
import type { Send } from "../send-queue/call.ts";
import { Bypass } from "./bypass.ts";
import { firesDeadline, type OwnCall, OwnCalls } from "./calls.ts";
import { inDoubt, Messages, PAUSES } from "./messages.ts";
import { Interrupted, type ExecutorBackend, type Post } from "./port.ts";
import { canPost, Posts, POSTS_MAX } from "./posts.ts";
import { Role, type RolePolicy } from "./role.ts";
import { Rounds } from "./rounds.ts";

/** The maximum number of this client's calls in one message. A long round would delay heartbeats. */
const CALLS_MAX = 128;
const ARGS_BYTES_MAX = 1 << 20;
/** An idle executor renews its term this often. Without `announcesPosts`, it polls sooner. */
const LOOK_MS_MAX = 64;
/** The longest pause of an executor that gets no notifications. */
const UNNOTIFIED_LOOK_MS_MAX = 16;
/** The first round of a renewal often only brings the mirror up to date. */
const RENEWAL_ROUNDS = 2;

/** A bypass is a round that takes no posts, and neither the role nor the commit lock. */
type Way = "post" | "round" | "bypass";

export interface RunnerOptions {
  readonly backend: ExecutorBackend;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
  /** The procedures that clients run for each other. Any other runs only in its caller's process. */
  readonly procedures: ProcedureSet;
  readonly policy: RolePolicy;
}

export class Runner {
  readonly #options: RunnerOptions;
  readonly #role: Role;
  readonly #rounds: Rounds;
  readonly #posts: Posts;
  readonly #bypass: Bypass;
  readonly #calls = new OwnCalls();
  /** The renewals that have not had their own rounds yet. If those fail, they join `#calls`. */
  readonly #renewals = new Set<OwnCall>();
  #running: Promise<void> | undefined;
  #lastCallEndedAt: number | undefined;
  #isClosing = false;
  /** Set while the executor waits for work. */
  #wake: (() => void) | undefined;
  /** Set while the client only waits for the answer to its post. */
  #wakeBesidePost: (() => void) | undefined;
  /** True if a post was announced while the executor was busy. */
  #isNudged = false;
  /**
   * The calls that remain from a message in which another call timed out or was aborted. That can
   * cancel the whole message, so the next message carries only these calls. Otherwise new calls
   * with short timeouts could cancel every message.
   */
  #survivors: readonly OwnCall[] | undefined;

  constructor(options: RunnerOptions) {
    const messages = new Messages(options);
    this.#options = options;
    this.#role = new Role(options.backend, idle(options.clock), options.policy);
    this.#bypass = new Bypass(options.clock, options.backend.bypassing);
    this.#rounds = new Rounds(options, this.#role, messages, this.#bypass);
    this.#posts = new Posts(options, this.#role, messages);
  }

  /** Takes a call of `Keyspace.run` from the send queue. */
  readonly send: Send = (outgoing) => {
    const { clock, procedures } = this.#options;
    const { procedure, deadline } = outgoing;
    const { procedure: name, args, prefix = "" as Bytes } = outgoing.request as RunRequest;
    const call: OwnCall = {
      name,
      procedure,
      prefix,
      args,
      deadline,
      lateAt: deadline - outgoing.timeoutMs / 2,
      isRenewal: outgoing.priority === "renew",
      state: outgoing,
      postsLeft: procedures.get(name)?.run === procedure?.run ? POSTS_MAX : 0,
      isOver: false,
      isAbandoned: false,
      finish: (reply) => {
        this.#remove(call);
        outgoing.done(reply);
      },
    };
    if (!this.#hasCalls && this.#lastCallEndedAt !== undefined)
      this.#role.noteIdle(clock.monotonicMs() - this.#lastCallEndedAt);
    (call.isRenewal ? this.#renewals : this.#calls).add(call);
    this.#wake?.();
    if (call.isRenewal || this.#bypass.allows(call)) this.#wakeBesidePost?.();
    this.#running ??= this.#work();
    return () => this.#abandon(call);
  };

  /** Handles the notification that a post was stored. It may include the post. */
  onPosted(post: Post | undefined): void {
    if (this.#wake !== undefined && post !== undefined && !this.#rounds.hasPosts)
      this.#rounds.setPosts([post]);
    else this.#isNudged = true;
    this.#wake?.();
  }

  /** Handles the notification that a post was answered, or that its executor has resigned. */
  onAnswered(sequence: number, answer: string | undefined): void {
    this.#posts.onAnswered(sequence, answer);
  }

  /** Call it when notifications may have been missed. */
  onMissedNotifications(): void {
    this.#posts.alert();
  }

  /** Resigns, and resolves when no call is left. */
  async drain(): Promise<void> {
    this.#isClosing = true;
    this.#wake?.();
    await this.#running;
  }

  /** Fails every call with `reason`, which must be definite. Calls that were sent fail as indefinite. */
  end(reason: Failure): void {
    for (const { state, finish } of [...this.#renewals, ...this.#calls])
      finish({ ok: false, failure: state.sent ? { ...reason, outcome: "indefinite" } : reason });
  }

  get #hasCalls(): boolean {
    return this.#calls.size + this.#renewals.size > 0;
  }

  #abandon(call: OwnCall): void {
    call.isAbandoned = true;
    this.#remove(call);
    this.#posts.onAbandoned(call);
  }

  #remove(call: OwnCall): void {
    call.isOver = true;
    this.#renewals.delete(call);
    this.#calls.delete(call);
    this.#lastCallEndedAt = this.#options.clock.monotonicMs();
  }

  async #work(): Promise<void> {
    const { backend, clock, entropy } = this.#options;
    const backoff = new Backoff({ clock: idle(clock), entropy }, PAUSES);
    let lookMs = 1;
    do {
      if (this.#hasCalls || this.#rounds.hasPosts || this.#isNudged) lookMs = 1;
      else {
        await this.#awaitWork(backend.announcesPosts === true ? LOOK_MS_MAX : lookMs);
        lookMs = Math.min(2 * lookMs, backend.isNotified ? LOOK_MS_MAX : UNNOTIFIED_LOOK_MS_MAX);
      }
      this.#isNudged = false;
      try {
        await this.#step(backoff);
        backoff.reset();
      } catch {
        await backoff.pause();
      }
    } while (this.#hasCalls || this.#role.isHeld);
    this.#running = undefined;
  }

  async #awaitWork(pauseMs: number): Promise<void> {
    let cancel = (): void => {};
    await new Promise<void>((wake) => {
      this.#wake = wake;
      cancel = this.#options.clock.after(pauseMs, wake, { idle: true });
    });
    this.#wake = undefined;
    cancel();
  }

  /** Sends one post or attempts one round. Rejects if the next attempt should wait. */
  async #step(backoff: Backoff): Promise<void> {
    const { canUseExecutor } = this.#options.backend;
    const role = this.#role;
    if (
      role.isHeld &&
      (this.#isClosing || !canUseExecutor || role.review(this.#rounds.postCount, this.#calls.size))
    )
      return await this.#resign();
    if (this.#renewals.size > 0) {
      await this.#renew();
      if (this.#calls.size === 0 && !this.#rounds.hasPosts) return;
    }
    this.#bypass.review(role.areCommitsSlow);
    const first = this.#bypass.firstForExecutor(this.#calls);
    if (canPost(first, role, this.#options))
      return await this.#bypassDuring(this.#send("post"), backoff);
    await this.#send(first === undefined && role.isTaken && canUseExecutor ? "bypass" : "round");
  }

  /** Commits the calls that need no executor, until `posting` has ended. */
  async #bypassDuring(posting: Promise<void>, backoff: Backoff): Promise<void> {
    const post = { hasEnded: false };
    const end = (): void => {
      post.hasEnded = true;
      this.#wakeBesidePost?.();
    };
    posting.then(end, end);
    while (!post.hasEnded) {
      if (this.#renewals.size > 0) await this.#renew().catch(() => backoff.pause());
      if (this.#bypass.take(this.#calls, 1).length > 0)
        await this.#send("bypass").catch(() => backoff.pause());
      else if (this.#renewals.size === 0 && !post.hasEnded)
        await new Promise<void>((wake) => (this.#wakeBesidePost = wake));
      this.#wakeBesidePost = undefined;
    }
    await posting;
  }

  /** Commits the oldest renewals without other calls and posts, whose reads and conflicts would delay them. */
  async #renew(): Promise<void> {
    const renewals = this.#oldestRenewals();
    const left = (): OwnCall[] => renewals.filter(({ isOver }) => !isOver);
    try {
      for (let round = 0; round < RENEWAL_ROUNDS && left().length > 0; round++)
        await this.#attempt("bypass", () => fitting(left()));
    } finally {
      for (const call of left()) {
        this.#renewals.delete(call);
        this.#calls.add(call);
      }
    }
  }

  #oldestRenewals(): OwnCall[] {
    return this.#renewals.values().take(CALLS_MAX).toArray();
  }

  /** Sends the next calls in their order. */
  async #send(way: Way): Promise<void> {
    const beganAt = this.#options.clock.monotonicMs();
    const isBypassing = way === "bypass";
    let taken: readonly OwnCall[] = [];
    const take = (): readonly OwnCall[] => {
      const next = isBypassing
        ? this.#bypass.take(this.#calls, CALLS_MAX)
        : this.#take(way === "post");
      taken = fitting(next);
      return taken;
    };
    try {
      await this.#attempt(way, take);
    } finally {
      if (isBypassing) this.#bypass.noteRound(taken, beganAt);
      else this.#noteSurvivors(taken);
      if (taken.some((call) => call.isOver && firesDeadline(call))) this.#moveDeadlinesToBack();
    }
  }

  /** Sends one post or round. It calls `choose` when the link is free, so that later calls can join. */
  async #attempt(way: Way, choose: () => readonly OwnCall[]): Promise<void> {
    const { backend, label } = this.#options;
    const role = this.#role;
    const posts = way === "post";
    const isBypassing = way === "bypass";
    const wasHeld = role.isHeld;
    let taken: readonly OwnCall[] = [];
    const take = (): readonly OwnCall[] => (taken = choose());
    if (posts) this.#rounds.forgetRefusals();
    try {
      if (posts) return await this.#posts.attempt(take);
      const recover = await backend.withLink((link) =>
        this.#rounds.attempt(link, take(), isBypassing),
      );
      await recover?.();
    } catch (error) {
      if (error instanceof Interrupted) throw error;
      // For example, an answer was unreadable. Its calls may have run, so they must not run again.
      for (const { state, finish } of taken)
        if (state.sent) finish({ ok: false, failure: inDoubt(error, label) });
      // Another client's call may be the cause, so an executor resigns and retries its own calls.
      if (wasHeld || role.isHeld) role.noteError();
      else if (posts) for (const call of taken) call.postsLeft = 0;
      else for (const call of taken) call.finish({ ok: false, failure: asFailure(error, label) });
      throw error;
    }
  }

  /** A round has fired deadlines. If the remaining ones stayed in front, they could starve the user's calls. */
  #moveDeadlinesToBack(): void {
    for (const call of [...this.#calls].filter(firesDeadline)) {
      this.#calls.delete(call);
      this.#calls.add(call);
    }
  }

  #noteSurvivors(taken: readonly OwnCall[]): void {
    const now = this.#options.clock.monotonicMs();
    const left = taken.filter((call) => !call.isOver && !this.#renewals.has(call));
    const spoilers = taken.filter(({ isAbandoned, deadline }) => isAbandoned || deadline <= now);
    // Leave out the calls that share an order with a late or aborted call. They would probably time
    // out soon too, and cancel one message after another.
    const patient = left.filter(
      (call) => !spoilers.some((each) => this.#bypass.areOrdered(each, call)),
    );
    const next = patient.length > 0 ? patient : left;
    const goesOn = this.#survivors !== undefined && left.length > 0;
    const isNeeded = left.length > 0 || this.#rounds.hasPosts;
    this.#survivors = (spoilers.length > 0 && isNeeded) || goesOn ? next : undefined;
  }

  /** Returns the oldest calls. For a post, it stops at the first call that cannot be posted. */
  #take(forPost: boolean): readonly OwnCall[] {
    // Renewals may have come while the message waited for the link. In a post, they would wait too long.
    const takesRenewals = !forPost && this.#survivors === undefined;
    const calls = takesRenewals ? this.#oldestRenewals() : [];
    for (const call of this.#survivors ?? this.#calls) {
      if (call.isOver || (forPost && this.#bypass.allows(call))) continue;
      if (calls.length === CALLS_MAX || (forPost && call.postsLeft === 0)) break;
      calls.push(call);
    }
    return calls;
  }

  /** Makes one attempt. If it fails, the term runs out. */
  async #resign(): Promise<void> {
    this.#role.observe(undefined);
    this.#rounds.setPosts([]);
    await this.#options.backend.withLink((link) => link.resign());
  }
}

/** Returns the first calls that fit into one message, and at least one. */
function fitting(calls: readonly OwnCall[]): readonly OwnCall[] {
  let bytes = 0;
  return calls.filter((call, at) => {
    bytes += call.args.length;
    return at === 0 || bytes <= ARGS_BYTES_MAX;
  });
}
