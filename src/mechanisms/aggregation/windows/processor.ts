/**
 * The active worker of a windows job: opens the job, loads its state, and then polls, computes and
 * commits until it is stopped.
 *
 * Invariants:
 * - I1 The state in memory is at most one commit ahead of the store. That commit is sent again
 *   until the backend has answered. After any other error, the state is dropped. A store that stays
 *   full is such an error, so that the member reports it and `explain` shows it.
 * - I2 While there is nothing to do, the worker sends nothing. Two watches and a timer wake it.
 */
import { text } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { retry } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { STEP_ASIDE } from "../../assignment/group/call.ts";
import { REFUSED_RETRY_MS } from "../../kit/worker/attempt-history.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { follow, followRange } from "../../kit/object/follow.ts";
import { relatedObject, type PrimitiveObject, runProcedure } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { isTemporaryForMember } from "../../kit/object/retry-waiting.ts";
import { TOPIC, topicRefOf } from "../../ordering/topic/definition.ts";
import { headsPrefix } from "../../ordering/topic/layout.ts";
import { readState } from "../../ordering/topic/fetch.ts";
import { openTopic, waitForTopic } from "../../ordering/topic/open.ts";
import { type Commit, Computation } from "./computation.ts";
import type { ParsedDefinition, WindowsDefinition } from "./definition.ts";
import { describeRefusal, readWorkers } from "./explanation.ts";
import { inputOf } from "./input.ts";
import { flushKey, groupName, pageKey, PAGES, type Run } from "./layout.ts";
import { OUTPUTS } from "./outputs.ts";
import { commit, type Fence, open, stage } from "./procedures.ts";
import { poll } from "./reads.ts";

/** At most 8 MiB. */
const PAGES_PER_READ = 32;
const REST_MS_MAX = 3_600_000;
const FULL_MS_MAX = 5_000;

type Ending = typeof STEP_ASIDE | undefined;

export class Processor {
  readonly #on: PrimitiveObject;
  readonly #source: PrimitiveObject;
  readonly #definition: WindowsDefinition & ParsedDefinition;
  readonly #onFailure: (why: string) => void;
  readonly #signal: AbortSignal;
  /** Aborts when something may have changed since the last poll began. */
  #news = new AbortController();

  /** `signal` stops the worker. `onFailure` receives the last failure of a commit. */
  constructor(
    on: PrimitiveObject,
    definition: WindowsDefinition & ParsedDefinition,
    signal: AbortSignal,
    onFailure: (why: string) => void,
  ) {
    this.#on = on;
    this.#source = relatedObject(on.layer, TOPIC, definition.form.source);
    this.#definition = definition;
    this.#signal = signal;
    this.#onFailure = onFailure;
  }

