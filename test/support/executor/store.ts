/**
 * A reference model of the store behind `src/backends/executor/port.ts`. Each method is one atomic
 * request, and behaves like the SQL function of `executor-sql.ts`. `server.ts` adds the commit lock.
 */
import { after, type Bytes } from "../../../src/base/bytes.ts";
import type * as port from "../../../src/backends/executor/port.ts";
import { TERM_MS } from "../../../src/backends/executor/port.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";

/** The safeguards of the store. An injected bug turns one off. */
export const SAFEGUARDS = {
  checksRevision: true,
  checksReads: true,
  checksGuesses: true,
  checksLeases: true,
  checksUntil: true,
  refusesWithdrawnPosts: true,
  refusesAnsweredPosts: true,
  marksWithdrawals: true,
  checksHeadroom: true,
  keepsBothAnswers: true,
};
export type Safeguards = typeof SAFEGUARDS;

export interface StoreOptions {
  readonly safeguards: Safeguards;
  /** The number of clients that can hold the term at once. A real backend has 1. */
  readonly holdersMax: number;
  /** A snapshot lists no changes if there are more than these. */
  readonly changesMax: number;
  /** Decides for each change in a snapshot whether its value is left out. */
  readonly omitsValue?: (() => boolean) | undefined;
  /** A snapshot takes no further page, and a page no further key, after this many keys. */
  readonly pageKeysMax: number;
  readonly now: () => number;
  readonly notify: (caller: string, notice: Notice) => void;
}

export type Notice =
  | { readonly kind: "posted"; readonly post: port.Post }
  | { readonly kind: "answered"; readonly sequence: number; readonly answer: string | undefined };

/** One revision. */
export interface Commit {
  readonly revision: number;
  readonly atMs: number;
  readonly changes: port.Change[];
  /** True for a write that no procedure made. */
  readonly isPlain: boolean;
}

export const FIRST_REVISION = 1;
const WITHDRAWN = Symbol("withdrawn");

export class Store {
  revision = FIRST_REVISION;
  readonly kvs = new Map<Bytes, KeyValue>();
  readonly history: Commit[] = [];
  /** Maps each lease that has ended to the last revision at which it existed. All others exist. */
  readonly endedLeases = new Map<bigint, number>();
  /** The external rows that were deleted. All others exist. */
  readonly deletedRows = new Set<Bytes>();
  /** How often each of these has happened. */
  readonly counts = {
    shifted: 0,
    guessed: 0,
    answered: 0,
    recovered: 0,
    rivalRounds: 0,
    withinHeadroom: 0,
    besidePost: 0,
  };
  readonly #options: StoreOptions;
  readonly #posts = new Map<string, port.Post>();
  readonly #outcomes = new Map<string, string | typeof WITHDRAWN>();
  readonly #terms = new Map<
    string,
    { readonly renewed: number; readonly lagMs: number; readonly slowness: number }
  >();
  /** The id of each client's latest answered post, and of its latest round. */
  readonly #latest = new Map<string, string>();
  #lastAnswerer = "";

  constructor(options: StoreOptions) {
    this.#options = options;
  }

