/**
 * The server side of operational transformation. A document's log is the central order, so any
 * number of servers can serve one text, and none of them has state that must survive.
 *
 * Invariants:
 * - I1 An operation is appended only if the log still ends where it was transformed.
 * - I2 It is transformed past every entry after the client's position. If one of them is the
 *   operation itself, it is a duplicate. With I1, each operation is appended at most once.
 * - I3 An operation that does not fit the text is never stored.
 */
import { fail } from "../../../base/errors.ts";
import { Limiter } from "../../../base/limiter.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { invalid, requireInteger } from "../../../structures/arguments.ts";
import type * as ot from "../../../structures/convergence/ot/client.ts";
import { sizeOf } from "../../../structures/convergence/ot/client.ts";
import { apply, isText, transform } from "../../../structures/convergence/ot/text.ts";
import { warn } from "../../kit/object/warn.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  finishBeforeClose,
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { epochOf } from "../../../contract/epoch.ts";
import { document } from "../document/document.ts";
import type { DocumentHandle, LoadedDocument } from "../document/handle.ts";
import { DOCUMENT } from "../document/layout.ts";
import { readLog } from "../document/read.ts";
import { decodeEntry, decodeSnapshot, encode, History, SIZE_MAX, toEntry } from "./history.ts";

const WAITING_MAX = 1_024;
const ATTEMPTS_MAX = 30;
/** Each step costs time in every transformation. */
const STEPS_MAX = 10_000;
/** After transforming this many steps, the server lets the event loop turn. */
const STEPS_PER_SLICE = 100_000;
/** Large operations cause a compaction before there are `keepOperations` of them. */
const LOG_BYTES_MAX = 2 ** 20;

export interface OtServerOptions {
  /** How many operations a client may be behind, and how often the log is compacted. Default 1,000. */
  readonly keepOperations?: number | undefined;
}

export interface OtOpenOptions extends CallOptions {
  /** The text of a document that does not exist yet. Default: empty. */
  readonly initial?: string | undefined;
}

export interface OtFollowOptions extends CallOptions {
  /** The `version` of the client. */
  readonly from: ot.OtVersion;
}

/** `position` is that of the operation in the log. After `too-old`, an earlier call may have stored it. */
export type OtSubmitted =
  | { readonly ok: true; readonly position: number; readonly duplicate: boolean }
  | Refused<"too-old" | "deleted">;

/** The last change of a client that cannot go on. It must open the text again. */
export interface OtEnd {
  readonly kind: "too-old" | "deleted";
}

/** Serves one text. Keep it for as long as clients edit, because it caches the text. */
export class OtServer {
  readonly #on: PrimitiveObject;
  readonly #document: DocumentHandle;
  readonly #keep: number;
  readonly #calls: Limiter;
  #history: History;
  /** The size of the updates that this server has loaded or written since it last compacted. */
  #logBytes = 0;
  #isCompacting = false;
  /** The epoch of `#history`. */
  #epoch = 0;

  constructor(on: OnCommitment, name: Name, options: OtServerOptions) {
    this.#on = objectOf(on, DOCUMENT, name);
    this.#document = document(on, name);
    const { object } = this.#on;
    requireKnownOptions(object, options, { keepOperations: true });
    const { keepOperations = 1_000 } = options;
    this.#keep = requireInteger(object, "keepOperations", keepOperations, 1, 100_000);
    this.#calls = new Limiter(1, this.#on.layer.clock);
    this.#history = new History(0, this.#keep);
  }

