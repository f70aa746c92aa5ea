/** A TCP proxy that lets tests observe what a client sends, and injects faults into its connections. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/**
 * The ways to cut a connection during a request:
 * - `before`: the server never receives the request.
 * - `after`: the server executes the request, but the reply is lost.
 * - `late`: the client is disconnected at once. The request arrives later, probably after the
 *   client's retry.
 */
export const CUTS = ["before", "after", "late"] as const;
type Cut = (typeof CUTS)[number];

/** The server executes the request, and the client gets `reply` in place of the server's. */
export interface Replacement {
  readonly reply: Buffer;
  readonly endsConnection: boolean;
}

const LATE_MS = 50;

export interface Link {
  readonly client: Socket;
  readonly server: Socket;
  /** While true, all traffic is dropped, and neither side learns that the other has closed. */
  swallows: boolean;
}

export class TcpProxy {
  /** The server's URL, with the proxy's port. */
  url = "";
  /** The port that new connections lead to. Open connections stay where they are. */
  port = 0;
  /**
   * Called with the data that a client sends. Returns the fault to inject. `swallow` forwards this
   * data and then drops all traffic on the connection. `drop` drops this data too.
   */
  onSent: (text: string) => Cut | Replacement | "swallow" | "drop" | undefined | void = () => {};
  cuts = 0;
  /** The number of connections that clients have opened or tried to open. */
  attempts = 0;
  protected readonly links: Set<Link> = new Set();
  #state: "up" | "away" | "hung" = "up";
  readonly #server = createServer({ noDelay: true }, (client) => this.#accept(client));

  static async start<P extends TcpProxy>(this: new () => P, url: string): Promise<P> {
    const [proxy, target] = [new this(), new URL(url)];
    proxy.port = Number(target.port);
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    target.port = String((proxy.#server.address() as AddressInfo).port);
    proxy.url = target.href;
    return proxy;
  }

  /** `away` resets all connections. `hung` holds their bytes back until the proxy is `up` again. */
  set(state: "up" | "away" | "hung"): void {
    this.#state = state;
    for (const socket of [...this.links].flatMap(({ client, server }) => [client, server]))
      if (state === "away") socket.destroy();
      else if (state === "hung") socket.pause();
      else socket.resume();
  }

  /** Resets all connections, and accepts new ones. */
  reset(): void {
    this.set("away");
    this.set("up");
  }

  /** Holds back the server's replies on current connections. Requests still pass. */
  stallReplies(): void {
    for (const { server } of this.links) server.pause();
  }

  /** Cuts a share of the requests that match `pattern`, each with a random choice from `CUTS`. */
  cutAtRandom(pattern: RegExp, share: number): void {
    this.onSent = (text) =>
      pattern.test(text) && Math.random() < share
        ? CUTS[Math.floor(Math.random() * CUTS.length)]
        : undefined;
  }

  close(): void {
    this.set("away");
    this.#server.close();
  }

  /** Lets a subclass follow the state of a connection. */
  protected inspect(_link: Link, _text: string): void {}

  /** Reports whether the server sends `reply` before it has executed the whole request. */
  protected isInterim(_reply: Buffer): boolean {
    return false;
  }

  #accept(client: Socket): void {
    this.attempts++;
    if (this.#state === "away") return void client.destroy();
    const server = connect({ port: this.port, host: "127.0.0.1", noDelay: true });
    const link: Link = { client, server, swallows: false };
    this.links.add(link);
    let cut: Cut | undefined;
    let replacement: Replacement | undefined;
    client.on("data", (bytes: Buffer) => {
      if (link.swallows) return;
      const text = bytes.toString("latin1");
      this.inspect(link, text);
      const fault = cut === undefined ? this.onSent(text) : undefined;
      if (fault === "drop") return void (link.swallows = true);
      if (fault === "swallow") link.swallows = true;
      else if (typeof fault === "object") replacement = fault;
      else if (fault !== undefined) [cut, this.cuts] = [fault, this.cuts + 1];
      if (fault === "late") setTimeout(() => server.end(bytes), LATE_MS);
      if (fault === "late" || fault === "before") client.destroy();
      else server.write(bytes);
    });
    server.on("data", (bytes: Buffer) => {
      if (replacement !== undefined && !this.isInterim(bytes)) {
        client.write(replacement.reply);
        if (replacement.endsConnection) client.end();
        replacement = undefined;
        return;
      }
      if (cut !== undefined && this.isInterim(bytes)) return;
      if (cut !== undefined) client.destroy();
      else if (!link.swallows) client.write(bytes);
    });
    client.on("close", () => cut === "late" || link.swallows || server.destroy());
    server.on("close", () => link.swallows || client.end());
    for (const socket of [client, server]) {
      socket.on("error", () => {});
      socket.on("close", () => client.destroyed && server.destroyed && this.links.delete(link));
      if (this.#state === "hung") socket.pause();
    }
  }
}
