/** Follows the cancellations of a queue's running jobs, so that a worker can abort their handlers. */
import { text } from "../../../base/bytes.ts";
import { followRange } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { ranges } from "./layout.ts";

interface Listener {
  onCancelled(job: string, reason: string): void;
  /** Called whenever the watch has news, or has begun again. */
  onUpdate(): void;
}

export class Cancellations {
  readonly #on: PrimitiveObject;
  readonly #listener: Listener;
  /** By job name. It includes the jobs of other workers, because a job's reply may still be on its way. */
  readonly #reasons = new Map<string, string>();

  constructor(on: PrimitiveObject, listener: Listener) {
    this.#on = on;
    this.#listener = listener;
  }

  reasonOf(job: string): string | undefined {
    return this.#reasons.get(job);
  }

  async watch(signal: AbortSignal): Promise<void> {
    const { length } = this.#on.withNamespace(this.#on.key(ranges.cancelled));
    for await (const update of followRange(this.#on.unordered, ranges.cancelled, { signal })) {
      if (update.kind === "current") this.#reasons.clear();
      this.#listener.onUpdate();
      const events =
        update.kind === "changes" ? update.events : update.kvs.map((kv) => ({ kind: "put", kv }));
      for (const { kind, kv } of events) {
        const job = kv.key.slice(length);
        if (kind === "delete") this.#reasons.delete(job);
        else {
          const reason = text(kv.value);
          this.#reasons.set(job, reason);
          this.#listener.onCancelled(job, reason);
        }
      }
    }
  }
}
