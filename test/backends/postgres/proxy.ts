/** A proxy in front of PostgreSQL that counts statements, cuts connections in the middle of commits, and swallows packets. */
import { once } from "node:events";
import type { AddressInfo, Socket } from "node:net";
import { connect, createServer } from "node:net";

/**
 * How a connection is cut at a commit. `before`: PostgreSQL never gets it. `after`: it is carried out, and its answer is lost. `late`:
 * the client sees the cut at once, and PostgreSQL gets the commit when the client has probably repeated it.
 */
export const CUTS = ["before", "after", "late"] as const;
type Cut = (typeof CUTS)[number];

const LATE_MS = 50;

interface Link {
  readonly client: Socket;
  readonly server: Socket;
  listens: boolean;
  swallows: boolean;
}

export class PostgresProxy {
  url = "";
  /** Sees what a client sends. `swallow`: this passes, and after it nothing, in either direction. */
  onSent: (text: string) => Cut | "swallow" | undefined | void = () => {};
  cuts = 0;
  readonly #links = new Set<Link>();
  readonly #server = createServer({ noDelay: true });

  static async before(url: string): Promise<PostgresProxy> {
    const proxy = new PostgresProxy();
    const target = new URL(url);
    const port = Number(target.port);
    proxy.#server.on("connection", (client) => proxy.#accept(client, port));
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    target.port = String((proxy.#server.address() as AddressInfo).port);
    proxy.url = target.href;
    return proxy;
  }

  /** Connections that listen to the channel of a store, and pass packets. */
  get listeners(): number {
    return [...this.#links].filter(({ listens, swallows }) => listens && !swallows).length;
  }

  /** Cuts this share of the commits, each in a random way. */
  cutCommits(share: number): void {
    this.onSent = (text) =>
      text.includes(".commit($$") && Math.random() < share
        ? CUTS[Math.floor(Math.random() * CUTS.length)]
        : undefined;
  }

  /** Present connections stay open, and nothing passes them any more. */
  swallow(which: "listeners" | "all"): void {
    for (const link of this.#links) link.swallows ||= which === "all" || link.listens;
  }

  close(): void {
    this.#server.close();
    for (const { client, server } of this.#links)
      for (const each of [client, server]) each.destroy();
  }

  #accept(client: Socket, port: number): void {
    const server = connect({ port, host: "127.0.0.1", noDelay: true });
    const link: Link = { client, server, listens: false, swallows: false };
    this.#links.add(link);
    let cut: Cut | undefined;
    client.on("data", (bytes: Buffer) => {
      if (link.swallows) return;
      const text = bytes.toString("latin1");
      link.listens ||= /listen "quorate (?!probe)/.test(text);
      const fate = cut === undefined ? this.onSent(text) : undefined;
      if (fate === "swallow") link.swallows = true;
      else if (fate !== undefined) [cut, this.cuts] = [fate, this.cuts + 1];
      if (fate === "late") setTimeout(() => server.end(bytes), LATE_MS);
      if (fate === "late" || fate === "before") client.destroy();
      else server.write(bytes);
    });
    server.on("data", (bytes: Buffer) => {
      if (cut !== undefined) client.destroy();
      else if (!link.swallows) client.write(bytes);
    });
    client.on("close", () => cut === "late" || link.swallows || server.destroy());
    server.on("close", () => {
      if (link.swallows) return;
      this.#links.delete(link);
      client.end();
    });
    for (const each of [client, server]) each.on("error", () => {});
  }
}