  /** Returns when it is stopped or fenced, or steps aside. Throws if the job cannot continue. */
  async run(token: number): Promise<Ending> {
    const ended = new AbortController();
    const { signal, stop } = this.#on.layer.anySignal([this.#signal, ended.signal]);
    onAbort(signal, () => this.#news.abort());
    const watches = [
      this.#wakeOn(signal, () => followRange(this.#source, headsPrefix(""), { signal })),
      this.#wakeOn(signal, () => follow(this.#on, flushKey(this.#on.prefix), { signal })),
    ];
    try {
      await this.#checkRetention();
      return await this.#process(await this.#open(token));
    } catch (error) {
      if (!this.#signal.aborted && !QuorateError.is(error, "STALE_TOKEN")) throw error;
      return undefined;
    } finally {
      ended.abort();
      stop();
      await Promise.all(watches);
    }
  }

  /** A release can lengthen the retention of the outputs. Any other change gets a warning. */
  async #checkRetention(): Promise<void> {
    const call = { signal: this.#signal };
    for (const output of OUTPUTS.map((name) => this.#definition[name])) {
      const on = relatedObject(this.#on.layer, TOPIC, output.name);
      const { settings } = output.retention ? await this.#retry(() => readState(on, call)) : {};
      if (settings) await this.#retry(() => openTopic(on, topicRefOf(output), settings, call));
    }
  }

  async #open(token: number): Promise<Run> {
    const { form, policy } = this.#definition;
    for (;;) {
      const run = await this.#call(open, { prefix: this.#on.prefix, form, policy, token });
      if (run === "again") continue;
      if (run !== null) return run;
      await waitForTopic(this.#source, { signal: this.#signal });
    }
  }

  async #process(run: Run): Promise<Ending> {
    const { prefix, layer } = this.#on;
    const { token, epoch, sourceCreated } = run;
    const computation = await this.#load(run);
    let knownSince = run.checkpoint.refusal?.since;
    for (let sequence = 0; !this.#signal.aborted;) {
      this.#news = new AbortController();
      const [positions, wanted] = [computation.positions, computation.wanted()];
      const { form } = this.#definition;
      const args = { prefix, form, sourceCreated, positions, wanted };
      const { result: polled, revision } = await this.#retry(() =>
        runProcedure(this.#on, poll, args, { signal: this.#signal }),
      );
      // The source has gained partitions, which happens at most once.
      if (polled.heads.length > positions.length)
        return await this.#process(await this.#open(token));
      const polledAt = layer.clock.monotonicMs();
      const input = await this.#unlessStopped(inputOf(this.#definition, positions, polled));
      if (input === undefined) break;
      const done = computation.run(input);
      if (done !== undefined)
        await this.#store({ prefix, token, epoch, sequence: ++sequence }, done, revision);
      const { refusal } = computation;
      if (refusal !== undefined) {
        const logger = layer.logger ?? layer.standardError;
        if (refusal.since !== knownSince)
          warn(this.#on, describeRefusal(refusal), refusal.why, logger);
        knownSince = refusal.since;
        if (await this.#waitForStandby(refusal.until - polled.nowMs)) return STEP_ASIDE;
        continue;
      }
      const restMs = computation.restMs() - (layer.clock.monotonicMs() - polledAt);
      if (restMs > 0) await sleep(layer.clock, Math.min(restMs, REST_MS_MAX), this.#news.signal);
      // An embedded backend answers without a turn of the event loop, which heartbeats need.
      await new Promise<void>((resolve) => layer.clock.soon(resolve));
    }
    return undefined;
  }

  /** A schema that hangs must not keep the job from its next worker. */
  #unlessStopped<T>(reading: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      if (this.#signal.aborted) resolve(undefined);
      const forget = onAbort(this.#signal, () => resolve(undefined));
      void reading.then(resolve, reject).finally(forget);
    });
  }

  /** Pauses, and returns true if another worker stands by. A sole worker keeps its loaded state. */
  async #waitForStandby(leftMs: number): Promise<boolean> {
    const [on, signal] = [this.#on, this.#signal];
    await sleep(on.layer.clock, Math.min(REFUSED_RETRY_MS, leftMs), signal);
    const { source } = this.#definition.form;
    return (await this.#retry(() => readWorkers(on, source, { signal }))).count > 1;
  }

  async #load({ checkpoint }: Run): Promise<Computation> {
    const on = this.#on;
    const { first, next } = checkpoint.pages;
    const pages: string[] = [];
    // The fence keeps the pages from changing, so they need no snapshot, and a retry can continue.
    await this.#retry(async () => {
      const paging = { limit: PAGES_PER_READ, isSnapshot: false };
      const last = first + pages.length > 0 ? pageKey("", first + pages.length - 1) : PAGES;
      for await (const { kvs } of readPages(on, PAGES, { signal: this.#signal }, paging, last))
        for (const { key, value } of kvs)
          if (key === on.withNamespace(pageKey(on.prefix, first + pages.length)))
            pages.push(text(value));
    });
    try {
      if (first + pages.length < next) throw new Error(`page ${first + pages.length} is missing`);
      return new Computation(this.#definition, checkpoint, pages.slice(0, next - first));
    } catch (error) {
      const what = `has open windows that this version cannot read: ${errorText(error)}`;
      const remedy = "Use the version that wrote them. Or stop the job, and delete it.";
      throw fail("LAYOUT", { object: on.object, what, remedy }, error);
    }
  }

  async #store(
    fence: Fence,
    { checkpoint, pages, outputs, flushed }: Commit,
    readAt: number,
  ): Promise<void> {
    const firstNew = checkpoint.pages.next - pages.length;
    for (const [at, page] of pages.slice(0, -1).entries())
      await this.#call(stage, { ...fence, number: firstNew + at, page });
    await this.#call(commit, {
      ...fence,
      checkpoint,
      page: pages.at(-1),
      outputs: OUTPUTS.filter((name) => outputs.lines[name].length > 0).map((name) => {
        return { topic: topicRefOf(this.#definition[name]), lines: outputs.lines[name].join("") };
      }),
      group: groupName(this.#on.name),
      flushed,
      readAt,
    });
    if (outputs.lastFailure !== undefined) this.#onFailure(outputs.lastFailure);
  }

  #call<A, R>(procedure: Procedure<A, R>, args: A): Promise<R> {
    return this.#retry(() => this.#on.run(procedure, args, { signal: this.#signal }));
  }

  #retry<T>(attempt: () => Promise<T>): Promise<T> {
    const { clock } = this.#on.layer;
    let fullSince: number | undefined;
    const canRetry = (error: unknown): boolean => {
      // The connection logs an outage once for all of its workers.
      if (!QuorateError.is(error, "QUOTA")) return isTemporaryForMember(error);
      if (fullSince === undefined)
        warn(this.#on, "is waiting for room in the store", error.message);
      fullSince ??= clock.monotonicMs();
      return clock.monotonicMs() - fullSince < FULL_MS_MAX;
    };
    return retry(this.#on.layer, attempt, { canRetry, signal: this.#signal });
  }

  /** Wakes the worker at each change, until `signal` aborts. The polls report the backend's errors. */
  async #wakeOn(signal: AbortSignal, changes: () => AsyncIterable<unknown>): Promise<void> {
    const watch = async (): Promise<void> => {
      try {
        for await (const _ of changes()) this.#news.abort();
      } finally {
        this.#news.abort();
      }
    };
    await retry(this.#on.layer, watch, { canRetry: () => true, signal }).catch(() => {});
  }
}
