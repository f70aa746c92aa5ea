/**
 * Stores the items of one fan-out. `fan-out.ts` decides what happens to them.
 *
 * Invariants:
 * - I1 The counts and the indexes change in the transaction that changes an item.
 * - I2 Nothing here reads or writes the run's record, so an item costs the same in any run.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { jobName, jobNumber } from "../../assignment/queue/layout.ts";
import { readJson } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import {
  fanOutPart,
  type FanOutRecord,
  fanOutRecord,
  type Item,
  ITEM_STATES,
  itemPart,
  itemRecord,
  type ItemState,
  OPEN_RANKS,
} from "./item-layout.ts";
import type { FanOutRef } from "./layout.ts";

/** In characters. The largest list takes 31 such pages, which one transaction can write. */
const PAGE_LENGTH = 32_768;
const pageSchema = is.list(is.json);

export class Items {
  readonly record: FanOutRecord;
  /**
   * Set once an item was missing. It stops further reads, because every item is missing when a
   * backend runs the procedure on an empty cache.
   */
  hasMetDamage = false;
  readonly #jobs: Jobs;
  readonly #part: string;
  #stored: Bytes | undefined;
  #page: { readonly first: number; readonly values: readonly unknown[] } | undefined;

  constructor(jobs: Jobs, ref: FanOutRef, record: FanOutRecord, stored?: Bytes) {
    [this.#jobs, this.#part, this.record, this.#stored] = [jobs, fanOutPart(ref), record, stored];
  }

  /** Returns undefined if the fan-out is missing or unreadable. */
  static read(jobs: Jobs, ref: FanOutRef): Items | undefined {
    const kv = jobs.get(fanOutPart(ref));
    const record = kv && fanOutRecord.read(kv);
    return record && new Items(jobs, ref, record, kv?.value);
  }

  /** The size of all that this request has read. What it writes back is about as large. */
  get readBytes(): number {
    return this.#jobs.used.bytes;
  }

  /** Stores the record if it has changed. Call this once, at the end of a request. */
  store(): void {
    const value = fanOutRecord.encode(this.record);
    if (value !== this.#stored) this.#jobs.put(this.#part, (this.#stored = value));
  }

  storeList(values: readonly unknown[]): void {
    let page = "";
    for (const [at, value] of values.entries()) {
      page += `,${JSON.stringify(value)}`;
      if (page.length < PAGE_LENGTH && at < values.length - 1) continue;
      this.#jobs.put(`${this.#part}p${jobName(at)}`, utf8(`[${page.slice(1)}]`));
      page = "";
    }
  }

  count(...states: readonly ItemState[]): number {
    return states.reduce((sum, state) => sum + (this.record.counts[state] ?? 0), 0);
  }

  get(index: number): Item | undefined {
    const kv = this.#jobs.get(this.#part + itemPart(index));
    const item = kv && itemRecord.read(kv);
    return item?.index === index ? item : undefined;
  }

  /** Returns the first entries of the open ("o") or failed ("f") items that follow `after`. */
  scan(part: "o" | "f", limit: number, after?: string): { entry: string; index: number }[] {
    return this.#jobs
      .scan(this.#part + part, limit, undefined, after)
      .map(({ rest }) => ({ entry: rest, index: jobNumber(part === "o" ? rest.slice(1) : rest) }));
  }

  /** Creates the next item of the list, applies `start` to it, and stores it. */
  begin(start: (item: Item) => void): void {
    const index = this.record.begun++;
    const item: Item = { index, state: "pending", value: this.#valueAt(index) };
    if (item.value !== undefined) return this.#update(item, [], start);
    for (const entry of this.#entriesOf(item)) this.#jobs.put(this.#part + entry, item.state);
    this.#noteDamage(index);
  }

  change<R>(index: number, change: (item: Item) => R): R | undefined {
    const item = this.get(index);
    if (item !== undefined) return this.#update(item, this.#entriesOf(item), change);
    return this.#noteDamage(index);
  }

  /** Backs up the first damaged item's record. Stores a replacement, with `fail` applied to it. */
  replaceDamaged(fail: (item: Item) => void): void {
    const [[index = 0, ...others] = [], jobs] = [this.record.damaged, this.#jobs];
    this.record.damaged = others.length > 0 ? others : undefined;
    const kv = jobs.get(this.#part + itemPart(index));
    if (kv !== undefined) jobs.put(`${this.#part}x${jobName(index)}`, kv.value);
    const entries = [...new Set(Object.values(OPEN_RANKS))].map(
      (rank) => jobs.get(`${this.#part}o${rank}${jobName(index)}`)?.value,
    );
    const state = ITEM_STATES.find((each) => entries.includes(each as Bytes)) ?? "done";
    const claims = state === "pending" ? 0 : 1;
    const item: Item = { index, state, claims, value: this.#valueAt(index), isLost: true };
    this.#update(item, this.#entriesOf(item), fail);
  }

  #noteDamage(index: number): undefined {
    this.record.damaged = [...new Set(this.record.damaged).add(index)];
    this.hasMetDamage = true;
  }

  #update<R>(item: Item, before: readonly string[], change: (item: Item) => R): R {
    const [{ record }, jobs, { state, job, isClaimed }] = [this, this.#jobs, item];
    const result = change(item);
    if (item.job !== job || item.state !== "running") item.isClaimed = undefined;
    const claimed = (record.claimed ?? 0) + Number(item.isClaimed ?? 0) - Number(isClaimed ?? 0);
    record.claimed = claimed > 0 ? claimed : undefined;
    record.counts[state] = this.count(state) - 1;
    if (this.count(state) <= 0) delete record.counts[state];
    record.counts[item.state] = this.count(item.state) + 1;
    const [value, after] = [itemRecord.encode(item), this.#entriesOf(item)];
    jobs.put(this.#part + itemPart(item.index), value);
    record.largestBytes = Math.max(record.largestBytes, value.length);
    if (item.error !== undefined) record.hasFailures = true;
    for (const entry of before) if (!after.includes(entry)) jobs.delete(this.#part + entry);
    for (const entry of after)
      if (!before.includes(entry) || (entry.startsWith("o") && item.state !== state))
        jobs.put(this.#part + entry, entry.startsWith("o") ? item.state : "");
    return result;
  }

  #entriesOf({ index, state, error }: Item): readonly string[] {
    const rank = state === "failed" && this.record.collects ? undefined : OPEN_RANKS[state];
    const parts = [...(rank ? [`o${rank}`] : []), ...(error === undefined ? [] : ["f"])];
    return parts.map((part) => part + jobName(index));
  }

  #valueAt(index: number): unknown {
    if (this.#page?.values[index - this.#page.first] === undefined) {
      const after = index === 0 ? undefined : jobName(index - 1);
      const [page] = this.#jobs.scan(`${this.#part}p`, 1, undefined, after);
      const values = (page && readJson(page.value, pageSchema)) ?? [];
      this.#page = { first: jobNumber(page?.rest ?? "") + 1 - values.length, values };
    }
    return this.#page.values[index - this.#page.first];
  }
}
