/** A TCP proxy that takes a backend away from one client, or makes it hang. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export class OutageProxy {
  url = "";
  /** The port that new connections lead to. */
  port = 0;
  #state: "up" | "away" | "hung" = "up";
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true });

  static async start(url: string): Promise<OutageProxy> {
    const proxy = new OutageProxy();
    const target = new URL(url);
    proxy.port = Number(target.port);
    proxy.#server.on("connection", (client) => proxy.#accept(client));
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    target.port = String((proxy.#server.address() as AddressInfo).port);
    proxy.url = target.href;
    return proxy;
  }

  /** `away` resets all connections. `hung` holds their bytes back until the proxy is `up` again. */
  set(state: "up" | "away" | "hung"): void {
    this.#state = state;
    for (const socket of this.#sockets)
      if (state === "away") socket.destroy();
      else if (state === "hung") socket.pause();
      else socket.resume();
  }

  close(): void {
    this.set("away");
    this.#server.close();
  }

  #accept(client: Socket): void {
    if (this.#state === "away") return void client.destroy();
    const server = connect({ port: this.port, host: "127.0.0.1", noDelay: true });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(from);
      from.on("data", (bytes) => to.write(bytes)).on("error", () => {});
      from.on("close", () => {
        this.#sockets.delete(from);
        to.end();
      });
      if (this.#state === "hung") from.pause();
    }
  }
}
