/**
 * The jobs of one queue within a transaction, and the moves that they can make.
 *
 * Invariants:
 * I1 each job has its record and exactly one entry that says where it is.
 * I2 a job with an ordering key has a slot while it is ready or claimed, and between two attempts. Nothing else has one.
 * I3 jobs are parked only while every slot of their key is taken.
 * I4 a tenant stands in the line exactly while it has ready jobs.
 */
import { text, utf8, type Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { RULES, type Policy, type State } from "../../aggregation/limit/algorithms.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { Start } from "../../kit/when.ts";
import { block, disown, tellParent } from "./flows.ts";
import type { Job, Tries } from "./layout.ts";
import { instant, jobName, jobRecord, PLACES, priorityText, triesOf, triesText } from "./layout.ts";

/** How far apart the deadlines are that move delayed jobs, and at least those that delete what is over, ms. */
const DELAYED_STEP_MS = 100;
const KEPT_STEP_MS = 1_000;
/** What is deleted may be late by this share of the time that it was kept. */
const LATE_SHARE = 1 / 64;
/** Parked jobs that one end lets in at most. */
const LET_IN_MAX = 2;
/** One job of a tenant with weight 1, in tickets. */
const TURN = 1_000_000;
const TICKET_DIGITS = 10;

export interface Entry {
  /** The key without the prefix of the queue and without what was asked for. */
  readonly rest: string;
  readonly value: Bytes;
  readonly modRevision: number;
}

/** What is taken of an ordering key. */
interface KeyUsage {
  readonly slots: number;
  readonly rate: State;
}

/** Nothing is kept of a cancelled job. */
type End = { readonly is: "done" | "failed" | "cancelled"; readonly result?: unknown };

export type NewJob = Omit<Job, "addedAt">;

/** A job to be added. It is stored like this if it follows a running job with the same id. */
export interface JobToAdd extends Start {
  readonly job: NewJob;
}

export interface QueueArgs {
  readonly prefix: string;
}

export interface SettleArgs extends QueueArgs {
  readonly name: string;
  /** What to do with the children of a parent that is gone. Absent: see whether the parent has failed. */
  readonly children?: "cancel" | "forget" | undefined;
}

/** The procedures that moves set deadlines for. */
export interface Deadlines {
  readonly ripen: Procedure<QueueArgs, void>;
  readonly settle: Procedure<SettleArgs, void>;
}

export class Jobs {
  readonly tx: Tx;
  readonly prefix: string;
  readonly #deadlines: Deadlines;

  constructor(tx: Tx, prefix: string, deadlines: Deadlines) {
    [this.tx, this.prefix, this.#deadlines] = [tx, prefix, deadlines];
  }

  /** Another queue in the same transaction. */
  other(prefix: string): Jobs {
    return new Jobs(this.tx, prefix, this.#deadlines);
  }

  getJson(part: string): unknown {
    const kv = this.get(part);
    return kv === undefined ? undefined : JSON.parse(text(kv.value));
  }
  putJson(part: string, value: object): void {
    this.put(part, utf8(JSON.stringify(value)));
  }
  /** A value that is numbers with spaces between them. Empty if the key does not exist. */
  numbers(part: string): readonly number[] {
    return this.get(part)?.value.split(" ").map(Number) ?? [];
  }
  get(part: string): KeyValue | undefined {
    return this.tx.get((this.prefix + part) as Bytes);
  }
  put(part: string, value: string): void {
    this.tx.put((this.prefix + part) as Bytes, value as Bytes);
  }
  delete(part: string): void {
    this.tx.delete((this.prefix + part) as Bytes);
  }
  /** The first entries that begin with `part`, in order. */
  front(part: string, limit: number): readonly Entry[] {
    const from = (this.prefix + part) as Bytes;
    return this.tx
      .range(from, prefixEnd(from), { limit })
      .map(({ key, value, modRevision }) => ({ rest: key.slice(from.length), value, modRevision }));
  }

  job(name: string): Job | undefined {
    const kv = this.get(`j${name}`);
    return kv === undefined ? undefined : jobRecord.decode(kv);
  }

  /** Makes a job and returns its name. */
  create(given: NewJob, { atMs, delayMs }: Start): string {
    const runAt = atMs ?? this.tx.now + delayMs;
    const number = Number(this.get("n")?.value ?? 0) + 1;
    const [name, job] = [jobName(number), { ...given, addedAt: this.tx.now }];
    this.put("n", String(number));
    this.put(`j${name}`, jobRecord.encode(job));
    if (job.id !== undefined) this.put(`u${job.id}`, name);
    if (job.isParent === true) block(this, name, runAt);
    else if (runAt > this.tx.now) this.delay(name, { count: 0 }, runAt);
    else this.admit(name, job, { count: 0 });
    return name;
  }

  /** Lets a job run as soon as it is its turn. Its delay is over, if it had one. */
  admit(name: string, job: Job, { slot, ...tries }: Tries): void {
    const { key } = job;
    if (key !== undefined && slot !== true) {
      const taken = this.#taken(key);
      if (taken.slots >= (job.slots ?? 1) || this.front(`p${key}/`, 1).length > 0)
        return this.put(`p${key}/${name}`, triesText(tries));
      this.#setTaken(key, { ...taken, slots: taken.slots + 1 });
    }
    this.ready(name, job, tries);
  }

  /** It has what it needs, and waits for a worker. */
  ready(name: string, { tenant = "", weight, priority }: Job, tries: Tries): void {
    this.put(`r${tenant}/${priorityText(priority)}${name}`, triesText(tries));
    if (this.get(`g${tenant}`) === undefined) {
      // As if it had just been served: it can neither save up turns while it is away nor gain any by going.
      const [first] = this.front("t", 1);
      this.#stand(tenant, (first === undefined ? 0 : ticketOf(first)) + turnsOf(1, weight), weight);
    }
    this.wake();
  }

  /** Wakes one of the workers that wait, or the one that is given. */
  wake(worker?: string): void {
    const waiting = this.get("b")?.value.split(" ") ?? [];
    const left = waiting.filter((each, at) => (worker === undefined ? at > 0 : each !== worker));
    if (left.length === waiting.length) return;
    if (left.length === 0) this.delete("b");
    else this.put("b", left.join(" "));
  }

  /** Adds a worker to those that wait for jobs. */
  markIdle(worker: string): void {
    const waiting = this.get("b")?.value;
    if (waiting?.split(" ").includes(worker) === true) return;
    this.put("b", waiting === undefined ? worker : `${waiting} ${worker}`);
  }

  delay(name: string, tries: Tries, atMs: number): void {
    this.put(`d${instant(atMs)}${name}`, triesText(tries));
    this.put(`i${name}`, instant(atMs));
    this.#dueAt("d", atMs);
  }

  /** Ends a job whose entry has been deleted, whatever the reason. `hasSlot`: of its ordering key. */
  end(name: string, job: Job, tries: Tries, { is, result }: End, hasSlot = true): void {
    const [keepResultMs = 0, keepFailedMs = 0] = job.keep;
    const keepMs = is === "done" ? keepResultMs : keepFailedMs;
    this.delete(`x${name}`);
    if (is !== "cancelled" && keepMs > 0) {
      const until = this.tx.now + keepMs;
      this.put(`j${name}`, jobRecord.encode({ ...job, end: { is, result, until } }));
      this.put(PLACES[is] + instant(until) + name, triesText(tries));
      this.#dueAt(PLACES[is], until);
    } else this.forget(name, job, is === "cancelled");
    if (job.key !== undefined && hasSlot) this.#freeSlot(job.key);
    tellParent(this, name, job, {
      state: is,
      result,
      error: is === "failed" ? tries.error : undefined,
    });
    const next = job.id === undefined ? undefined : this.get(`v${job.id}`);
    if (next === undefined) return;
    this.tx.delete(next.key);
    const { job: replacement, ...start } = JSON.parse(text(next.value)) as JobToAdd;
    this.create(replacement, start);
  }

  /** Deletes the record with all that belongs to it, and the id unless another job has it. */
  forget(name: string, { id, isParent, hasNotes }: Job, isCancelled = false): void {
    if (isParent === true) disown(this, name, isCancelled);
    if (hasNotes === true) this.delete(`l${name}`);
    this.delete(`j${name}`);
    if (id !== undefined && this.get(`u${id}`)?.value === name) this.delete(`u${id}`);
  }

  settleAt(atMs: number, name: string, children?: SettleArgs["children"]): void {
    const { prefix } = this;
    this.tx.due(atMs, `${prefix}m${name}`, this.#deadlines.settle, { prefix, name, children });
  }

  /** Sees to it that what is due at `atMs` will be moved, a little later at most. */
  #dueAt(letter: string, atMs: number): void {
    const lateMs = 2 ** Math.floor(Math.log2(Math.max(1, atMs - this.tx.now) * LATE_SHARE));
    const step = letter === "d" ? DELAYED_STEP_MS : Math.max(KEPT_STEP_MS, lateMs);
    const dueAt = Math.ceil(atMs / step) * step;
    this.tx.due(dueAt, this.prefix, this.#deadlines.ripen, { prefix: this.prefix });
  }

  #taken(key: string): KeyUsage {
    const [slots = 0, ...rate] = this.numbers(`k${key}`);
    return { slots, rate };
  }

  #setTaken(key: string, { slots, rate }: KeyUsage): void {
    const [until = 0] = rate;
    if (slots > 0 || until > this.tx.now) this.put(`k${key}`, [slots, ...rate].join(" "));
    else this.delete(`k${key}`);
    // Nobody else would delete it once the rate no longer says anything.
    if (slots > 0 || until <= this.tx.now) return;
    this.put(`z${instant(until)}${key}`, "");
    this.#dueAt("z", until);
  }

  /** Deletes what is known of an idle key whose rate no longer says anything. */
  tidy(key: string): void {
    const taken = this.#taken(key);
    if (taken.slots === 0) this.#setTaken(key, taken);
  }

  #freeSlot(key: string): void {
    const taken = this.#taken(key);
    let slots = Math.max(0, taken.slots - 1);
    for (const { rest: name, value } of this.front(`p${key}/`, LET_IN_MAX)) {
      const job = this.job(name);
      if (job !== undefined && slots >= (job.slots ?? 1)) break;
      this.delete(`p${key}/${name}`);
      if (job === undefined) continue;
      slots++;
      this.ready(name, job, triesOf(value));
    }
    this.#setTaken(key, { ...taken, slots });
  }

  /** Counts the start of a job against the rate of its key. Returns when it may start, if not now. */
  startsAt({ key, rate }: Job): number | undefined {
    if (key === undefined || rate === undefined) return undefined;
    const taken = this.#taken(key);
    const counted = count(taken.rate, this.tx.now, rate);
    if (typeof counted === "number") return counted;
    this.#setTaken(key, { ...taken, rate: counted });
    return undefined;
  }

  /** The tenant whose turn it is, and how many jobs it may have before the next one. */
  nextTenant(): { readonly tenant: string; readonly turns: number } | undefined {
    const [first, second] = this.front("t", 2);
    if (first === undefined) return undefined;
    const tenant = first.rest.slice(TICKET_DIGITS + 1);
    if (second === undefined) return { tenant, turns: Infinity };
    const ahead = ticketOf(second) - ticketOf(first);
    return { tenant, turns: Math.floor(ahead / turnsOf(1, Number(first.value))) + 1 };
  }

  /** After `served` jobs of a tenant: it goes back in the line, or leaves it if it has none that is ready. */
  wasServed(tenant: string, served: number): void {
    const ticket = this.get(`g${tenant}`)?.value;
    if (ticket === undefined) return;
    const weight = Number(this.get(`t${ticket}/${tenant}`)?.value ?? 1);
    const isEmpty = this.front(`r${tenant}/`, 1).length === 0;
    // Alone in the line it needs no other ticket.
    if (!isEmpty && (served === 0 || this.front("t", 2).length === 1)) return;
    this.delete(`t${ticket}/${tenant}`);
    this.delete(`g${tenant}`);
    if (!isEmpty)
      this.#stand(tenant, Number.parseInt(ticket, 36) + turnsOf(served, weight), weight);
  }

  #stand(tenant: string, at: number, weight = 1): void {
    const ticket = at.toString(36).padStart(TICKET_DIGITS, "0");
    this.put(`t${ticket}/${tenant}`, String(weight));
    this.put(`g${tenant}`, ticket);
  }
}

/** Counts one against a rate. Returns the new state, or the instant at which it fits. */
export function count(state: State, now: number, rate: readonly number[]): State | number {
  const [most = 1, periodMs = 1] = rate;
  const policy: Policy = { algorithm: "sliding-counter", count: most, periodMs, burst: most };
  const rules = RULES[policy.algorithm];
  const at = rules.fits(state, now, policy, 1);
  return at > now ? at : rules.take(state, now, policy, 1, at);
}

function turnsOf(jobs: number, weight = 1): number {
  return Math.max(1, Math.round((jobs * TURN) / weight));
}

function ticketOf({ rest }: Entry): number {
  return Number.parseInt(rest.slice(0, TICKET_DIGITS), 36);
}
