/**
 * Accepts and tracks the native connections to one driver.
 *
 * Invariants:
 * - I1 `drain` announces the shutdown on every connection, and resolves within `DRAIN_MS`.
 * - I2 Requests in flight during a drain get their replies. Later requests fail with SHUTDOWN, and
 *   the client retries them on the next server.
 */
import { failure } from "../../base/errors.ts";
import { sleep } from "../../base/ports/clock.ts";
import type { ByteStream, Client, StreamHandler } from "../../base/ports/network.ts";
import { ServiceConnection, type ServiceContext } from "./connection.ts";
import { FairScheduler } from "./fair-scheduler.ts";

/** Maximum time that `drain` waits for requests in flight. */
export const DRAIN_MS = 5_000;

export class Acceptor {
  readonly #context: ServiceContext;
  readonly #label: string;
  readonly #open = new Map<ServiceConnection, ByteStream>();
  #draining = false;

  /** `label` identifies the server in SHUTDOWN errors. */
  constructor(context: ServiceContext, label: string) {
    this.#context = {
      ...context,
      scheduler: context.scheduler ?? new FairScheduler(context.clock),
    };
    this.#label = label;
  }

  get count(): number {
    return this.#open.size;
  }

  /** Serves `stream`, starting with the protocol's magic bytes. */
  readonly accept = (
    stream: ByteStream,
    client?: Client,
  ): StreamHandler & { readonly heldBytes: () => number } => {
    if (this.#draining) {
      // Close without a reply. The client then reconnects to the next server.
      this.#context.clock.soon(() => stream.destroy());
      return { received: () => {}, drained: () => {}, closed: () => {}, heldBytes: () => 0 };
    }
    const connection = new ServiceConnection({ ...this.#context, client }, stream);
    this.#open.set(connection, stream);
    return {
      received: (bytes) => connection.received(bytes),
      drained: () => connection.drained(),
      heldBytes: () => connection.heldBytes,
      closed: () => {
        this.#open.delete(connection);
        connection.closed();
      },
    };
  };

  /** Stops accepting requests and waits up to `DRAIN_MS` for those in flight. */
  async drain(): Promise<void> {
    this.#draining = true;
    const reason = failure("SHUTDOWN", {
      object: this.#label,
      what: "is shutting down and no longer accepts requests",
      remedy: "Connect to another server, or wait for this server to restart.",
    });
    const over = new AbortController();
    const timeout = sleep(this.#context.clock, DRAIN_MS, over.signal);
    const drained = [...this.#open.keys()].map((connection) => connection.drain(reason));
    await Promise.race([Promise.all(drained), timeout]);
    over.abort();
  }

  /** Flushes and ends every connection. */
  end(): void {
    for (const connection of this.#open.keys()) connection.end();
  }
}
