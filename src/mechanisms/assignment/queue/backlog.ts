/**
 * Enforces `maxWaiting`. A queue counts its waiting jobs only while its policy has that limit. The
 * jobs that wait when the limit appears are counted in pages, by a deadline and by each add.
 *
 * Invariant: the counter is the number of waiting jobs whose state entry sorts up to its cursor.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import * as is from "../../kit/records/schema.ts";
import type { Jobs } from "./jobs.ts";
import {
  type JobRequest,
  jsonBytes,
  keys,
  partText,
  queueOf,
  requireBytes,
  WAITING_LETTERS,
} from "./layout.ts";
import { missingParts, policySchema } from "./policy.ts";

/** On etcd, each key of a page is one of 128 conditions. */
const PAGE = 32;
/** These cursors sort before and after all state entries. */
const [BEGUN, COUNTED] = ["!", "~"];
/** More than the size of the fields that the backend adds to a child. */
const ADDED_BYTES = 4_096;

/** What a whole flow adds to one queue, or to one `tenant` there. */
export const flowSizeSchema = is.shape({
  prefix: is.prefix,
  tenant: is.optional(is.bytes),
  /** The number of jobs with the root, and without it. */
  count: is.count,
  children: is.count,
  /** An upper bound for the record of any child of the flow, so that the first request checks it. */
  bytes: is.optional(is.count),
  missing: is.optional(is.list(is.oneOf("key", "tenant"), 2)),
  /** The policy that the flow stores if the queue has none. */
  policy: is.optional(policySchema),
});
export type FlowSize = is.Read<typeof flowSizeSchema>;

export class Backlog {
  readonly #jobs: Jobs;
  /** How many jobs this step has added, by tenant. The tenant "" stands for all. */
  #added: Map<string, number> | undefined;
  #counter: readonly [count: number, cursor: string] | undefined;

  constructor(jobs: Jobs) {
    this.#jobs = jobs;
  }

