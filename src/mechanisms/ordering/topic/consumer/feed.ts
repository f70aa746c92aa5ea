/**
 * The events of one partition, read ahead of their reader.
 *
 * Invariants:
 * - I1 The next page is requested when half of the last one is left, or less than the reader wants.
 * - I2 A feed outlasts outages. It keeps any other error for its reader.
 * - I3 A feed has the events of one epoch. It ends when the store has lost writes.
 */
import { Backoff } from "../../../../base/ports/backoff.ts";
import { idle } from "../../../../base/ports/clock.ts";
import { epochOf } from "../../../../contract/epoch.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import { isTemporary } from "../../../kit/object/retry-waiting.ts";
import { fetchEvents } from "../fetch.ts";
import type { StoredEvent } from "../segment.ts";

export class Feed {
  /** Every event before this position has been read. */
  end: number;
  /** The value of `end` when the feed first had all events that existed. */
  firstEnd: number = Infinity;
  /** The revision at which the latest events were read. */
  revision = 0;
  readonly #closing = new AbortController();
  #events: readonly StoredEvent[] = [];
  #index = 0;
  #lowMark = 0;
  #wanted = 1;
  #failure: { readonly error: unknown } | undefined;
  #resume: (() => void) | undefined;

  /** Calls `wake` when there are new events, or an error. */
  constructor(on: PrimitiveObject, partition: number, from: number, wake: () => void) {
    this.end = from;
    this.#read(on, partition, wake).catch((error: unknown) => {
      this.#failure = { error };
      wake();
    });
  }

  /** Returns up to `size` events from the position `from` on, and forgets those before it. */
  peek(from: number, size: number): readonly StoredEvent[] {
    if (this.#failure !== undefined) throw this.#failure.error;
    while ((this.#events[this.#index]?.position ?? from) < from) this.#index++;
    this.#wanted = size;
    if (this.#isLow) this.#resume?.();
    return this.#events.slice(this.#index, this.#index + size);
  }

  close(): void {
    this.#closing.abort();
    this.#resume?.();
  }

  get #isLow(): boolean {
    return this.#events.length - this.#index < Math.max(this.#lowMark, this.#wanted);
  }

  async #read(on: PrimitiveObject, partition: number, wake: () => void): Promise<void> {
    const { signal } = this.#closing;
    const backoff = new Backoff({ clock: idle(on.layer.clock), entropy: on.layer.entropy });
    const epoch = epochOf(on.layer);
    while (!signal.aborted && epoch === epochOf(on.layer))
      try {
        const positions = new Map([[partition, this.end]]);
        for await (const page of fetchEvents(on, { partition, positions, signal })) {
          if (epoch !== epochOf(on.layer)) return wake();
          this.revision = page.revision;
          this.#events = this.#events.slice(this.#index).concat(page.events);
          [this.#index, this.#lowMark, this.end] = [0, page.events.length / 2, page.next];
          if (page.isAtEnd) this.firstEnd = Math.min(this.firstEnd, page.next);
          wake();
          if (!this.#isLow && !signal.aborted)
            await new Promise<void>((resolve) => (this.#resume = resolve));
          this.#resume = undefined;
        }
      } catch (error) {
        if (!isTemporary(error) || on.layer.closing.aborted) throw error;
        await backoff.pause(signal);
      }
  }
}
