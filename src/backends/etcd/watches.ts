/** The open watches of a connection to etcd. */
import { type Failure, QuorateError } from "../../base/errors.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import { closedError } from "../../contract/connection-errors.ts";
import type { Watch, WatchRequest } from "../../contract/keyspace.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import { CLOSED_KEY } from "./gate.ts";
import type { EtcdOptions, Transport } from "./transport.ts";
import { EtcdWatch } from "./watch.ts";

const GATE_POLL_MS = 1_000;

export class Watches {
  readonly #options: EtcdOptions;
  readonly #transport: Transport;
  readonly #open = new Set<EtcdWatch>();
  #isPollingGate = false;

  constructor(options: EtcdOptions, transport: Transport) {
    this.#options = options;
    this.#transport = transport;
  }

  get size(): number {
    return this.#open.size;
  }

  open(request: WatchRequest, signal: AbortSignal | undefined): Watch {
    const { clock, label } = this.#options;
    const { tokenBase } = this.#transport;
    // etcd may have been restored while the stream was broken. A changed base then ends the watch.
    const beforeReopen = async (): Promise<void> => {
      if (tokenBase.value !== 0) await tokenBase.load();
    };
    return watchStream((sink) => {
      if (this.#transport.state === "closed") {
        clock.soon(() => sink.ended(closedError(label).failure));
        return { resume: () => {}, cancel: () => {} };
      }
      const ports = { ...this.#options, beforeReopen };
      const watch: EtcdWatch = new EtcdWatch(ports, request, sink, () => this.#open.delete(watch));
      this.#open.add(watch);
      if (!this.#isPollingGate) void this.#pollGate();
      return watch;
    }, signal);
  }

  endAll(reason: Failure): void {
    for (const watch of [...this.#open]) watch.end(reason);
  }

  /** A watch cannot carry the gate's check, and would stay silent after a move. So this polls for it. */
  async #pollGate(): Promise<void> {
    this.#isPollingGate = true;
    while (this.#open.size > 0) {
      await sleep(idle(this.#options.clock), GATE_POLL_MS);
      if (this.#open.size === 0 || this.#transport.state !== "connected") continue;
      try {
        await this.#transport.call({ kind: "range", key: CLOSED_KEY }, { timeoutMs: GATE_POLL_MS });
      } catch (error) {
        if (QuorateError.is(error, "MOVED") || QuorateError.is(error, "LAYOUT"))
          this.endAll(error.failure);
      }
    }
    this.#isPollingGate = false;
  }
}