  /** Call this when the queue creates or deletes the key `part`. */
  note(part: string, by: 1 | -1): void {
    if (!WAITING_LETTERS.includes(part.charAt(0)) || !this.#jobs.policy.maxWaiting) return;
    const [count, cursor] = this.#read();
    if (part <= cursor) this.#store(count + by, cursor);
    if (cursor !== "") return;
    this.#store(0, BEGUN);
    this.#jobs.scheduleReview();
  }

  /** Call this when `maxWaiting` is added to the policy or removed from it. */
  reset(): void {
    this.#counter = undefined;
    this.#jobs.delete(keys.waiting);
  }

  /** Counts the next page. Returns false once all jobs are counted. */
  countPage(): boolean {
    if (!this.#jobs.policy.maxWaiting || this.#read()[1] === COUNTED) return false;
    const [count, cursor] = this.#read();
    const found: string[] = [];
    for (const letter of WAITING_LETTERS) {
      if (letter < cursor.charAt(0) || found.length === PAGE) continue;
      const last = cursor.startsWith(letter) ? cursor.slice(1) : "";
      for (const { rest } of this.#jobs.scan(letter, PAGE - found.length, undefined, last))
        found.push(letter + rest);
    }
    this.#store(count + found.length, found[PAGE - 1] ?? COUNTED);
    return found.length === PAGE;
  }

  /** Throws OVERLOADED unless a job of `tenant` fits. `replaced` is a waiting job whose place it takes. */
  requireRoom(tenant?: string, replaced?: { readonly tenant?: string | undefined }): void {
    const { maxWaiting, tenantMaxWaiting: most } = this.#jobs.policy;
    if (most && tenant && tenant !== replaced?.tenant)
      this.#admit(this.#jobs.tenants.get(tenant).waiting, most, partText(tenant));
    this.countPage();
    if (maxWaiting && !replaced) this.#admit(this.#read()[0], maxWaiting);
  }

  /** Throws INVALID or TOO_LARGE if even an empty queue would refuse a flow. */
  requireFit({ count, tenant, bytes = 0, missing, policy }: FlowSize): void {
    this.#jobs.stored.offer(policy);
    this.#jobs.requireParts(missing);
    requireBytes(this.#jobs.tx, bytes);
    const most = this.#limitOf(tenant);
    if (most && count > most) throw this.#noRoom("INVALID", most, partText(tenant));
  }

  /** Throws OVERLOADED unless `count` more jobs fit now, or INVALID if they never can. */
  requireRoomFor(count: number, tenant: string | undefined): void {
    const most = this.#limitOf(tenant);
    if (!most) return;
    if (!tenant) this.countPage();
    const waiting = tenant ? this.#jobs.tenants.get(tenant).waiting : this.#read()[0];
    if (waiting + count > most)
      throw this.#noRoom(count > most ? "INVALID" : "OVERLOADED", most, partText(tenant));
  }

  #limitOf(tenant: string | undefined): number | undefined {
    return this.#jobs.policy[tenant ? "tenantMaxWaiting" : "maxWaiting"];
  }

  /** Throws OVERLOADED at the limit, or INVALID if this step alone exceeds it and can never fit. */
  #admit(waiting: number, maxWaiting: number, tenant = ""): void {
    const own = (this.#added ??= new Map<string, number>()).get(tenant) ?? 0;
    this.#added.set(tenant, own + 1);
    if (waiting < maxWaiting) return;
    throw this.#noRoom(own < maxWaiting ? "OVERLOADED" : "INVALID", maxWaiting, tenant);
  }

  #noRoom(code: "OVERLOADED" | "INVALID", maxWaiting: number, tenant = ""): QuorateError {
    const limit = tenant ? ` for tenant ${tenant}: perTenant.maxWaiting` : ": maxWaiting";
    const advice =
      code === "INVALID"
        ? `Add at most ${maxWaiting} jobs at once`
        : "Try again when the workers have caught up";
    return fail(code, {
      object: "queue",
      what: `${queueOf(this.#jobs)} has no room${limit} is ${maxWaiting}`,
      remedy: `${advice}, or raise the limit.`,
      details: { maxWaiting, ...(tenant && { tenant }) },
    });
  }

  /** If the counter is missing or damaged, counting restarts from 0. */
  #read(): readonly [count: number, cursor: string] {
    if (this.#counter !== undefined) return this.#counter;
    const stored = this.#jobs.get(keys.waiting)?.value ?? "";
    const [, count = 0, cursor = ""] = /^(\d{1,15}) (.+)$/s.exec(stored) ?? [];
    return (this.#counter = [Number(count), cursor]);
  }

  #store(count: number, cursor: string): void {
    this.#counter = [count, cursor];
    this.#jobs.put(keys.waiting, `${count} ${cursor}`);
  }
}

/** Returns a size for each queue and tenant that gets a child. The root is first in `flow`. */
export function sizesOf(flow: readonly { prefix: string; job: JobRequest }[]): FlowSize[] {
  const sizes = new Map<string, FlowSize>();
  const largest = flow.slice(1).reduce((most, { job }) => Math.max(most, jsonBytes(job)), 0);
  for (const [at, { prefix, job }] of flow.entries())
    for (const tenant of new Set([undefined, job.tenant])) {
      const key = JSON.stringify([prefix, tenant]);
      const size = { prefix, tenant, count: 0, children: 0, ...sizes.get(key) };
      sizes.set(key, size);
      size.count++;
      if (at > 0) size.children++;
      if (tenant !== undefined) continue;
      if (Object.keys(size.policy ?? {}).length === 0) size.policy = job.policy;
      if (at === 0) continue;
      size.bytes = largest + ADDED_BYTES;
      size.missing = [...new Set(missingParts([job]).concat(size.missing ?? []))];
    }
  return [...sizes.values()].filter(({ children }) => children > 0);
}
