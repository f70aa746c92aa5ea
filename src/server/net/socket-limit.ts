/**
 * A bounded set of open sockets, for callers that are not known yet.
 *
 * Invariant: above the limit, the address with the most sockets loses its oldest one. So a flood
 * neither locks out new clients nor cuts off other addresses.
 */
import type { Socket } from "node:net";
import { subscriberOf } from "../http/reset-limiter.ts";

export class SocketLimit {
  readonly #countMax: number;
  /** The address of each socket, oldest first. */
  readonly #addresses = new Map<Socket, string>();
  readonly #counts = new Map<string, number>();

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  add(socket: Socket): void {
    const address = subscriberOf(socket.remoteAddress ?? "");
    this.#addresses.set(socket, address);
    this.#counts.set(address, (this.#counts.get(address) ?? 0) + 1);
    socket.on("error", () => socket.destroy()).once("close", () => this.delete(socket));
    if (this.#addresses.size <= this.#countMax) return;
    const most = Math.max(...this.#counts.values());
    for (const [each, from] of this.#addresses)
      if (this.#counts.get(from) === most) return void this.delete(each.destroy());
  }

  /** Returns whether the set had the socket. */
  delete(socket: Socket): boolean {
    const address = this.#addresses.get(socket);
    if (address === undefined) return false;
    const left = (this.#counts.get(address) ?? 0) - 1;
    if (left > 0) this.#counts.set(address, left);
    else this.#counts.delete(address);
    return this.#addresses.delete(socket);
  }

  [Symbol.iterator](): Iterator<Socket> {
    return this.#addresses.keys();
  }
}
