/**
 * Sends the calls of one connection to one document in batches. A batch may repeat its request, or
 * send several.
 *
 * Invariant: an idle document takes no memory.
 */
import { must } from "../../../base/assert.ts";
import type { CallOptions, Keyspace } from "../../../contract/keyspace.ts";
import type { Recallable } from "../../../contract/recall.ts";
import { Batcher, type Call } from "../../kit/batcher.ts";
import type { PrimitiveObject } from "../../kit/object.ts";

export interface Sender<Item, Result> {
  /** Returns a function that says, for one item after another, whether it joins the batch. */
  joins(first: Item): (next: Item) => boolean;
  /**
   * Returns a result for each item. It must unset `batch.recall` before the request that applies them.
   * Until then, a recall only aborts `signal`.
   */
  send(
    on: PrimitiveObject,
    items: readonly [Item, ...Item[]],
    signal: AbortSignal,
    batch: Recallable,
  ): Promise<readonly Result[]>;
}

/** Returns a function that sends an item in the next batch of its document. */
export function batched<Item, Result>(
  sender: Sender<Item, Result>,
): (on: PrimitiveObject, item: Item, options: CallOptions) => Promise<Result> {
  const byConnection = new WeakMap<Keyspace, Busy<Item, Result>>();
  return (on, item, options) => {
    const { keyspace } = on.layer;
    const busy: Busy<Item, Result> = byConnection.get(keyspace) ?? new Map();
    // The requests of an edge runtime must not wait for each other.
    if (keyspace.spansRequests !== true) byConnection.set(keyspace, busy);
    const batcher = busy.get(on.withNamespace(on.prefix)) ?? new DocumentBatcher(on, sender, busy);
    return batcher.call(item, options);
  };
}

/** The busy batchers of a connection, by the document's prefix with its namespace. */
type Busy<Item, Result> = Map<string, DocumentBatcher<Item, Result>>;

class DocumentBatcher<Item, Result> extends Batcher<Item, Result> {
  readonly #on: PrimitiveObject;
  readonly #sender: Sender<Item, Result>;
  readonly #busy: Busy<Item, Result>;

  constructor(on: PrimitiveObject, sender: Sender<Item, Result>, busy: Busy<Item, Result>) {
    super(on.layer, on.object);
    this.#on = on;
    this.#sender = sender;
    this.#busy = busy;
  }

  call(item: Item, options: CallOptions): Promise<Result> {
    return this.enqueue(item, options).result;
  }

  protected override onBusy(): () => void {
    const prefix = this.#on.withNamespace(this.#on.prefix);
    const done = this.layer.keepProcessAlive();
    this.#busy.set(prefix, this);
    return () => {
      this.#busy.delete(prefix);
      done();
    };
  }

  protected override async sendNext(waiting: readonly Call<Item, Result>[]): Promise<void> {
    const joins = this.#sender.joins(must(waiting[0], "a call").item);
    const end = waiting.findIndex(({ item }, at) => at > 0 && !joins(item));
    const batch = this.take(end < 0 ? waiting.length : end);
    const { calls, aborting } = batch;
    batch.recall = () => true;
    const items = calls.map(({ item }) => item) as [Item, ...Item[]];
    const results = await this.#sender.send(this.#on, items, aborting.signal, batch);
    calls.forEach((call, at) => call.resolve(results[at] as Result));
  }
}
