/** The methods that publish. A topic's handle and a named producer share them. */
import { must } from "../../../base/assert.ts";
import { utf8 } from "../../../base/bytes.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import {
  formatValue,
  requireCallOptions,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { deferCall, type JoinedTransaction } from "../../../contract/sql.ts";
import { requireId } from "../../kit/values/arguments.ts";
import { inCallOrder } from "../../kit/object/call-order.ts";
import { traceSend } from "../../kit/object/diagnostics.ts";
import {
  finishBeforeClose,
  type PrimitiveObject,
  withObjectName,
} from "../../kit/object/object.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import { type TopicDefinition, topicRefOf } from "./definition.ts";
import { joinEvents, prepareEvent, type EventRouting } from "./events.ts";
import { type Settings, settingsKey, settingsRecord, type TopicRef } from "./layout.ts";
import { type EventLines, refusalOf } from "./log.ts";
import { warnOfRetention, withDefinition } from "./policy.ts";
import { openProducer, publish } from "./procedures.ts";
import { type Published, Publisher } from "./publisher.ts";

export interface TopicPublishOptions extends CallOptions, EventRouting {}

export interface EventToPublish<In> extends EventRouting {
  readonly payload: In;
}

export interface Publishing<In> {
  /**
   * Appends an event, and resolves when it is stored durably. The events of one connection keep the
   * order of the calls, even if you do not await each call. A lost reply causes no duplicate: the
   * call repeats its request until `timeoutMs`. After an indefinite error, the event may be stored.
   *
   * Throws INVALID for a payload that the schema refuses, and TOO_LARGE above 256 KiB.
   * Cost: one round trip and one flush, which concurrent calls share.
   */
  publish(payload: In, options?: TopicPublishOptions): Promise<Published>;
  /**
   * Appends events in order, and returns a result for each. It checks all before it sends any. The
   * call is not atomic: after an indefinite error, only the first events may be stored.
   */
  publishMany(events: readonly EventToPublish<In>[], options?: CallOptions): Promise<Published[]>;
}

/** A named producer. Its calls throw STALE_TOKEN once a newer producer has its name. */
export interface TopicProducer<In = unknown> extends Publishing<In> {
  readonly name: string;
  /** It is higher than that of every earlier producer of this name. */
  readonly epoch: number;
}

/** The result of publishing in an SQL transaction. Events get their positions after the commit. */
export interface Staged {
  readonly ok: true;
}

const ROUTING = { key: true, partition: true };
const EVENT_FIELDS = { payload: true, ...ROUTING };
const OPTIONS = { one: { ...ROUTING, tx: true }, many: { tx: true } };
/** A named producer has no `tx`, because it could not learn after the commit that it was fenced. */
const NAMED_OPTIONS = { one: ROUTING, many: {} } as typeof OPTIONS;
/** A staged call cannot be split later, so it must fit a transaction whatever its partitions. */
const STAGED_EVENTS_MAX = 128;
const STAGED_CHARACTERS_MAX = 262_144;

type Prepared = readonly EventLines[] | Promise<readonly EventLines[]>;

export class Producer {
  readonly #on: PrimitiveObject;
  readonly #definition: TopicDefinition;
  readonly #topic: TopicRef;
  readonly #named: Publisher | undefined;
  readonly #options: typeof OPTIONS;

  constructor(on: PrimitiveObject, definition: TopicDefinition, named?: Publisher) {
    this.#on = on;
    this.#definition = definition;
    this.#topic = topicRefOf(definition);
    this.#named = named;
    this.#options = named === undefined ? OPTIONS : NAMED_OPTIONS;
  }

