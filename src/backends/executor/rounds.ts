/**
 * Runs calls on the mirror and commits their writes in rounds. A round has this client's calls.
 * While the client is the executor, it also has the posts of the other clients.
 *
 * Invariants:
 * - I1 A reply reflects the store at one point after its call began. Either a round has committed
 *   with it, or its call wrote nothing and read a snapshot that was requested after the call began.
 * - I2 A round commits only if the store still has the state that its calls saw. Safety therefore
 *   does not depend on who the executor is, or on the commit lock.
 * - I3 A round whose outcome is unknown is withdrawn before its calls run again.
 * - I4 A round that is sent has no call that has timed out or was aborted.
 *
 * Cost: one round trip if the mirror has the reads, or if its guesses are right. Otherwise one more
 * for each level of dependent reads. Under the commit lock, a round takes two.
 *
 * Source: Kung and Robinson, On Optimistic Methods for Concurrency Control (TODS 1981). Hendler et
 * al., Flat Combining and the Synchronization-Parallelism Tradeoff (SPAA 2010).
 */
import { asFailure } from "../../base/errors.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import type { Reply } from "../../contract/requests.ts";
import type { Bypass } from "./bypass.ts";
import { decodeCalls, encodeAnswer, type Call, type OwnCall } from "./calls.ts";
import { Evaluation, type Outcome, type Read } from "./evaluation.ts";
import { GoneRows } from "./gone-rows.ts";
import { Headroom } from "./headroom.ts";
import type { Messages } from "./messages.ts";
import { Mirror } from "./mirror.ts";
import {
  Interrupted,
  type Link,
  type Post,
  type Round,
  type Snapshot,
  type SyncRequest,
  type Verdict,
  type Write,
} from "./port.ts";
import { canPost } from "./posts.ts";
import { scansFor, sequentialScans } from "./read-ahead.ts";
import type { Role } from "./role.ts";
import type { RunnerOptions } from "./runner.ts";

/**
 * A round above these sizes relies on no guesses. With more reads, it also sends no read conditions,
 * because an occasional retry costs less than checking them.
 */
const SMALL_READS = 256;
const SMALL_BYTES = 64 << 10;
/** A round with headroom lists its reads up to this multiple of those sizes. */
const HEADROOM_SIZES = 16;
/** After two refusals within this many commits, `LOCKED_ROUNDS` rounds take the commit lock first. */
const REFUSALS_APART = 4;
const LOCKED_ROUNDS = 16;
/** An attempt takes the commit lock after this many snapshots that make the mirror forget its reads. */
const RESETS_MAX = 3;
/** After this many fetches, an executor takes no new posts, and no longer puts off the commit lock. */
const FETCHES_MAX = 8;
/**
 * After evaluating for this long, a round leaves the remaining posts for a later round. Otherwise
 * other clients could consider the executor unresponsive and take over its role.
 */
const EVALUATION_MS = 80;
/** Bounds the life of a round whose calls have no timeout. */
const ROUND_MS_MAX = 60_000;

interface Posted {
  readonly post: Post;
  readonly calls: readonly Call[];
}

/** The calls of an attempt, and a time at which all of them had begun. */
interface Input {
  readonly calls: readonly OwnCall[];
  /** A post that does not fit into the round is removed. */
  readonly posted: Set<Posted>;
  readonly now: number;
}

/** An evaluation, with its outcomes sorted by client. */
interface Plan {
  readonly evaluation: Evaluation;
  readonly headroom: number;
  readonly own: readonly (Outcome & { readonly call: OwnCall })[];
  readonly posts: readonly { readonly post: Post; readonly outcomes: readonly Outcome[] }[];
  /** False if the plan neither writes nor answers. */
  readonly needsCommit: boolean;
}

/** Finds out whether an interrupted round has committed, and finishes its calls if so. */
export type Recovery = () => Promise<void>;

export class Rounds {
  readonly #options: RunnerOptions;
  readonly #role: Role;
  readonly #messages: Messages;
  readonly #bypass: Bypass;
  readonly #goneRows: GoneRows;
  readonly #headroom = new Headroom();
  readonly #mirror = new Mirror();
  #posted: readonly Posted[] = [];
  /** True if a snapshot has listed the posts. The mirror is then newer than their calls. */
  #areListed = false;
  #lockedRounds = 0;
  #commitsSinceRefusal = Infinity;
  /** True after a refusal, until the next calls finish. */
  #wasRefused = false;
  /** Alternates, so that neither own calls nor posts can fill every round. */
  #ownFirst = false;
  #now = 0;
  #attemptBeganAt = 0;
  /** The time of the last attempt that sent a round. */
  #roundMs = 0;
  /** True while the attempt bypasses the executor. It then takes neither the role nor the lock. */
  #isBypassing = false;

