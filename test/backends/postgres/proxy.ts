/**
 * A TCP proxy for PostgreSQL that lets tests observe statements, cut connections during commits,
 * and drop packets.
 */
import { once } from "node:events";
import type { AddressInfo, Socket } from "node:net";
import { connect, createServer } from "node:net";

/**
 * The ways to cut a connection during a commit:
 * - `before`: PostgreSQL never receives the commit.
 * - `after`: PostgreSQL executes the commit, but the reply is lost.
 * - `late`: the client is disconnected at once. The commit arrives later, probably after the
 *   client's retry.
 */
export const CUTS = ["before", "after", "late"] as const;
type Cut = (typeof CUTS)[number];

const LATE_MS = 50;

/** Reports whether the statement `text` commits plain requests or a round, or posts calls. */
export function isCommit(text: string): boolean {
  return /\.(commit|commit_round|post)\(/.test(text);
}

interface Link {
  readonly client: Socket;
  readonly server: Socket;
  listens: boolean;
  swallows: boolean;
}

export class PostgresProxy {
  url = "";
  /**
   * Called with the data that a client sends. Returns the fault to inject. `swallow` forwards this
   * data and then drops all traffic on the connection.
   */
  onSent: (text: string) => Cut | "swallow" | undefined | void = () => {};
  cuts = 0;
  /** The number of connections that clients have opened or tried to open. */
  attempts = 0;
  #isDown = false;
  readonly #links = new Set<Link>();
  readonly #server = createServer({ noDelay: true });

  static async start(url: string): Promise<PostgresProxy> {
    const proxy = new PostgresProxy();
    const target = new URL(url);
    const port = Number(target.port);
    proxy.#server.on("connection", (client) => proxy.#accept(client, port));
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    target.port = String((proxy.#server.address() as AddressInfo).port);
    proxy.url = target.href;
    return proxy;
  }

  /** The number of healthy connections that listen for a store's PostgreSQL notifications. */
  get listeners(): number {
    return [...this.#links].filter(({ listens, swallows }) => listens && !swallows).length;
  }

  /** Cuts the connection during the given fraction of commits, with a random choice from `CUTS`. */
  cutCommits(share: number): void {
    this.onSent = (text) =>
      isCommit(text) && Math.random() < share
        ? CUTS[Math.floor(Math.random() * CUTS.length)]
        : undefined;
  }

  /** Drops all further traffic on existing connections, without closing them. */
  swallow(which: "listeners" | "all"): void {
    for (const link of this.#links) link.swallows ||= which === "all" || link.listens;
  }

  /** Closes all connections and refuses new ones, or accepts them again. */
  setDown(isDown: boolean): void {
    this.#isDown = isDown;
    if (isDown) for (const { client } of this.#links) client.destroy();
  }

  close(): void {
    this.#server.close();
    for (const { client, server } of this.#links)
      for (const each of [client, server]) each.destroy();
  }

  #accept(client: Socket, port: number): void {
    this.attempts++;
    if (this.#isDown) return void client.destroy();
    const server = connect({ port, host: "127.0.0.1", noDelay: true });
    const link: Link = { client, server, listens: false, swallows: false };
    this.#links.add(link);
    let cut: Cut | undefined;
    client.on("data", (bytes: Buffer) => {
      if (link.swallows) return;
      const text = bytes.toString("latin1");
      const [, verb] = /(listen|unlisten) "quorate (?!caller)/.exec(text) ?? [];
      if (verb !== undefined) link.listens = verb === "listen";
      const fault = cut === undefined ? this.onSent(text) : undefined;
      if (fault === "swallow") link.swallows = true;
      else if (fault !== undefined) [cut, this.cuts] = [fault, this.cuts + 1];
      if (fault === "late") setTimeout(() => server.end(bytes), LATE_MS);
      if (fault === "late" || fault === "before") client.destroy();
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
