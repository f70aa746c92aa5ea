/**
 * Sends the calls of one connection to one document in batches. A batch may send several requests.
 *
 * Invariant: an idle document takes no memory.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { Batcher, type Call } from "../../kit/object/batcher.ts";
import type { BatchDelivery } from "../../kit/object/batch-delivery.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";

export interface Sender<Item, Result> {
  /** Returns a function that says, for one item after another, whether it joins the batch. */
  joins(first: Item): (next: Item) => boolean;
  /** Returns a result for each item. The request that applies them must go through `delivery`. */
  send(
    on: PrimitiveObject,
    items: readonly [Item, ...Item[]],
    delivery: BatchDelivery,
  ): Promise<readonly Result[]>;
}

/** Returns a function that sends an item in the next batch of its document. */
export function batched<Item, Result>(
  sender: Sender<Item, Result>,
): (on: PrimitiveObject, item: Item, options: CallOptions) => Promise<Result> {
  /** The busy batchers of a connection, by the document's prefix with its namespace. */
  class Busy extends Map<string, DocumentBatcher<Item, Result>> {}
  return (on, item, options) => {
    const { keyspace, state } = on.layer;
    // The requests of an edge runtime must not wait for each other.
    const busy = keyspace.spansRequests === true ? new Busy() : state.of(Busy);
    const prefix = on.withNamespace(on.prefix);
    const batcher = busy.get(prefix) ?? new DocumentBatcher(on, sender, () => busy.delete(prefix));
    const result = batcher.call(item, options);
    if (batcher.isBusy) busy.set(prefix, batcher);
    return result;
  };
}

class DocumentBatcher<Item, Result> extends Batcher<Item, Result> {
  readonly #on: PrimitiveObject;
  readonly #sender: Sender<Item, Result>;
  readonly #forget: () => void;

  constructor(on: PrimitiveObject, sender: Sender<Item, Result>, forget: () => void) {
    super(on.layer, on.object);
    this.#on = on;
    this.#sender = sender;
    this.#forget = forget;
  }

  call(item: Item, options: CallOptions): Promise<Result> {
    return this.enqueue(item, options).result;
  }

  protected override onIdle(): void {
    this.#forget();
  }

  protected override async sendNext(
    waiting: ReadonlySet<Call<Item, Result>>,
    delivery: BatchDelivery,
  ): Promise<void> {
    const calls: Call<Item, Result>[] = [];
    let joins: ((next: Item) => boolean) | undefined;
    for (const call of waiting) {
      if (joins === undefined) joins = this.#sender.joins(call.item);
      else if (!joins(call.item)) break;
      this.take(call);
      calls.push(call);
    }
    const items = calls.map(({ item }) => item) as [Item, ...Item[]];
    const results = await this.#sender.send(this.#on, items, delivery);
    calls.forEach((call, at) => call.resolve(results[at] as Result));
  }
}
