/** A TCP relay on loopback that gives one process a limited bandwidth and a round trip to its backend. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** A connection gives way to the others after this many bytes, as it does between packets. */
const SLICE_BYTES = 16 << 10;
/** A connection reads ahead by this much time, so that a late timer does not leave the link idle. */
const READ_AHEAD_MS = 40;

export interface LinkSpeed {
  /** The bandwidth of each direction. All connections share it. */
  readonly mbitPerS: number;
  readonly roundTripMs: number;
}

interface Direction {
  /** When the bytes that it has accepted will have left, by `performance.now()`. */
  freeAtMs: number;
}

export class Relay {
  /** The backend's URL, with the relay's port. */
  url = "";
  speed: LinkSpeed;
  readonly #backendPort: number;
  readonly #up: Direction = { freeAtMs: 0 };
  readonly #down: Direction = { freeAtMs: 0 };
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true }, (client) => void this.#serve(client));

  private constructor(backendPort: number, speed: LinkSpeed) {
    this.#backendPort = backendPort;
    this.speed = speed;
  }

  static async start(backendUrl: string, speed: LinkSpeed): Promise<Relay> {
    const url = new URL(backendUrl);
    const relay = new Relay(Number(url.port), speed);
    await once(relay.#server.listen(0, "127.0.0.1"), "listening");
    url.port = String((relay.#server.address() as AddressInfo).port);
    relay.url = url.href;
    return relay;
  }

  /** True if every connection has ended, and its last bytes have arrived. */
  get isEmpty(): boolean {
    return this.#sockets.size === 0;
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  async #serve(client: Socket): Promise<void> {
    const server = connect({ host: "127.0.0.1", port: this.#backendPort, noDelay: true });
    for (const socket of [client, server]) this.#sockets.add(socket.on("error", () => {}));
    // The handshake of TCP takes a round trip too.
    await sleep(this.speed.roundTripMs);
    await Promise.all([
      this.#carry(client, server, this.#up),
      this.#carry(server, client, this.#down),
    ]);
    for (const socket of [client, server]) this.#sockets.delete(socket);
  }

  /** Resolves when `source` has ended, and all its bytes have reached `sink`. */
  async #carry(source: Socket, sink: Socket, direction: Direction): Promise<void> {
    let delivered = Promise.resolve();
    try {
      for await (const chunk of source as AsyncIterable<Buffer>) {
        for (let at = 0; at < chunk.length; at += SLICE_BYTES) {
          const slice = chunk.subarray(at, at + SLICE_BYTES);
          const sendMs = (slice.length * 8) / (this.speed.mbitPerS * 1_000);
          direction.freeAtMs = Math.max(direction.freeAtMs, performance.now()) + sendMs;
          const arrivalMs = direction.freeAtMs + this.speed.roundTripMs / 2;
          delivered = delivered
            .then(() => sleepUntil(arrivalMs))
            .then(() => void sink.write(slice));
          await sleepUntil(direction.freeAtMs - READ_AHEAD_MS);
        }
      }
    } catch {
      // A reset ends the stream like any other close.
    }
    await delivered;
    sink.end();
  }
}

async function sleepUntil(atMs: number): Promise<void> {
  const leftMs = atMs - performance.now();
  if (leftMs > 0) await sleep(leftMs);
}
