/**
 * A proxy between the members of a cluster, with one listener per member. It can delay, hold, drop
 * or cut the traffic in one direction of one pair without affecting the rest.
 *
 * The proxy identifies the dialler from the first bytes of a connection, so members only need to
 * advertise the proxy's address.
 *
 * Invariants:
 * - I1 A rule applies to all existing and future connections of its pair, whichever side dialled.
 * - I2 No bytes are forwarded before the dialler is identified.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { parseDialler } from "./dialler.ts";
import { Flow } from "./flow.ts";
import { PASS, type LinkRule, type DirectedRule } from "./rules.ts";

const HOST = "127.0.0.1";

interface Connection {
  /** The name or id of the member that opened the connection. */
  readonly dialler: string;
  readonly target: string;
  /** `forth` flows from the dialler to the target, and `back` flows the other way. */
  readonly forth: Flow;
  readonly back: Flow;
}

export class LinkForwarder {
  readonly #rules = new Map<string, LinkRule>();
  readonly #connections = new Set<Connection>();
  /** Maps aliases, such as etcd member ids, to member names. */
  readonly #names = new Map<string, string>();
  readonly #servers: Server[] = [];
  readonly #accepted = new Set<Socket>();

  /**
   * Starts a proxy listener for the member `target`, which listens on `port`. Returns the port that
   * the member must advertise, which is `advertised` unless that is 0.
   */
  async add(target: string, port: number, advertised = 0): Promise<number> {
    const server = createServer({ allowHalfOpen: true }, (socket) =>
      this.#accept(socket, target, port),
    );
    this.#servers.push(server);
    server.listen(advertised, HOST);
    await once(server, "listening");
    return (server.address() as { readonly port: number }).port;
  }

  /** Registers `called` as an alias of the member `name`. */
  rename(called: string, name: string): void {
    this.#names.set(called, name);
  }

  rule({ from, to, rule }: DirectedRule): void {
    this.#rules.set(linkKey(from, to), rule);
    for (const each of this.#connections) this.#apply(each);
  }

  /** Stops listening, and closes every connection. */
  close(): void {
    for (const server of this.#servers) server.close();
    for (const { forth } of this.#connections) forth.rule = { kind: "cut" };
    for (const socket of this.#accepted) socket.destroy();
  }

  #accept(near: Socket, target: string, port: number): void {
    this.#accepted.add(near.once("close", () => this.#accepted.delete(near)));
    near.on("error", () => near.destroy());
    let first = Buffer.alloc(0);
    const read = (bytes: Buffer): void => {
      first = Buffer.concat([first, bytes]);
      let dialler: string | undefined;
      try {
        dialler = parseDialler(first);
      } catch {
        return void near.destroy();
      }
      if (dialler === undefined) return;
      near.off("data", read);
      near.pause();
      this.#join(near, first, { dialler, target, port });
    };
    near.on("data", read);
  }

  #join(
    near: Socket,
    first: Buffer,
    { dialler, target, port }: { dialler: string; target: string; port: number },
  ): void {
    if (this.#isCut(dialler, target)) return void near.destroy();
    const far = connect({ host: HOST, port, allowHalfOpen: true, noDelay: true });
    near.setNoDelay(true);
    const reset = (): void => {
      near.destroy();
      far.destroy();
      connection.forth.stop();
      connection.back.stop();
      this.#connections.delete(connection);
    };
    far.on("error", () => far.destroy());
    const connection: Connection = {
      dialler,
      target,
      forth: new Flow(near, far, reset),
      back: new Flow(far, near, reset),
    };
    this.#connections.add(connection);
    const left = (): void => {
      if (near.destroyed && far.destroyed) reset();
    };
    near.on("close", left);
    far.on("close", left);
    this.#apply(connection);
    connection.forth.take(first);
  }

  #isCut(dialler: string, target: string): boolean {
    const isCut = (from: string, to: string): boolean => this.#ruleOf(from, to).kind === "cut";
    return isCut(dialler, target) || isCut(target, dialler);
  }

  #apply({ dialler, target, forth, back }: Connection): void {
    forth.rule = this.#ruleOf(dialler, target);
    back.rule = this.#ruleOf(target, dialler);
  }

  /**
   * Returns the rule for traffic from `from` to `to`. It looks up member aliases on every call,
   * because an alias may be registered after the connection opens.
   */
  #ruleOf(from: string, to: string): LinkRule {
    const called = (name: string): string => this.#names.get(name) ?? name;
    return this.#rules.get(linkKey(called(from), called(to))) ?? PASS;
  }
}

function linkKey(from: string, to: string): string {
  return `${from} to ${to}`;
}