  /** The clients whose term has not run out. */
  get holders(): readonly string[] {
    const now = this.#options.now();
    return [...this.#terms]
      .filter(([, { renewed, slowness }]) => now - renewed <= TERM_MS * slowness)
      .map(([name]) => name);
  }

  /** The highest slowness of a holder, or 1. */
  get slowness(): number {
    return Math.max(1, ...this.holders.map((name) => this.#terms.get(name)?.slowness ?? 1));
  }

  sync(caller: string, request: port.SyncRequest): Omit<port.Snapshot, "hasWaited"> {
    this.#claim(caller, request.claim);
    const { since, scans, rescans } = request;
    const all = this.history
      .slice(this.history.findLastIndex((c) => c.revision <= since) + 1)
      .flatMap((c) => c.changes);
    const { changesMax, omitsValue } = this.#options;
    const listed = all.map((c) =>
      c.kv && omitsValue?.() ? ({ key: c.key, kv: "omitted" } as const) : c,
    );
    const changes = all.length <= changesMax && since <= this.revision ? listed : undefined;
    const pages = this.#pages(changes === undefined ? [...scans, ...rescans] : scans);
    const [term, posts] = [this.#term(caller), this.#postsFor(caller)];
    return { revision: this.revision, changes, pages, term, posts };
  }

  commit(
    caller: string,
    request: port.SyncRequest,
    round: port.Round,
  ): ReturnType<Store["sync"]> & { readonly verdict: port.Verdict } {
    const snapshot = this.sync(caller, request);
    const verdict = this.#judge(caller, request.since, round);
    if (verdict.kind === "committed") this.#apply(caller, request.since, round);
    return { ...snapshot, posts: this.#postsFor(caller), verdict };
  }

  post(post: port.Post): port.Term | undefined {
    const term = this.#term(post.caller);
    if (term === undefined) return undefined;
    if (![...this.#posts.values()].some(({ until }) => until >= this.#options.now()))
      for (const holder of this.holders) this.#options.notify(holder, { kind: "posted", post });
    this.#posts.set(idOf(post.caller, post), post);
    return term;
  }

  inquire(caller: string, message: port.Message): port.Inquiry {
    const id = idOf(caller, message);
    return { answer: this.#answer(id), isWaiting: this.#posts.has(id), term: this.#term(caller) };
  }

  withdraw(caller: string, message: port.Message): string | undefined {
    const id = idOf(caller, message);
    if (this.#posts.delete(id)) return undefined;
    if (this.#outcomes.has(id)) this.counts.recovered++;
    else if (this.#options.safeguards.marksWithdrawals) this.#outcomes.set(id, WITHDRAWN);
    return this.#answer(id);
  }

  resign(caller: string): void {
    if (!this.#terms.delete(caller)) return;
    for (const { caller: waiter, sequence } of this.#posts.values())
      this.#options.notify(waiter, { kind: "answered", sequence, answer: undefined });
  }

  /** Loses what rule B3 allows a backend to lose. */
  crash(): void {
    this.#posts.clear();
    this.#terms.clear();
  }

  /** Puts or deletes a key without a procedure. */
  write(key: Bytes, value: Bytes | undefined): void {
    const [before, revision] = [this.kvs.get(key), this.revision + 1];
    if (value === undefined && before === undefined) return;
    const createRevision = before?.createRevision ?? revision;
    const version = (before?.version ?? 0) + 1;
    const kv = { key, createRevision, modRevision: revision, version, lease: 0n };
    this.#change(revision, { key, kv: value === undefined ? undefined : { ...kv, value } }, true);
  }

  endLease(id: bigint): void {
    const revision = this.revision + 1;
    this.endedLeases.set(id, this.revision);
    for (const { key, lease } of this.kvs.values())
      if (lease === id) this.#change(revision, { key, kv: undefined }, true);
  }

  #judge(caller: string, since: number, round: port.Round): port.Verdict {
    const { safeguards, now } = this.#options;
    const canShift =
      round.reads === undefined
        ? !safeguards.checksRevision
        : !safeguards.checksReads || this.#holds(round.reads);
    const isValid =
      (!safeguards.checksUntil || now() <= round.until) &&
      (this.revision === since || canShift) &&
      (!safeguards.checksHeadroom ||
        round.headroom === 0 ||
        this.revision <= since + round.headroom) &&
      (!safeguards.checksGuesses || this.#holds(round.guesses)) &&
      round.answers.every(({ post }) => this.#mayAnswer(post));
    if (!isValid) return { kind: "refused" };
    const leases = round.leases.filter((id) => safeguards.checksLeases && this.endedLeases.has(id));
    const external = round.external.filter((key) => this.deletedRows.has(key));
    if (leases.length + external.length > 0) return { kind: "missing", leases, external };
    const isWithdrawn = round.isAnswered && this.#outcomes.has(idOf(caller, round));
    return { kind: isWithdrawn ? "refused" : "committed" };
  }

  #holds({ ranges, keys }: port.Expectation): boolean {
    return (
      ranges.every((range) => this.#within(range).length === range.count) &&
      keys.every(({ key, modRevision }) => this.kvs.get(key)?.modRevision === modRevision)
    );
  }

  #mayAnswer(post: port.Post): boolean {
    const { safeguards, now } = this.#options;
    const id = idOf(post.caller, post);
    if (safeguards.checksUntil && now() > post.until) return false;
    if (this.#answer(id) !== undefined) return !safeguards.refusesAnsweredPosts;
    return (this.#posts.has(id) && !this.#outcomes.has(id)) || !safeguards.refusesWithdrawnPosts;
  }

  #apply(caller: string, since: number, round: port.Round): void {
    const shift = Math.max(0, this.revision - since - round.headroom);
    if (round.headroom > 0 && this.revision > since) this.counts.withinHeadroom++;
    const raise = (revision: number): number => (revision > since ? revision + shift : revision);
    if (round.isAnswered) this.#storeAnswer("round", caller, round, String(this.revision));
    for (const { post, answer } of round.answers) {
      this.#posts.delete(idOf(post.caller, post));
      this.#storeAnswer("post", post.caller, post, answer);
      this.#options.notify(post.caller, { kind: "answered", sequence: post.sequence, answer });
    }
    for (const key of round.external) this.deletedRows.add(key);
    for (const { key, kv, revision } of round.writes) {
      const raised = kv && {
        ...kv,
        createRevision: raise(kv.createRevision),
        modRevision: raise(revision),
      };
      this.#change(raise(revision), { key, kv: raised }, false);
    }
    this.#count(caller, round, shift);
  }

  /** Forgets the earlier answer of that kind, as rule B4 allows. */
  #storeAnswer(kind: string, caller: string, message: port.Message, answer: string): void {
    const slot = this.#options.safeguards.keepsBothAnswers ? `${kind} ${caller}` : caller;
    const earlier = this.#latest.get(slot);
    if (earlier !== undefined && Number(earlier.split(" ")[1]) < message.sequence)
      this.#outcomes.set(earlier, WITHDRAWN);
    this.#latest.set(slot, idOf(caller, message));
    this.#outcomes.set(idOf(caller, message), answer);
  }

  #count(caller: string, { guesses, answers }: port.Round, shift: number): void {
    if (shift > 0) this.counts.shifted++;
    if (guesses.keys.length + guesses.ranges.length > 0) this.counts.guessed++;
    if ([...this.#posts.values()].some((post) => post.caller === caller)) this.counts.besidePost++;
    if (answers.length === 0) return;
    this.counts.answered += answers.length;
    // Two clients that both hold the term have answered posts one after the other.
    const rivals = this.holders.filter((each) => each === caller || each === this.#lastAnswerer);
    if (rivals.length === 2) this.counts.rivalRounds++;
    this.#lastAnswerer = caller;
  }

  #change(revision: number, change: port.Change, isPlain: boolean): void {
    if (revision > this.revision)
      this.history.push({ revision, atMs: this.#options.now(), changes: [], isPlain });
    this.revision = revision;
    this.history.at(-1)?.changes.push(change);
    if (change.kv === undefined) this.kvs.delete(change.key);
    else this.kvs.set(change.key, change.kv);
  }

  #pages(scans: readonly port.Scan[]): port.Page[] {
    const pages: port.Page[] = [];
    let room = this.#options.pageKeysMax;
    for (const { from, to, limit = Infinity, reverse } of scans) {
      if (room === 0) break;
      const all = this.#within({ from, to });
      const most = Math.min(limit, room);
      const kvs: KeyValue[] = [];
      let edge: Bytes | undefined;
      for (const kv of reverse ? all.reverse() : all) {
        kvs.push(kv);
        if (kvs.length < most) continue;
        edge = kv.key;
        break;
      }
      if (reverse) kvs.reverse();
      const cut = edge !== undefined && (reverse ? { from: edge } : { to: after(edge) });
      pages.push({ from, to, kvs, ...cut });
      room -= kvs.length;
    }
    return pages;
  }

  #within({ from, to }: port.Range): KeyValue[] {
    const kvs = [...this.kvs.values()].filter(({ key }) => key >= from && key < to);
    return kvs.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  #claim(caller: string, claim: port.Claim | undefined): void {
    if (claim === undefined) return;
    const { holdersMax, now } = this.#options;
    const { holders } = this;
    if (!holders.includes(caller) && holders.length >= holdersMax) {
      if (!holders.includes(claim.replaces)) return;
      if (now() - (this.#terms.get(claim.replaces)?.renewed ?? 0) < claim.ifSilentMs) return;
      this.#terms.delete(claim.replaces);
    }
    this.#terms.set(caller, { renewed: now(), lagMs: claim.lagMs, slowness: claim.slowness });
  }

  /** A holder sees its own term. Any other client sees the first one. */
  #term(caller: string): port.Term | undefined {
    const { holders } = this;
    const holder = holders.includes(caller) ? caller : holders[0];
    const term = this.#terms.get(holder ?? "");
    if (holder === undefined || term === undefined) return undefined;
    return {
      holder,
      silentMs: this.#options.now() - term.renewed,
      lagMs: term.lagMs,
      slowness: term.slowness,
    };
  }

  #postsFor(caller: string): port.Post[] {
    if (!this.holders.includes(caller)) return [];
    return [...this.#posts]
      .filter(([id, { until }]) => until >= this.#options.now() && !this.#outcomes.has(id))
      .map(([, post]) => post)
      .sort((a, b) => a.until - b.until);
  }

  #answer(id: string): string | undefined {
    const outcome = this.#outcomes.get(id);
    return outcome === WITHDRAWN ? undefined : outcome;
  }
}

function idOf(caller: string, { sequence }: port.Message): string {
  return `${caller} ${sequence}`;
}