  constructor(options: RunnerOptions, role: Role, messages: Messages, bypass: Bypass) {
    this.#bypass = bypass;
    this.#goneRows = new GoneRows(options.clock);
    this.#options = options;
    this.#role = role;
    this.#messages = messages;
  }

  get hasPosts(): boolean {
    return this.#posted.length > 0;
  }

  get postCount(): number {
    return this.#posted.length;
  }

  /** Replaces the posts for the next round. */
  setPosts(posts: readonly Post[], areListed = false): void {
    this.#areListed = areListed;
    const idOf = ({ caller, sequence }: Post): string => `${caller} ${sequence}`;
    const known = new Map(this.#posted.map((each) => [idOf(each.post), each]));
    this.#posted = posts.map((post) => {
      const same = known.get(idOf(post));
      if (same !== undefined) return same;
      return { post, calls: decodeCalls(post.calls, this.#options.procedures) };
    });
  }

  /** Refusals from before an election are no reason to take the commit lock. */
  forgetRefusals(): void {
    this.#lockedRounds = 0;
    this.#commitsSinceRefusal = Infinity;
  }

  /** Makes one attempt to finish the first of `calls`, and to answer the posts. */
  async attempt(
    link: Link,
    calls: readonly OwnCall[],
    isBypassing: boolean,
  ): Promise<Recovery | undefined> {
    this.#isBypassing = isBypassing;
    let isFresh = false;
    let isLocked = false;
    let fetches = 0;
    let resets = 0;
    this.#ownFirst = !this.#ownFirst;
    this.#attemptBeganAt = this.#options.clock.monotonicMs();
    // Claim the role before requesting the commit lock. Clients whose claim fails then post their
    // calls. If they queued for the lock, they would delay the new executor until it seemed silent.
    const bid = this.#options.backend.canUseExecutor && !isBypassing ? this.#role.bid : undefined;
    // A new client first needs the store's time from a reply.
    if (bid !== undefined || !Number.isFinite(this.#options.backend.now())) {
      this.#observe(await link.sync({ ...this.#request([], []), claim: bid }, false));
      isFresh = true;
    }
    for (let input = this.#input(calls); ;) {
      const plan = this.#plan(input);
      const { misses, reads } = plan.evaluation;
      if (isFresh && isComplete(plan)) return this.#finish(plan, -plan.headroom);
      if (isFresh && !isBypassing && this.#shouldYield(calls, isLocked && bid === undefined))
        return undefined;
      if (isBypassing && resets >= RESETS_MAX) return undefined;
      // The executor cannot renew its term under the lock. So it fetches first, or it would seem silent.
      const mayLock =
        !isBypassing && !(this.#role.isHeld && misses.length > 0 && fetches < FETCHES_MAX);
      const isContended = plan.needsCommit && this.#lockedRounds > 0 && mayLock;
      const takesLock: boolean = isLocked || resets >= RESETS_MAX || isContended;
      const mayGuess = fetches === 0 && !this.#wasRefused && isSmall(plan.evaluation);
      if (plan.needsCommit && takesLock === isLocked && (misses.length === 0 || mayGuess))
        return await this.#commit(link, plan, isLocked);
      const isFollowing = isLocked || this.#role.isHeld;
      const hits = isFollowing ? [] : scansFor(hitsOf(reads), 0);
      const scans = this.#scansFor(misses, fetches);
      // Large values that keep changing are omitted in turn, so fetch all reads from one snapshot.
      const request =
        resets > 1 ? this.#request([...scans, ...hits], []) : this.#request(scans, hits);
      const sentAt = this.#options.clock.monotonicMs();
      const snapshot = await this.#sync(link, request, takesLock);
      if (forgetsAny(snapshot, reads)) resets++;
      if (takesLock && (snapshot.hasWaited || snapshot.revision !== request.since))
        this.#noteContention(snapshot, sentAt);
      this.#observe(snapshot);
      if (misses.length > 0) fetches++;
      // Keep the input fixed between fetches where possible. A later time or a new post may need
      // other keys, so the fetches might never end.
      // A distant client would make those fetches under the lock, and hold up the renewals of all others.
      const mayGrow = !(takesLock && this.#role.areCommitsSlow);
      const isBetweenFetches = fetches > 0 && takesLock === isLocked;
      if ((mayGrow && !isBetweenFetches) || this.#takesNewPosts(input, fetches))
        input = this.#input(calls);
      isFresh = true;
      isLocked = takesLock;
    }
  }

  #sync(link: Link, request: SyncRequest, takesLock: boolean): Promise<Snapshot> {
    const snapshot = link.sync(request, takesLock);
    // The request may have failed because it outlasted the lock, so the next attempt must fetch without it.
    if (takesLock) snapshot.catch(() => (this.#lockedRounds = 0));
    return snapshot;
  }

  /** Reports whether to end the attempt, so that the client can post its calls or take the role. */
  #shouldYield(calls: readonly OwnCall[], mayTakeOver: boolean): boolean {
    const { canUseExecutor } = this.#options.backend;
    if (mayTakeOver && canUseExecutor && this.#role.takeOver !== undefined) return true;
    return canPost(this.#bypass.firstForExecutor(calls), this.#role, this.#options);
  }

  /** A round takes new posts if it would answer none of the waiting ones. */
  #takesNewPosts({ posted }: Input, fetches: number): boolean {
    if (fetches >= FETCHES_MAX || !this.hasPosts || this.#isBypassing) return false;
    return this.#posted.every((each) => !posted.has(each));
  }

  #input(calls: readonly OwnCall[]): Input {
    this.#now = Math.max(this.#now, this.#options.backend.now());
    if (this.#isBypassing) return { calls, posted: new Set(), now: this.#now };
    // A post that expires during the round would make it fail for all others.
    const lasting = this.#posted.filter(({ post }) => post.until - this.#now > this.#roundMs);
    return { calls, posted: new Set(lasting.length > 0 ? lasting : this.#posted), now: this.#now };
  }

  #plan({ calls, posted, now }: Input, mayWrite = true): Plan {
    const { backend, clock } = this.#options;
    const beganAt = clock.monotonicMs();
    const mayBeBypassed = this.#role.isHeld && backend.bypassing !== undefined;
    const needsHeadroom =
      mayBeBypassed && (this.hasPosts || this.#bypass.firstForExecutor(calls) !== undefined);
    const headroom = needsHeadroom && mayWrite ? this.#headroom.at(beganAt) : 0;
    const evaluation = new Evaluation(this.#mirror, this.#goneRows, this.#options, now, headroom);
    const runOwn = (): Plan["own"] => evaluation.run(calls.filter(({ isOver }) => !isOver));
    const first = this.#ownFirst ? runOwn() : undefined;
    const posts: Plan["posts"][number][] = [];
    for (const each of this.#posted) {
      const isLong = posts.length > 0 && clock.monotonicMs() - beganAt > EVALUATION_MS;
      if (isLong || evaluation.isFull) posted.delete(each);
      else if (posted.has(each))
        posts.push({ post: each.post, outcomes: evaluation.run(each.calls) });
    }
    const own = first ?? runOwn();
    evaluation.end();
    this.#role.noteWork(clock.monotonicMs() - beganAt);
    // A round that only reads takes no revision.
    if (headroom > 0 && evaluation.writes.length === 0)
      return this.#plan({ calls, posted, now }, false);
    const needsCommit = posts.length > 0 || own.some(({ hasWritten }) => hasWritten);
    return { evaluation, headroom, own, posts, needsCommit };
  }

  /** Only the executor reads far ahead, because only it will run the next calls of all clients. */
  #scansFor(misses: readonly Read[], fetches: number): SyncRequest["scans"] {
    return [...scansFor(misses, fetches), ...(this.#role.isHeld ? sequentialScans(misses) : [])];
  }

  #request(scans: SyncRequest["scans"], rescans: SyncRequest["scans"]): SyncRequest {
    return { since: this.#mirror.revision, scans, rescans, claim: this.#role.renewal };
  }

  async #commit(link: Link, plan: Plan, isLocked: boolean): Promise<Recovery | undefined> {
    const { misses } = plan.evaluation;
    const writers = plan.own.filter(({ hasWritten }) => hasWritten).map(({ call }) => call);
    const round = this.#roundOf(plan, writers);
    const request = this.#request(scansFor(misses, 0), []);
    if (isLocked && this.#lockedRounds > 0) this.#lockedRounds--;
    for (const { state } of writers) state.sent = true;
    const sentAt = this.#options.clock.monotonicMs();
    let reply: Snapshot & { readonly verdict: Verdict };
    try {
      reply = await link.commit(request, round);
    } catch (error) {
      // This process may be too slow to keep the lock.
      this.#lockedRounds = 0;
      if (error instanceof Interrupted && error.mayTakeEffect && round.isAnswered)
        return () => this.#recover(plan, round, writers, request.since);
      for (const { state } of writers) state.sent = false;
      if (error instanceof Interrupted || plan.posts.length > 0) throw error;
      const failure = asFailure(error, this.#options.label);
      for (const call of writers) call.finish({ ok: false, failure });
      return undefined;
    }
    this.#role.noteCommit(this.#options.clock.monotonicMs() - sentAt);
    this.#roundMs = this.#options.clock.monotonicMs() - this.#attemptBeganAt;
    const moved = reply.revision - request.since;
    if (this.#role.isHeld) this.#headroom.noteRound(moved, sentAt);
    const isCommitted = reply.verdict.kind === "committed";
    const isOvertaken = !isCommitted && moved !== 0 && misses.length === 0 && !this.#isBypassing;
    if (isOvertaken || reply.hasWaited) this.#noteContention(reply, sentAt);
    // A read-only round omits its reads if its post came from a notification. The next attempt
    // lists them, so this refusal is no reason to take the commit lock.
    const wasEarly = round.writes.length === 0 && !this.#areListed;
    if (isOvertaken && !wasEarly) this.#noteRefusal(writers);
    this.#wasRefused = true;
    this.#observe(reply);
    if (isCommitted) this.#goneRows.add(round.external);
    if (reply.verdict.kind === "missing") this.#goneRows.add(reply.verdict.external);
    if (isCommitted) return this.#apply(plan, moved);
    for (const { state } of writers) state.sent = false;
    if (reply.verdict.kind === "missing") noteMissing(plan.evaluation.outcomes, reply.verdict);
    if (this.hasPosts) return undefined;
    // Run the calls again on the state that came with the refusal. They may no longer write.
    const next = this.#plan(this.#input(plan.own.map(({ call }) => call)));
    return isComplete(next) ? this.#finish(next, -next.headroom) : undefined;
  }

  #roundOf({ evaluation, headroom, posts }: Plan, writers: readonly OwnCall[]): Round {
    const { needs, misses, reads, writes, hasSeenOwnRevision } = evaluation;
    const { sequence, until } = this.#messages.next(writers, ROUND_MS_MAX);
    // An answer contains revisions, so the backend must not shift its round. The exception is a
    // read-only round: its answers are valid at the mirror's revision if the mirror is newer than
    // the posts.
    const onlyReadsFresh = this.#areListed && writes.length + needs.size + misses.length === 0;
    // Large values must not prevent a shift, or the store could move during every upload.
    const canShift =
      (posts.length === 0 || onlyReadsFresh) && !hasSeenOwnRevision && reads.length <= SMALL_READS;
    const listsReads = headroom > 0 ? isSmall(evaluation, HEADROOM_SIZES) : canShift;
    return {
      sequence,
      until,
      headroom,
      guesses: evaluation.expect(misses),
      // The guesses must hold anyway, so they need not be listed twice.
      reads: listsReads ? evaluation.expect(hitsOf(reads)) : undefined,
      writes,
      leases: [...needs].filter((need) => typeof need === "bigint"),
      external: [...needs].filter((need) => typeof need === "string"),
      answers: posts.map(({ post, outcomes }) => ({
        post,
        answer: encodeAnswer(outcomes.map(({ reply }) => reply)),
      })),
      isAnswered: writers.length > 0,
    };
  }

  async #recover(
    plan: Plan,
    round: Round,
    writers: readonly OwnCall[],
    since: number,
  ): Promise<void> {
    this.#posted = [];
    const answer = await this.#messages.withdraw(round, writers);
    if (answer !== undefined) this.#finish(plan, shiftOf(plan, Number(answer) - since));
  }

  #noteContention({ hasWaited }: Snapshot, sentAt: number): void {
    this.#role.noteContention(hasWaited ? this.#options.clock.monotonicMs() - sentAt : 0);
  }

  #noteRefusal(calls: readonly OwnCall[]): void {
    // A call that has waited long, as for an unanswered post, may not survive a second refusal.
    const now = this.#options.clock.monotonicMs();
    const isLate = calls.some(({ lateAt }) => lateAt < now);
    if (isLate || this.#commitsSinceRefusal < REFUSALS_APART) this.#lockedRounds = LOCKED_ROUNDS;
    this.#commitsSinceRefusal = 0;
  }

  #observe(snapshot: Snapshot & { readonly verdict?: Verdict }): void {
    this.#mirror.advance(snapshot);
    this.#role.observe(snapshot.term);
    this.setPosts(snapshot.posts, true);
  }

  /** Applies a committed round to the mirror, which must be at the revision before the round. */
  #apply(plan: Plan, moved: number): undefined {
    const mirror = this.#mirror;
    const since = mirror.revision - moved;
    const shift = shiftOf(plan, moved);
    mirror.revision = since + plan.headroom + shift;
    for (const write of plan.evaluation.writes) {
      mirror.set(write.key, shifted(write, since, shift));
      mirror.revision = write.revision + shift;
    }
    const { caller } = this.#options.backend;
    // Count the bypassing commits as another writer, so that this client keeps the role. Without
    // the role's headroom, this round would have needed the commit lock.
    if (plan.headroom > 0 && moved > 0 && plan.evaluation.hasSeenOwnRevision)
      this.#role.noteWriter("", this.#roundMs);
    for (const { post, outcomes } of [...plan.posts, { post: { caller }, outcomes: plan.own }])
      if (outcomes.some(({ hasWritten }) => hasWritten))
        this.#role.noteWriter(post.caller, this.#roundMs);
    if (this.#lockedRounds === 0 && !this.#isBypassing) this.#commitsSinceRefusal++;
    return this.#finish(plan, shift);
  }

  #finish({ own }: Plan, shift: number): undefined {
    this.#wasRefused = false;
    this.#mirror.trim();
    for (const outcome of own) outcome.call.finish(replyAt(outcome, shift));
    return undefined;
  }
}

function isComplete({ needsCommit, evaluation }: Plan): boolean {
  return !needsCommit && evaluation.misses.length === 0;
}

function hitsOf(reads: readonly Read[]): readonly Read[] {
  return reads.filter(({ missing }) => missing === undefined);
}

function forgetsAny({ changes }: Snapshot, reads: readonly Read[]): boolean {
  if (changes === undefined) return true;
  return changes.some(({ key, kv }) => kv === "omitted" && isRead(key, reads));
}

function isRead(key: string, reads: readonly Read[]): boolean {
  return reads.some(({ range }) => range.from <= key && key < range.to);
}

function isSmall({ reads, bytes }: Evaluation, times = 1): boolean {
  return reads.length <= times * SMALL_READS && bytes <= times * SMALL_BYTES;
}

/** Returns by how much the backend has raised the revisions of a round that has committed. */
function shiftOf({ headroom }: Plan, moved: number): number {
  return headroom > 0 ? 0 : moved;
}

function shifted({ kv }: Write, since: number, shift: number): Write["kv"] {
  if (kv === undefined || shift === 0) return kv;
  const createRevision = kv.createRevision + (kv.createRevision > since ? shift : 0);
  return { ...kv, createRevision, modRevision: kv.modRevision + shift };
}

function replyAt({ call, reply, result }: Outcome, shift: number): Reply {
  if (!reply.ok || shift === 0) return reply;
  const revision = reply.response.revision + shift;
  return { ok: true, response: { revision, result: encodeResult(result, revision, call.name) } };
}

/**
 * Tells each call which of its leases and external rows do not exist. All calls run again, because
 * what a call needs may depend on the writes of a call before it.
 */
function noteMissing(
  outcomes: readonly Outcome[],
  { leases, external }: Verdict & { readonly kind: "missing" },
): void {
  const missing = new Set([...leases, ...external]);
  for (const { call, needs } of outcomes) {
    const need = needs?.find((each) => missing.has(each));
    if (need !== undefined) call.missing = [...(call.missing ?? []), need];
  }
}
