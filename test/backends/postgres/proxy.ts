/** A proxy for PostgreSQL, which knows commits and the connections that listen. */
import { type Link, TcpProxy } from "../../support/tcp-proxy.ts";

/** Matches a statement that commits plain requests or a round, or posts calls. */
export const COMMIT: RegExp = /\.(commit|commit_round|post)\(/;

export class PostgresProxy extends TcpProxy {
  readonly #listening = new WeakSet<Link>();

  /** The number of healthy connections that listen for a store's PostgreSQL notifications. */
  get listeners(): number {
    return [...this.links].filter(
      (link) => this.#listening.has(link) && !link.swallows && !link.server.destroyed,
    ).length;
  }

  /** Drops all further traffic on existing connections, without closing them. */
  swallow(which: "listeners" | "all"): void {
    for (const link of this.links) link.swallows ||= which === "all" || this.#listening.has(link);
  }

  /** PostgreSQL confirms the parameter with the row count 0, before it runs the SQL text. */
  protected override isInterim(reply: Buffer): boolean {
    return reply.toString("latin1").endsWith("SELECT 0\0Z\0\0\0\x05T");
  }

  protected override inspect(link: Link, text: string): void {
    const [, verb] = /(listen|unlisten) "quorate (?!caller|probe)/.exec(text) ?? [];
    if (verb === "listen") this.#listening.add(link);
    if (verb === "unlisten") this.#listening.delete(link);
  }
}