  /** Returns the current text for a new client. Of several first texts, one is stored. */
  async open(options: OtOpenOptions = {}): Promise<ot.OtState> {
    requireCallOptions(this.#on.object, options, { initial: true });
    const { initial = "", ...call } = options;
    if (!isText(initial) || initial.length > SIZE_MAX)
      throw invalid(this.#on.object, "initial", initial, `a text of up to ${SIZE_MAX} characters`);
    return await this.#inOrder(call, async () => {
      if ((await this.#refresh(call)).position === 0 && initial !== "") {
        const first = encode({ client: "", sequence: 0, operation: [initial] });
        await this.#document.append(first, { ...call, ifPosition: 0 });
        await this.#refresh(call);
      }
      const { generation, position, text } = this.#history;
      return { generation, position, text };
    });
  }

  /**
   * Transforms a client's operation and stores it. The client learns that from `follow`. After any
   * error it is safe to submit again. Throws INVALID or TOO_LARGE (definite) for a bad submission.
   * Cost: one round trip and flush, and two more round trips if another server has appended.
   */
  submit(submission: ot.OtSubmission, options: CallOptions = {}): Promise<OtSubmitted> {
    return finishBeforeClose(this.#on, this.#submit(submission, options));
  }

  async #submit(submission: ot.OtSubmission, options: CallOptions): Promise<OtSubmitted> {
    const { object, layer } = this.#on;
    requireCallOptions(object, options, {});
    const entry = toEntry(submission);
    if (entry === undefined)
      throw invalid(
        object,
        "the submission",
        submission,
        "the object that otClient passed to send",
      );
    const checked = { ...entry, ...this.#requireVersion(submission) };
    if (entry.operation.length > STEPS_MAX || sizeOf(entry.operation) > SIZE_MAX)
      throw this.#tooLarge(`the operation has over ${STEPS_MAX} steps or ${SIZE_MAX} characters`);
    const epoch = epochOf(layer);
    const result = await this.#inOrder(options, async (): Promise<OtSubmitted> => {
      const backoff = new Backoff(layer, { minMs: 2, maxMs: 200 });
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        // One conflict only shows that the cache was old. More show a race with another server.
        if (attempt > 2) await backoff.pause(options.signal);
        const { generation, position } = this.#history;
        const isBehind =
          generation !== checked.generation ||
          position < checked.position ||
          this.#epoch !== epochOf(this.#on.layer);
        if (attempt > 0 || isBehind) await this.#refresh(options);
        if (epoch !== epochOf(layer))
          return { ok: false, reason: "too-old", why: `${object} may have lost operations` };
        const outcome = await this.#tryAppend(checked, options);
        if (outcome !== undefined) return outcome;
      }
      const what = `other servers appended first ${ATTEMPTS_MAX} times`;
      throw fail("CONTENTION", { object, what, remedy: "Submit the operation again." });
    });
    const isRound = result.ok && !result.duplicate && result.position % this.#keep === 0;
    if (isRound || (this.#logBytes > LOG_BYTES_MAX && !this.#isCompacting)) void this.#compact();
    return result;
  }

  /** Yields each operation after `from`, until `signal` aborts. It outlasts outages. Cost: one watch. */
  async *follow(options: OtFollowOptions): AsyncGenerator<ot.OtChange | OtEnd, void> {
    requireCallOptions(this.#on.object, options, { from: true });
    if (typeof options?.from !== "object")
      throw invalid(this.#on.object, "from", options?.from, "the version of the client");
    const from = this.#requireVersion(options.from);
    let { position } = from;
    for await (const change of this.#document.follow({ ...options, from })) {
      if (!("position" in change))
        return yield { kind: change.kind === "lost" ? "too-old" : "deleted" };
      const entries =
        change.kind === "updates"
          ? change.updates.map((update) => decodeEntry(this.#on, update))
          : decodeSnapshot(this.#on, change).entries;
      const missing = change.position - position;
      if (missing > entries.length) return yield { kind: "too-old" };
      for (const entry of entries.slice(entries.length - missing))
        yield { kind: "operation", position: ++position, ...entry };
    }
  }

  /** Returns undefined if the log no longer ends where the cache does. */
  async #tryAppend(given: ot.OtSubmission, call: CallOptions): Promise<OtSubmitted | undefined> {
    const { client, sequence } = given;
    const history = this.#history;
    const { generation, position } = history;
    const refuse = (reason: OtEnd["kind"], what: string): OtSubmitted => {
      return { ok: false, reason, why: `${this.#on.object} ${what}` };
    };
    if (generation !== given.generation) return refuse("deleted", "was deleted");
    requireInteger(this.#on.object, "position", given.position, 0, position);
    const unseen = history.after(given.position);
    if (unseen === undefined)
      return refuse("too-old", `no longer has the operations after position ${given.position}`);
    const at = unseen.findIndex((each) => each.client === client && each.sequence === sequence);
    if (at >= 0) return { ok: true, position: given.position + at + 1, duplicate: true };

    let { operation } = given;
    let steps = 0;
    for (const stored of unseen) {
      operation = transform(operation, stored.operation, "right");
      steps += operation.length + stored.operation.length;
      if (steps < STEPS_PER_SLICE) continue;
      steps = 0;
      await sleep(this.#on.layer.clock, 1);
    }
    const text = apply(history.text, operation);
    if (text.length > SIZE_MAX)
      throw this.#tooLarge(`the text would exceed ${SIZE_MAX} characters`);
    const entry = { client, sequence, operation };
    const condition = { generation, ifPosition: position };
    const update = encode(entry);
    if (!(await this.#document.append(update, { ...call, ...condition })).ok) return undefined;
    this.#logBytes += update.length;
    history.push(entry, text);
    return { ok: true, position: history.position, duplicate: false };
  }

  async #refresh(call: CallOptions): Promise<History> {
    const known = this.#history;
    const { head, loaded } = await readLog(this.#on, call, { after: known.position });
    const epoch = epochOf(this.#on.layer);
    const isKept = epoch === this.#epoch && head.position >= known.position;
    if (isKept && loaded.generation === known.generation) return known.extend(this.#on, loaded);
    const whole = known.position === 0 ? loaded : await this.#document.load(call);
    [this.#history, this.#epoch] = [this.#historyOf(whole), epoch];
    this.#logBytes = whole.updates.reduce((sum, { length }) => sum + length, 0);
    return this.#history;
  }

  #historyOf(loaded: LoadedDocument): History {
    return new History(loaded.generation, this.#keep).extend(this.#on, loaded);
  }

  /** If this fails, the log stays longer until the next compaction. */
  async #compact(): Promise<void> {
    const build = (stored: LoadedDocument): Uint8Array => {
      const { text, entries } = this.#historyOf(stored);
      return encode({ text, entries });
    };
    const { position } = this.#history;
    [this.#logBytes, this.#isCompacting] = [0, true];
    try {
      // One call replaces only a limited number of large entries.
      for (let isDone = false; !isDone;) {
        const result = await this.#document.compact(build);
        isDone = !result.ok || result.duplicate || result.position >= position;
      }
    } catch (error) {
      if (!this.#on.layer.closing.aborted) warn(this.#on, "compaction failed", error);
    }
    this.#isCompacting = false;
  }

  /** Runs the calls that use the cache one at a time. */
  #inOrder<T>({ signal, timeoutMs = TIMEOUT_MS }: CallOptions, work: () => Promise<T>): Promise<T> {
    if (this.#calls.length >= WAITING_MAX) {
      const what = `has ${WAITING_MAX} calls waiting`;
      throw fail("OVERLOADED", { object: this.#on.object, what, remedy: "Try again later." });
    }
    return this.#calls.run(this.#on.object, { signal, timeoutMs }, work);
  }

  #requireVersion(given: ot.OtVersion): ot.OtVersion {
    return {
      generation: requireInteger(this.#on.object, "generation", given?.generation, 1),
      position: requireInteger(this.#on.object, "position", given.position, 0),
    };
  }

  #tooLarge(what: string): Error {
    const remedy = "Split the text into several documents, and open it again.";
    return fail("TOO_LARGE", { object: this.#on.object, what, remedy });
  }
}

/** Returns a server for the text in the document `name`, without I/O. */
export function otServer(on: OnCommitment, name: Name, options: OtServerOptions = {}): OtServer {
  return new OtServer(on, name, options);
}
