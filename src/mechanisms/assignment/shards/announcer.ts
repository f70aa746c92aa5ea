/**
 * Tells the backend which shards a member has loaded. Each call rewrites the map, so the shards that
 * become ready during one call share the next.
 */
import { retry } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { isTemporaryForMember } from "../../kit/object/retry-waiting.ts";
import { serve } from "./procedures.ts";

interface Ready {
  readonly shard: number;
  readonly token: number;
  readonly resolve: (epoch: number) => void;
  readonly reject: (error: unknown) => void;
}

export class Announcer {
  readonly #on: PrimitiveObject;
  readonly #pending = new Set<Ready>();
  #isSending = false;

  constructor(on: PrimitiveObject) {
    this.#on = on;
  }

  /** Returns the shard's epoch. Waits out an outage. Returns 0 if the shard is no longer wanted. */
  async announce(shard: number, token: number, signal: AbortSignal): Promise<number> {
    if (signal.aborted) return 0;
    let cleanUp = (): void => {};
    const epoch = new Promise<number>((resolve, reject) => {
      const ready = { shard, token, resolve, reject };
      const forget = onAbort(signal, () => resolve(0));
      this.#pending.add(ready);
      cleanUp = () => {
        forget();
        this.#pending.delete(ready);
      };
    });
    if (!this.#isSending) void this.#sendAll();
    return await epoch.finally(cleanUp);
  }

  async #sendAll(): Promise<void> {
    const { clock, entropy, closing } = this.#on.layer;
    const ports = { clock: idle(clock), entropy };
    this.#isSending = true;
    await new Promise<void>((resolve) => clock.soon(resolve));
    while (this.#pending.size > 0)
      await retry(ports, () => this.#send(), {
        canRetry: isTemporaryForMember,
        signal: closing,
      }).catch((error: unknown) => {
        for (const { reject } of this.#pending) reject(error);
        this.#pending.clear();
      });
    this.#isSending = false;
  }

  async #send(): Promise<void> {
    const sent = [...this.#pending];
    if (sent.length === 0) return;
    const ready = sent.map(({ shard, token }) => [shard, token] as const);
    const epochs = await this.#on.run(serve, { prefix: this.#on.prefix, ready });
    for (const [at, each] of sent.entries()) {
      this.#pending.delete(each);
      each.resolve(epochs[at] ?? 0);
    }
  }
}
