/**
 * A client workload that runs while members fail. It holds a lock, leads an election, watches, and
 * writes keys in sequence.
 *
 * At the end it verifies that:
 * - every acknowledged write was applied exactly once;
 * - the watch delivered each change once and in order;
 * - the client never lost the lock or the leadership, and a second client saw no other leader.
 */
import assert from "node:assert/strict";
import { text, utf8, type Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";

let workloadCount = 0;

type Lock = Awaited<ReturnType<ReturnType<Quorate["lock"]>["acquire"]>>;
type Leadership = Awaited<ReturnType<ReturnType<Quorate["election"]>["campaign"]>>;

interface Handles {
  readonly q: Quorate;
  /** Observes the election over a separate connection. */
  readonly observer: Quorate;
  readonly held: Lock;
  readonly leads: Leadership;
}

export class Workload {
  readonly q: Quorate;
  /** The key prefix, unique to this workload. */
  readonly #prefix = `work${++workloadCount}/`;
  readonly acknowledged: string[] = [];
  readonly failures: string[] = [];
  /** The keys in the order in which the watch delivered them. */
  readonly seen: { readonly key: string; readonly revision: number }[] = [];
  readonly #handles: Handles;
  /** The fencing tokens of the leaders that the observer saw. */
  readonly #leaderTokens: (number | undefined)[] = [];
  /** Stops the writes. The watch continues until it has delivered them all. */
  readonly #stopWrites = new AbortController();
  readonly #stop = new AbortController();
  readonly #writing: Promise<void>;
  readonly #watching: Promise<unknown>;
  #lost: unknown;

  private constructor(handles: Handles) {
    this.q = handles.q;
    this.#handles = handles;
    for (const { signal } of [handles.held, handles.leads])
      signal.addEventListener("abort", () => (this.#lost ??= signal.reason));
    this.#watching = Promise.all([this.#watch(), this.#observe()]);
    this.#writing = this.#write();
  }

  static async #begin(url: string): Promise<Workload> {
    const q = await connect(url, { sessionTtlMs: 10_000, service: "workload" });
    const observer = await connect(url, { service: "observer" });
    const held = await q.lock("the lock").acquire();
    const leads = await q.election("the election").campaign({ value: "the only one" });
    return new Workload({ q, observer, held, leads });
  }

  /** Runs `disturb` during a new workload, and then verifies the workload. */
  static async run(url: string, disturb: (work: Workload) => Promise<void>): Promise<void> {
    const work = await Workload.#begin(url);
    try {
      await work.waitForWrites(20);
      await disturb(work);
      await work.verify();
    } finally {
      await work.close();
    }
  }

  /** Resolves when `count` more writes have been acknowledged. */
  async waitForWrites(count: number): Promise<void> {
    const from = this.acknowledged.length;
    await until(
      () => this.acknowledged.length >= from + count,
      () =>
        `${this.acknowledged.length - from} of ${count} acknowledged; ${this.failures.slice(-3).join("; ")}; lost: ${String(this.#lost)}`,
    );
  }

  /** Stops the workload and checks its results. */
  async verify(): Promise<void> {
    this.#stopWrites.abort();
    await this.#writing;
    const last = this.acknowledged.at(-1) ?? assert.fail("nothing was acknowledged");
    await until(
      () => this.seen.some(({ key }) => key === last),
      () => `the watch is at ${this.seen.at(-1)?.key}, ${last} was written`,
    );
    this.#stop.abort();
    await this.#watching;
    const { held, leads } = this.#handles;
    assert.equal(
      this.#lost,
      undefined,
      `the lock or the leadership was lost: ${String(this.#lost)}`,
    );
    held.assertHeld();
    leads.assertHeld();
    assert.deepEqual(
      new Set(this.#leaderTokens),
      new Set([leads.token]),
      "the election must have had exactly one leader",
    );
    assert.deepEqual(this.failures, []);
    const all = { kind: "range", ...this.#range } as const;
    const { kvs } = await this.q.commitment.keyspace.call(all);
    const versions = new Map(kvs.map(({ key, version }) => [text(key), version]));
    for (const key of this.acknowledged)
      assert.equal(
        versions.get(key),
        1,
        `${key} was acknowledged but applied ${versions.get(key)} times`,
      );
    assert.equal(
      new Set(this.seen.map(({ key }) => key)).size,
      this.seen.length,
      "the watch delivered a key twice",
    );
    const revisions = this.seen.map(({ revision }) => revision);
    assert.deepEqual(
      revisions,
      revisions.toSorted((a, b) => a - b),
      "the watch delivered events out of order",
    );
    for (const key of this.acknowledged)
      assert.ok(
        this.seen.some((each) => each.key === key),
        `the watch did not deliver ${key}`,
      );
  }

  async close(): Promise<void> {
    this.#stopWrites.abort();
    this.#stop.abort();
    await Promise.all([this.q.close(), this.#handles.observer.close()]);
    await Promise.allSettled([this.#writing, this.#watching]);
  }

  get #range(): { readonly key: Bytes; readonly end: Bytes } {
    return { key: utf8(this.#prefix), end: utf8(this.#prefix.replace(/\/$/, "0")) };
  }

  async #watch(): Promise<void> {
    const { signal } = this.#stop;
    const request = { ...this.#range, startRevision: 1 };
    for await (const { events } of this.q.commitment.keyspace.watch(request, { signal }))
      for (const { kv } of events) this.seen.push({ key: text(kv.key), revision: kv.modRevision });
  }

  async #observe(): Promise<void> {
    const { signal } = this.#stop;
    const election = this.#handles.observer.election("the election");
    for await (const leader of election.observe({ signal })) this.#leaderTokens.push(leader?.token);
  }

  async #write(): Promise<void> {
    for (let n = 0; !this.#stopWrites.signal.aborted; n++) {
      const key = `${this.#prefix}${String(n).padStart(6, "0")}`;
      const put = { kind: "put", key: utf8(key), value: "x" as Bytes } as const;
      try {
        await this.q.commitment.keyspace.call(put, { timeoutMs: 20_000 });
        this.acknowledged.push(key);
      } catch (error) {
        if (!QuorateError.is(error)) throw error;
        this.failures.push(error.message);
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    }
  }
}
