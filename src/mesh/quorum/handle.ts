/** The handle of a quorum store. It checks each call, and runs this member's replica if it has one. */
import { fail, QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { plural } from "../../base/plural.ts";
import {
  requireCallback,
  requireCallOptions,
  requireKnownOptions,
} from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import { dateOf } from "../../mechanisms/kit/values/date-of.ts";
import { invalid } from "../../structures/arguments.ts";
import type { Vector } from "../../structures/ordering/logical.ts";
import { serveReconcile } from "../anti-entropy/reconcile.ts";
import type { Peers } from "../peers.ts";
import { ifChanged, subscribe } from "../subscribe.ts";
import type {
  QuorumOptions,
  QuorumRead,
  QuorumReadOptions,
  QuorumStore,
  QuorumStoreExplanation,
  QuorumWriteOptions,
  QuorumWritten,
} from "./api.ts";
import { readRecord, writeRecord } from "./client.ts";
import { Links } from "./links.ts";
import { isKey } from "./messages.ts";
import { contextText, parseContext } from "./record.ts";
import { Replica } from "./replica.ts";
import { quorumOf, type Settings } from "./settings.ts";
import { UpdateSlots } from "./update-slots.ts";
import { Upkeep } from "./upkeep.ts";
import type { Values } from "./values.ts";

export class Handle implements QuorumStore {
  readonly #name: string;
  readonly #settings: Settings;
  readonly #values: Values;
  readonly #links: Links;
  readonly #replica: Replica | undefined;
  readonly #upkeep: Upkeep | undefined;
  readonly #slots: UpdateSlots | undefined;
  readonly #closing = new AbortController();
  readonly #stops: Cancel[] = [];

  constructor(peers: Peers, name: string, settings: Settings, values: Values) {
    this.#name = name;
    this.#settings = settings;
    this.#values = values;
    this.#links = new Links(peers, name, settings.placement);
    this.#slots = values.isCrdt && new UpdateSlots(this.#links.object, peers.clock);
    this.#replica = settings.storage && new Replica(this.#links, name, settings.storage);
    this.#upkeep = this.#replica && new Upkeep(this.#replica, settings, this.#closing.signal);
  }

  async open(): Promise<void> {
    const [{ peers, service }, replica, upkeep] = [this.#links, this.#replica, this.#upkeep];
    await replica?.storage.open();
    this.#requireOpen();
    if (replica !== undefined && upkeep !== undefined) {
      this.#stops.push(
        this.#serve(replica),
        serveReconcile(peers, `anti-entropy/${service}`, (placement, from) =>
          replica.agreesWith(from, placement) ? replica.sharedWith(from) : undefined,
        ),
        peers.beforeLeave(() => upkeep.handOff()),
      );
      upkeep.start();
    }
    this.#stops.push(onAbort(peers.signal, () => void this.close()));
  }

  async get(key: string, options: QuorumReadOptions = {}): Promise<QuorumRead<unknown>> {
    this.#requireCall(key, options, { r: true, quorum: true });
    const { values, vector } = await this.#read(key, options);
    const read = { values, context: contextText(this.#name, key, vector) };
    return { ...read, ...(this.#values.merge && { value: this.#values.merge(values) }) };
  }

  async put(key: string, value: unknown, options: QuorumWriteOptions = {}): Promise<QuorumWritten> {
    this.#requireCall(key, options, { w: true, quorum: true, context: true });
    const context = options.context === undefined ? {} : this.#vectorOf(key, options.context);
    const quorum = quorumOf(this.#settings, "w", options);
    const write = { value: await this.#values.encode(value), context };
    return await writeRecord(this.#links, key, write, quorum, options.signal);
  }

  async delete(key: string, options: QuorumWriteOptions = {}): Promise<QuorumWritten> {
    this.#requireCall(key, options, { w: true, quorum: true, context: true });
    const write = { context: this.#vectorOf(key, options.context) };
    const quorum = quorumOf(this.#settings, "w", options);
    return await writeRecord(this.#links, key, write, quorum, options.signal);
  }

  async update(
    key: string,
    change: (value: unknown) => unknown,
    options: CallOptions & QuorumOptions = {},
  ): Promise<QuorumWritten> {
    this.#requireCall(key, options, { r: true, w: true, quorum: true });
    requireCallback(this.#links.object, change, "(count = 0) => count + 1");
    const { clock } = this.#links.peers;
    const quorum = quorumOf(this.#settings, "w", options);
    const deadlineMs = clock.monotonicMs() + quorum.timeoutMs;
    const leftMs = (): number => deadlineMs - clock.monotonicMs();
    const release = await this.#slots?.take(key, quorum.timeoutMs, options.signal);
    try {
      this.#requireOpen();
      const { values, vector } = await this.#read(key, { ...options, timeoutMs: leftMs() });
      const write = { value: await this.#values.update(key, values, change), context: vector };
      const rest = { ...quorum, timeoutMs: leftMs() };
      return await writeRecord(this.#links, key, write, rest, options.signal);
    } finally {
      release?.();
    }
  }

  owners(key: string): readonly string[] {
    return this.#settings.placement.owners(this.#requireKey(key));
  }

  explain(): QuorumStoreExplanation {
    const { placement, r, w, quorum } = this.#settings;
    const replica = this.#replica;
    const replicas = placement.replicas.map((name) => {
      const atMs = this.#upkeep?.comparedAtMs.get(name);
      const comparedAt = atMs === undefined ? undefined : dateOf(atMs);
      return { name, isInView: this.#links.isMember(name), comparedAt };
    });
    const [keys, hints] = [replica?.index.revisions.size ?? 0, replica?.index.hints.size ?? 0];
    const inView = replicas.filter(({ isInView }) => isInView).length;
    return {
      kind: "quorumStore",
      name: this.#name,
      layer: "intent",
      summary: `${inView} of ${plural(replicas.length, "replica")} in view, ${plural(keys, "key")}, ${plural(hints, "hint")}`,
      n: placement.n,
      r,
      w,
      quorum,
      keys,
      tombstones: replica?.index.tombstones.size ?? 0,
      hints,
      replicas,
      mismatched: [...(replica?.mismatched ?? [])].sort(),
      malformed: replica?.malformed ?? 0,
    };
  }

  watch(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<QuorumStoreExplanation, void> {
    const { object, peers } = this.#links;
    requireKnownOptions(object, options, { signal: true });
    const listen = (push: (changed: true) => void): Cancel => {
      let cancel: Cancel;
      const poll = (): void => {
        push(true);
        cancel = peers.clock.after(1_000, poll);
      };
      poll();
      return () => cancel();
    };
    const ends = { closing: peers.signal, signals: [options.signal, this.#closing.signal] };
    const read = ifChanged(() => this.explain());
    return subscribe({ listen, unreadMax: 1, ...ends }, read);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    for (const stop of this.#stops.splice(0)) stop();
    await this.#replica?.storage.settled();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #serve(replica: Replica): Cancel {
    const { peers, service, object } = this.#links;
    try {
      return peers.serve(service, (body, { from }) => replica.answer(body, from));
    } catch (cause) {
      const remedy = "Open it once and share the handle, or close the first one.";
      throw fail("INVALID", { object, what: "is already open on this member", remedy }, cause);
    }
  }

  async #read(
    key: string,
    options: QuorumReadOptions,
  ): Promise<{ values: unknown[]; vector: Vector }> {
    const quorum = quorumOf(this.#settings, "r", options);
    const { versions, context } = await readRecord(this.#links, key, quorum, options.signal);
    try {
      const values = await Promise.all(versions.map(({ value }) => this.#values.decode(value)));
      return { values, vector: context };
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      // Without the context, nobody could replace or delete the value.
      const details = { context: contextText(this.#name, key, context) };
      const remedy = `${error.help} To replace or delete it, use the details.context of this error.`;
      throw new QuorateError({ ...error.failure, remedy, details }, error.cause);
    }
  }

  #vectorOf(key: string, context: unknown): Vector {
    const vector = parseContext(this.#name, key, context);
    if (vector !== undefined) return vector;
    const shown = typeof context === "string" ? context.slice(0, 40) : context;
    throw invalid(this.#links.object, "context", shown, "the context from a get() of the same key");
  }

  #requireCall(key: string, options: CallOptions, names: Readonly<Record<string, true>>): void {
    this.#requireKey(key);
    requireCallOptions(this.#links.object, options, names);
    this.#requireOpen();
  }

  #requireKey(key: string): string {
    if (isKey(key)) return key;
    const shown: unknown = typeof key === "string" ? String(key).slice(0, 40) : key;
    throw invalid(this.#links.object, "the key", shown, "text of 1 to 256 characters");
  }

  #requireOpen(): void {
    if (!this.#closing.signal.aborted && !this.#links.peers.signal.aborted) return;
    const what = "was closed, or its member has left the mesh";
    throw fail("CLOSED", { object: this.#links.object, what, remedy: "Open the store again." });
  }
}
