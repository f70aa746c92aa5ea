/**
 * Keeps one set of keys equal on all members. It sends each local change straight to every member,
 * and repairs what was lost by anti-entropy with a random member.
 *
 * Invariants:
 * - I1 A change leaves at once, or within `GAP_MS` together with the changes that follow it.
 * - I2 Nothing is queued for a member that does not answer. It is marked, and repaired later.
 * - I3 At most one repair runs with each member, and at most `REPAIRS_MAX` run in the background.
 * - I4 A member that neither uses the set nor has any of its keys sends nothing.
 * - I5 A member that is leaving never counts as having a copy.
 *
 * Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987): direct
 * mail, backed up by push-pull anti-entropy.
 */
import { fail } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { sleep, type Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import type { Refused } from "../../mechanisms/kit/object/object.ts";
import type { Peers } from "../peers.ts";
import type { Entry, Receipt } from "./messages.ts";
import { give, reconcile, requestsToGive, serveReconcile, type Reconcilable } from "./reconcile.ts";

export interface ReplicatedKeys extends Reconcilable {
  /** Returns the local changes since the last call, for `merge` on the other members. */
  takeChanges(): Entry[];
  /** Reports whether the set can take changes from this member now. Default: always. */
  accepts?(from: string): boolean;
}

export interface SyncOptions {
  /** How long to keep trying. Default: 10,000. */
  readonly waitMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** `members` counts the others that were compared and are not leaving. `missing` were not compared. */
export type Synced =
  | { readonly ok: true; readonly members: number }
  | (Refused<"timeout"> & { readonly missing: readonly string[] });

const SNAPSHOT = "the snapshot";
const GAP_MS = 20;
const UNANSWERED_MAX = 8;
const REPAIRS_MAX = 4;
const HEAD_START_MS = { sync: 5_000, leave: 250 };
/** The pause between two repairs grows while the members are equal. */
const REPAIR_PAUSE = { minMs: 1_000, maxMs: 8_000 };

export class Replicator {
  readonly #peers: Peers;
  readonly #service: string;
  readonly #keys: ReplicatedKeys;
  readonly #pauses: Backoff;
  /** The members that may have missed a change, the one that has waited longest first. */
  readonly #behind = new Set<string>();
  readonly #unanswered = new Map<string, number>();
  readonly #repairs = new Map<string, { done: Promise<Receipt>; next?: Promise<Receipt> }>();
  /** The sends during a leave that no member has kept. */
  readonly #unkept = new Map<readonly Uint8Array[], Promise<unknown>>();
  #timer: { readonly atMs: number; readonly cancel: Cancel } | undefined;
  #isSendPlanned = false;
  #state: "running" | "leaving" | "closed" = "running";
  #hasHeir = false;
  #sentAtMs = -Infinity;

  constructor(peers: Peers, service: string, keys: ReplicatedKeys) {
    this.#peers = peers;
    this.#service = service;
    this.#keys = keys;
    this.#pauses = new Backoff({ clock: peers.clock, entropy: peers.random }, REPAIR_PAUSE);
    serveReconcile(peers, service, (_, from) =>
      keys.accepts?.(from) === false ? undefined : keys,
    );
    peers.onView(() => this.#hurry());
    onAbort(peers.signal, () => this.#timer?.cancel());
  }

  get isLeaving(): boolean {
    return this.#state !== "running";
  }

  /** Whether members that are not leaving have confirmed all that this one had at its leave. */
  get isHandedOver(): boolean {
    return this.#hasHeir && this.#unkept.size === 0 && !this.#isSendPlanned;
  }

  /** Starts the repairs. Call it when the set is first used, or gets its first key. */
  start(): void {
    if (this.#timer === undefined) this.#planRepair(0);
  }

  /** Plans to send what `takeChanges` returns. */
  changed(): void {
    if (this.#isSendPlanned) return;
    this.#isSendPlanned = true;
    const { clock } = this.#peers;
    const waitMs = this.#sentAtMs + GAP_MS - clock.monotonicMs();
    if (waitMs > 0) clock.after(waitMs, () => void this.#send());
    else clock.soon(() => void this.#send());
  }

  /** Repairs with each member of the view, and runs `restore` until it returns true. */
  async sync(
    object: string,
    options: SyncOptions = {},
    restore: () => Promise<boolean> = async () => true,
  ): Promise<Synced> {
    requireKnownOptions(object, options, { waitMs: true, signal: true });
    const { waitMs = 10_000, signal } = options;
    const { clock } = this.#peers;
    this.#requireGoing(object, signal);
    const ended = new AbortController();
    const missing = new Set([...this.#others(), SNAPSHOT]);
    let members = 0;
    const headStartMs = Math.min(waitMs / 2, HEAD_START_MS.sync);
    const compared = this.#repairAll(headStartMs, ended.signal, (name, receipt) => {
      missing.delete(name);
      if (receipt === "kept") members++;
    });
    const restored = this.#persist(ended.signal, restore).then(() => missing.delete(SNAPSHOT));

    const stops: Cancel[] = [];
    await new Promise<unknown>((resolve) => {
      const end = (): void => resolve(undefined);
      stops.push(onAbort(signal, end), onAbort(this.#peers.signal, end));
      if (waitMs !== Infinity) stops.push(clock.after(waitMs, end));
      void Promise.all([compared, restored]).then(end);
    });
    const names = [...missing];
    for (const stop of stops) stop();
    ended.abort();
    this.#requireGoing(object, signal);
    if (names.length === 0) return { ok: true, members };
    const why = `${object} was not compared with ${names.join(", ")} within ${waitMs} ms`;
    return { ok: false, reason: "timeout", why, missing: names };
  }

  /** Begins a leave: sends the last changes to all, and repairs until a member keeps everything. */
  async handOver(): Promise<void> {
    const sending = this.#send();
    this.#state = "leaving";
    this.#hasHeir = this.#keys.tree.size === 0;
    // An empty set that is in use takes part, because its snapshot can save what others hand over.
    if (this.#timer === undefined) return;
    const ended = new AbortController();
    onAbort(this.#peers.signal, () => ended.abort());
    const found = new Promise<void>((resolve) => onAbort(ended.signal, resolve));
    const repairs = this.#repairAll(HEAD_START_MS.leave, ended.signal, (_, receipt) => {
      if (receipt !== "kept") return;
      this.#hasHeir = true;
      ended.abort();
    });
    await Promise.all([sending, Promise.race([found, repairs])]);
  }

  /** Ends a leave: refuses further changes, and waits for those since `handOver` to arrive. */
  async close(): Promise<void> {
    this.#state = "closed";
    void this.#send();
    await Promise.all(this.#unkept.values());
  }

  /** Throws CLOSED if a change could no longer be handed over. */
  requireMember(object: string): void {
    if (this.#state !== "closed" && !this.#peers.signal.aborted) return;
    const what = `this member has left the mesh ${this.#peers.mesh}`;
    throw fail("CLOSED", { object, what, remedy: "Join again with mesh()." });
  }

  #requireGoing(object: string, signal: AbortSignal | undefined): void {
    this.requireMember(object);
    if (signal?.aborted !== true) return;
    const remedy = "Replication goes on in the background.";
    throw fail("ABORTED", { object, what: "sync() was aborted", remedy }, signal.reason);
  }

  async #send(): Promise<void> {
    this.#isSendPlanned = false;
    this.#sentAtMs = this.#peers.clock.monotonicMs();
    const requests = requestsToGive(this.#keys.takeChanges());
    if (requests.length === 0 || this.#peers.signal.aborted) return;
    const sending = Promise.all(this.#others().map((name) => this.#sendTo(name, requests)));
    if (this.isLeaving) this.#unkept.set(requests, sending);
    await sending;
  }

  async #sendTo(name: string, requests: readonly Uint8Array[]): Promise<void> {
    const count = (change: number): number => {
      const unanswered = (this.#unanswered.get(name) ?? 0) + change;
      if (unanswered === 0) this.#unanswered.delete(name);
      else this.#unanswered.set(name, unanswered);
      return unanswered;
    };
    const hasRoom = count(1) <= UNANSWERED_MAX;
    const receipt = hasRoom ? await give(this.#peers, name, this.#service, requests) : "refused";
    count(-1);
    if (receipt === "kept") this.#unkept.delete(requests);
    if (receipt !== "refused") return;
    this.#behind.add(name);
    this.#hurry();
  }

  /** Brings the next repair forward, if there are repairs. */
  #hurry(): void {
    this.#pauses.reset();
    const latestMs = this.#peers.clock.monotonicMs() + REPAIR_PAUSE.minMs;
    if ((this.#timer?.atMs ?? 0) > latestMs) this.#planRepair(this.#pauses.nextMs());
  }

  #planRepair(delayMs: number): void {
    const { clock, signal } = this.#peers;
    this.#timer?.cancel();
    if (signal.aborted) return;
    const cancel = clock.after(delayMs, () => this.#repairSome(), { idle: true });
    this.#timer = { atMs: clock.monotonicMs() + delayMs, cancel };
  }

  #repairSome(): void {
    const others = this.#shuffledOthers();
    for (const name of this.#behind) if (!others.includes(name)) this.#behind.delete(name);
    const isFree = (name: string): boolean => !this.#repairs.has(name);
    // The random member goes first, so that members that cannot be reached do not displace it.
    const chosen = new Set([...others.filter(isFree).slice(0, 1), ...this.#behind]);
    for (const name of chosen)
      if (isFree(name) && this.#repairs.size < REPAIRS_MAX) void this.#repair(name);
    this.#planRepair(this.#pauses.nextMs());
  }

  /**
   * Repairs with each member of the view until that succeeds, and then calls `done`. The receipt is
   * undefined for a member that has dropped out.
   */
  async #repairAll(
    headStartMs: number,
    signal: AbortSignal,
    done: (name: string, receipt: Receipt | undefined) => void,
  ): Promise<void> {
    const repair = (name: string): Promise<void> =>
      this.#persist(signal, async () => {
        const receipt = this.#peers.member(name) && (await this.#repair(name));
        if (receipt !== "refused") done(name, receipt);
        return receipt !== "refused";
      });
    const [first, ...rest] = this.#shuffledOthers();
    if (first === undefined) return;
    // One member gets a head start, so that a new member does not fetch every key from each.
    const leading = repair(first);
    await Promise.race([leading, sleep(this.#peers.clock, headStartMs, signal)]);
    await Promise.all([leading, ...rest.map(repair)]);
  }

  async #persist(signal: AbortSignal, attempt: () => Promise<boolean>): Promise<void> {
    const backoff = new Backoff({ clock: this.#peers.clock, entropy: this.#peers.random });
    while (!signal.aborted && !(await attempt())) await backoff.pause(signal);
  }

  /** Returns the receipt of a repair that began after this call. One that failed is `refused`. */
  #repair(name: string): Promise<Receipt> {
    const running = this.#repairs.get(name);
    if (running !== undefined)
      return (running.next ??= running.done.then(() => this.#repair(name)));
    const wasBehind = this.#behind.delete(name);
    const done = reconcile(this.#peers, name, this.#service, this.#keys)
      .then(({ fetched, sent, skipped, receipt }) => {
        if (fetched + sent > skipped) this.#hurry();
        return skipped === 0 ? receipt : "refused";
      })
      .catch((): Receipt => {
        if (wasBehind) this.#behind.add(name);
        return "refused";
      })
      .finally(() => this.#repairs.delete(name));
    this.#repairs.set(name, { done });
    return done;
  }

  #others(): string[] {
    const names = this.#peers.view().members.map(({ name }) => name);
    return names.filter((name) => name !== this.#peers.me.name);
  }

  #shuffledOthers(): string[] {
    const drawn = this.#others().map((name) => ({ name, lot: this.#peers.random.u32() }));
    return drawn.toSorted((a, b) => a.lot - b.lot).map(({ name }) => name);
  }
}
