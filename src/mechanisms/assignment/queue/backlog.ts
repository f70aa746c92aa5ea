/**
 * Enforces `maxWaiting`. A queue counts its waiting jobs only while its policy has that limit. The
 * jobs that wait when the limit appears are counted in pages, by a deadline and by each add.
 *
 * Invariant: the counter is the number of waiting jobs whose state entry sorts up to its cursor.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import * as is from "../../kit/schema.ts";
import type { Jobs } from "./jobs.ts";
import { type JobRequest, keys, partText, queueOf, WAITING_LETTERS } from "./layout.ts";
import { policySchema } from "./policy.ts";

/** On etcd, each key of a page is one of 128 conditions. */
const PAGE = 32;
/** These cursors sort before and after all state entries. */
const [BEGUN, COUNTED] = ["!", "~"];

/** How many jobs a whole flow adds to one queue, and to its largest tenant there. */
export const flowSizeSchema = is.shape({
  prefix: is.prefix,
  count: is.count,
  tenant: is.optional(is.bytes),
  tenantCount: is.count,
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

  /** Call this when the limit appears or goes. */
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

  /** Throws INVALID if a flow alone exceeds a limit. */
  requireFit({ count, tenant = "", tenantCount, policy }: FlowSize): void {
    this.#jobs.stored.offer(policy);
    const { maxWaiting, tenantMaxWaiting: most } = this.#jobs.policy;
    if (most && tenantCount > most) throw this.#noRoom("INVALID", most, partText(tenant));
    if (maxWaiting && count > maxWaiting) throw this.#noRoom("INVALID", maxWaiting);
  }

  /** Throws INVALID instead if this step alone exceeds the limit, because no retry could succeed. */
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

  /** A missing or damaged counter starts again. */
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

/** Counts the jobs of a flow. It leaves out a queue with one job, which fits any limit. */
export function sizesOf(flow: readonly { prefix: string; job: JobRequest }[]): FlowSize[] {
  const [sizes, byTenant] = [new Map<string, FlowSize>(), new Map<string, number>()];
  for (const { prefix, job } of flow) {
    const size = { prefix, count: 0, tenantCount: 0, ...sizes.get(prefix) };
    sizes.set(prefix, size);
    size.count++;
    if (Object.keys(size.policy ?? {}).length === 0) size.policy = job.policy;
    if (job.tenant === undefined) continue;
    const count = (byTenant.get(prefix + job.tenant) ?? 0) + 1;
    byTenant.set(prefix + job.tenant, count);
    if (count > size.tenantCount) [size.tenant, size.tenantCount] = [job.tenant, count];
  }
  return [...sizes.values()].filter(({ count }) => count > 1);
}
