/**
 * Sends the events of one producer to one topic. One request is in flight. It carries the events of
 * all callers, and those that arrive meanwhile share the next one.
 *
 * Invariants:
 * - I1 Events are sent in the order of the calls, even if their schemas finish in another order.
 * - I2 After a temporary error, the same request is sent again with the same sequence number, until
 *   all its callers have given up. A request that may have been applied is never changed.
 * - I3 An error is definite only if no event of that call can have been appended.
 * - I4 No request is repeated after the backend may have forgotten the producer.
 *
 * Cost: one round trip and one flush per request.
 */
import { must } from "../../../base/assert.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { shouldSplit } from "../../kit/records/batch.ts";
import { Batcher, type Call } from "../../kit/object/batcher.ts";
import type { BatchDelivery } from "../../kit/object/batch-delivery.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { joinEvents } from "./events.ts";
import type { Settings, TopicRef } from "./layout.ts";
import type { Appended, EventLines } from "./log.ts";
import { warnOfRetention } from "./policy.ts";
import { KEEP_PRODUCER_MS, publish, type PublishArgs, type Stamp } from "./procedures.ts";
import { partitionOfLine } from "./segment.ts";

export interface Published {
  readonly ok: true;
  readonly partition: number;
  readonly position: number;
}

/** With JSON's escapes and three bytes per character, a request stays below every backend's limit. */
const REQUEST_CHARACTERS = 262_144;
const REQUEST_EVENTS = 8_192;
const REPEAT_MS_MAX = KEEP_PRODUCER_MS / 2;

interface Item {
  readonly topic: TopicRef;
  /** A promise until the schema has checked them. */
  events: readonly EventLines[] | Promise<unknown>;
  /** The results of its first events. */
  readonly results: Published[];
}

type PublishCall = Call<Item, Published[]>;

interface Request {
  readonly events: readonly EventLines[];
  /** The call of each event. */
  readonly owners: readonly PublishCall[];
}

export class Publisher extends Batcher<Item, Published[]> {
  /** The settings that a call with `tx` has last read, and until when such calls trust them. */
  lastRead: { readonly stored: Settings | undefined; readonly until: number } | undefined;
  protected override readonly remedy: string =
    "The events may have been appended. If you publish them again, readers may get them twice.";
  readonly #on: PrimitiveObject;
  readonly #producer: Omit<Stamp, "sequence">;
  #sequence = 0;
  #spread: number;
  #eventsMax = REQUEST_EVENTS;

  constructor(on: PrimitiveObject, producer: Omit<Stamp, "sequence">) {
    super(on.layer, on.object);
    this.#on = on;
    this.#producer = producer;
    this.#spread = on.layer.entropy.u32();
  }

  /** Appends `events` after those of all earlier calls, and returns a result for each. */
  send(
    topic: TopicRef,
    events: readonly EventLines[] | Promise<readonly EventLines[]>,
    options: CallOptions,
  ): Promise<Published[]> {
    const call = this.enqueue({ topic, events, results: [] }, options);
    if (events instanceof Promise)
      events.then(
        (checked) => (call.item.events = checked),
        (error: unknown) => call.reject(error),
      );
    return call.result;
  }

  /** Lets the callers of this turn of the event loop, and those that just got a result, join. */
  protected override gather(): Promise<void> {
    return new Promise((resolve) => this.layer.clock.soon(resolve));
  }

  protected override async sendNext(
    waiting: ReadonlySet<PublishCall>,
    delivery: BatchDelivery,
  ): Promise<void> {
    const first = must(waiting.values().next().value, "a call");
    const { topic } = first.item;
    if (first.item.events instanceof Promise) return await untilChecked(first);
    const request = this.#nextRequest(topic, waiting);
    const args: PublishArgs = {
      topic,
      events: joinEvents(request.events),
      spread: this.#spread++,
      producer: { ...this.#producer, sequence: ++this.#sequence },
    };
    let appended: Appended;
    try {
      appended = await delivery.send(REPEAT_MS_MAX, (call) => this.#on.run(publish, args, call));
    } catch (error) {
      if (delivery.mayBeApplied || request.events.length === 1 || !shouldSplit(error)) throw error;
      // Halve the request until it fits, or until the event that causes the refusal is alone.
      this.#eventsMax = Math.ceil(request.events.length / 2);
      return;
    }
    if (appended.retention) warnOfRetention(this.#on, topic, appended.retention);
    this.#complete(request, appended, args.spread);
  }

  /** Takes as many events as fit. The last call may have more, which then go into the next request. */
  #nextRequest(topic: TopicRef, waiting: ReadonlySet<PublishCall>): Request {
    const owners: PublishCall[] = [];
    const events: EventLines[] = [];
    let characters = 0;
    for (const call of waiting) {
      const { item } = call;
      if (item.events instanceof Promise || !isSameTopic(item.topic, topic)) break;
      for (let at = item.results.length; at < item.events.length; at++) {
        const event = must(item.events[at], "an event");
        characters += event.lines.length;
        const isFull = characters > REQUEST_CHARACTERS || events.length >= this.#eventsMax;
        if (isFull && events.length > 0) return { events, owners };
        if (owners.at(-1) !== call) this.take(call);
        owners.push(call);
        events.push(event);
      }
    }
    return { events, owners };
  }

  #complete({ events, owners }: Request, appended: Appended, spread: number): void {
    const { partitions } = appended;
    const positions = new Map(appended.firsts);
    events.forEach(({ lines, partition: given }, at) => {
      const partition =
        given ??
        (partitions === 1 ? 0 : (partitionOfLine(lines, partitions) ?? spread % partitions));
      const position = must(positions.get(partition), "a position for each partition");
      positions.set(partition, position + 1);
      must(owners[at], "a call for each event").item.results.push({
        ok: true,
        partition,
        position,
      });
    });
    for (const call of new Set(owners)) {
      const { item } = call;
      if (item.results.length === (item.events as EventLines[]).length) call.resolve(item.results);
      else call.isPartlyApplied = true;
    }
    this.#eventsMax = Math.min(Math.ceil(1.25 * this.#eventsMax), REQUEST_EVENTS);
  }
}

/** Resolves when the schema has checked the events of a call, or the call has ended. */
async function untilChecked({ item, result }: PublishCall): Promise<void> {
  await Promise.race([item.events, result]).catch(() => {});
}

function isSameTopic(a: TopicRef, b: TopicRef): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}