  publish(payload: unknown, options: TopicPublishOptions & TxOptions = {}): Promise<unknown> {
    return traceSend(this.#on, "publish", () => this.#publish(payload, options));
  }

  publishMany(
    given: readonly EventToPublish<unknown>[],
    options: TxOptions = {},
  ): Promise<unknown> {
    return traceSend(this.#on, "publishMany", () => this.#publishMany(given, options));
  }

  async #publish(payload: unknown, options: TopicPublishOptions & TxOptions): Promise<object> {
    requireCallOptions(this.#on.object, options, this.#options.one);
    const events = (): Prepared => {
      const event = prepareEvent(this.#on, this.#definition, payload, options);
      return event instanceof Promise ? event.then((each) => [each]) : [event];
    };
    if (options.tx !== undefined) return await this.#stage(events, options);
    return must((await this.#publisher().send(this.#topic, events(), options))[0], "a result");
  }

  async #publishMany(
    given: readonly EventToPublish<unknown>[],
    options: TxOptions,
  ): Promise<object> {
    const on = this.#on;
    requireCallOptions(on.object, options, this.#options.many);
    if (!Array.isArray(given))
      throw on.invalid(`was given ${formatValue(given)}`, "Give a list of { payload }.");
    const prepare = (event: EventToPublish<unknown>): EventLines | Promise<EventLines> => {
      if (typeof event !== "object" || event === null || !("payload" in event))
        throw on.invalid("was given an event without a payload", "Give a list of { payload }.");
      requireKnownOptions(on.object, event, EVENT_FIELDS);
      return prepareEvent(on, this.#definition, event.payload, event);
    };
    const events = (): Prepared =>
      this.#definition.payload === undefined
        ? (given.map(prepare) as EventLines[])
        : Promise.all(given.map(async (event) => await prepare(event)));
    if (options.tx !== undefined) return await this.#stage(events, options);
    return given.length === 0 ? [] : await this.#publisher().send(this.#topic, events(), options);
  }

  /** Takes the name over from every earlier producer. */
  async open(name: string, options?: CallOptions): Promise<TopicProducer> {
    const on = this.#on;
    requireId(on, "the name of the producer", name);
    const id = utf8(`=${name}`);
    const epoch = await on.run(openProducer, { topic: this.#topic, id }, options);
    const named = new Producer(on, this.#definition, new Publisher(on, { id, epoch }));
    return {
      name,
      epoch,
      publish: (payload, call) =>
        finishBeforeClose(on, named.publish(payload, call)) as Promise<Published>,
      publishMany: (events, call) =>
        finishBeforeClose(on, named.publishMany(events, call)) as Promise<Published[]>,
    };
  }

  #publisher(): Publisher {
    return this.#named ?? sharedPublisher(this.#on);
  }

  /**
   * Stages events after those of the transaction's earlier calls. It waits only until their statements
   * are sent, because a statement that is held back could come after the end of the transaction.
   */
  async #stage(prepare: () => Prepared, options: TxOptions): Promise<Staged> {
    await inCallOrder(this.#on, options, {
      hasSchema: this.#definition.payload !== undefined,
      prepare,
      send: async (events, onSent, _left, joining) =>
        this.#sendStaged(events, await must(joining, "a call with tx has joined"), onSent),
    });
    return { ok: true };
  }

  async #sendStaged(
    events: readonly EventLines[],
    joined: JoinedTransaction,
    onSent: () => void,
  ): Promise<void> {
    await withObjectName(this.#on, this.#requireAppendable(events, joined));
    const spread = this.#on.layer.entropy.u32();
    for (let start = 0, end = 0; start < events.length; start = end) {
      for (let characters = 0; end - start < STAGED_EVENTS_MAX; end++) {
        characters += events[end]?.lines.length ?? Infinity;
        if (characters > STAGED_CHARACTERS_MAX) break;
      }
      const args = { topic: this.#topic, events: joinEvents(events.slice(start, end)), spread };
      const staging = joined.stage([deferCall(publish, args)]);
      if (end === events.length) onSent();
      await staging;
    }
  }

  /** After the commit, an error could not reach the caller. Cost: one statement a minute. */
  async #requireAppendable(
    events: readonly EventLines[],
    joined: JoinedTransaction,
  ): Promise<void> {
    const publisher = this.#publisher();
    const topic = this.#topic;
    const now = this.#on.layer.clock.monotonicMs();
    const check = (stored: Settings | undefined): unknown => {
      const settings = withDefinition(stored, topic);
      warnOfRetention(this.#on, topic, settings.retention);
      return refusalOf(topic, settings, events);
    };
    const known = publisher.lastRead;
    if (known?.stored && now < known.until && check(known.stored) === undefined) return;
    const key = settingsKey(this.#on.prefix);
    const [value] = (await joined.read([key], true)).values;
    const stored = value === undefined ? undefined : settingsRecord.decode({ key, value });
    publisher.lastRead = { stored, until: now + SETTINGS_MS };
    const refusal = check(stored);
    if (refusal !== undefined) throw refusal;
  }
}

const SETTINGS_MS = 60_000;

/** The publishers of a connection, by the topic's prefix with its namespace. */
class Publishers extends Map<string, Publisher> {}
const IDLE_PUBLISHERS_MAX = 1_000;

/**
 * All handles of a topic on one connection share a publisher, and with it their order. An idle one
 * is kept, because each new one leaves a record in the store for some minutes.
 */
function sharedPublisher(on: PrimitiveObject): Publisher {
  const { keyspace, entropy } = on.layer;
  const key = on.withNamespace(on.prefix);
  const all = on.layer.state.of(Publishers);
  const known = all.get(key);
  if (known !== undefined) return known;
  const fresh = new Publisher(on, { id: randomId(entropy) });
  if (keyspace.spansRequests === true) return fresh;
  for (const [oldest, publisher] of all) {
    if (all.size < IDLE_PUBLISHERS_MAX) break;
    if (!publisher.isBusy) all.delete(oldest);
  }
  all.set(key, fresh);
  return fresh;
}
