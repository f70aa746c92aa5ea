/**
 * The client connections of a server, and their one budget of memory. A connection is a *stranger*
 * until it has shown valid credentials, unless the server needs none.
 *
 * Invariants:
 * - I1 A stranger is closed after `STRANGER_MS`.
 * - I2 Strangers have a small budget of their own, so they take nothing from users.
 * - I3 Over a budget, the owner that holds the most loses a connection. An owner is a user, or the
 *   address of a stranger.
 * - I4 The largest connection of a user does not count, because one reply may exceed the budget.
 *   Each protocol bounds what one connection holds.
 *
 * Memory is counted again after each `RECOUNT_BYTES` of traffic, and after `RECOUNT_MS`.
 */
import type { Socket } from "node:net";
import { must } from "../../base/assert.ts";
import type { Client } from "../../base/ports/network.ts";
import { subscriberOf } from "../http/reset-limiter.ts";
import { peerNameOf } from "./tls.ts";

const STRANGER_MS = 20_000;
const STRANGERS_BYTES_MAX: number = 16 << 20;
/** Estimates of the memory that an idle connection and an open request take. */
export const CONNECTION_BYTES: number = 16 << 10;
export const OPEN_REQUEST_BYTES: number = 8 << 10;
const RECOUNT_BYTES: number = 2 << 20;
const RECOUNT_MS = 100;
/** Among connections whose sizes differ by less than this, the oldest is closed first. */
const SIZE_STEP_BYTES: number = 256 << 10;
const WARN_EVERY_MS = 10_000;

export class ClientConnection implements Client {
  readonly socket: Socket;
  readonly address: string;
  readonly peerName: string | undefined;
  readonly #needsLogin: () => boolean;
  #user: string | undefined;
  /** When the connection became a stranger. */
  sinceMs: number = performance.now();
  /** The result of the last count. */
  bytes = 0;
  /** Returns the bytes that the connection's protocol buffers. */
  heldBytes: () => number = () => 0;

  constructor(socket: Socket, needsLogin: () => boolean) {
    this.socket = socket;
    this.address = subscriberOf(socket.remoteAddress ?? "");
    this.#user = this.peerName = peerNameOf(socket);
    this.#needsLogin = needsLogin;
  }
  get isStranger(): boolean {
    return this.#user === undefined && this.#needsLogin();
  }
  get owner(): string {
    return this.isStranger ? this.address : (this.#user ?? "");
  }
  get isClosed(): boolean {
    return this.socket.destroyed;
  }
  logIn(user: string): void {
    this.#user = user;
  }
}

export class Clients {
  readonly #bytesMax: number;
  readonly #needsLogin: () => boolean;
  readonly #warn: (message: string) => void;
  /** The open connections, oldest first. */
  readonly all: Set<ClientConnection> = new Set();
  #timer: ReturnType<typeof setInterval> | undefined;
  #trafficBytes = 0;
  #warnedMs = -Infinity;

  constructor(bytesMax: number, needsLogin: () => boolean, warn: (message: string) => void) {
    this.#bytesMax = bytesMax;
    this.#needsLogin = needsLogin;
    this.#warn = warn;
  }

  /** Starts reading `socket`, so the caller must listen to it at once. */
  admit(socket: Socket): ClientConnection {
    const client = new ClientConnection(socket, this.#needsLogin);
    if (this.all.add(client).size === 1)
      this.#timer = setInterval(() => this.#count(), RECOUNT_MS).unref();
    socket.on("error", () => socket.destroy());
    socket.on("data", (chunk: Buffer) => this.addTraffic(chunk.length));
    socket.once("close", () => {
      this.all.delete(client);
      if (this.all.size === 0) clearInterval(this.#timer);
    });
    this.addTraffic(CONNECTION_BYTES);
    return client;
  }

  addTraffic(bytes: number): void {
    if ((this.#trafficBytes += bytes) >= RECOUNT_BYTES) this.#count();
  }

  #count(): void {
    this.#trafficBytes = 0;
    const nowMs = performance.now();
    const [users, strangers]: [ClientConnection[], ClientConnection[]] = [[], []];
    let largest = 0;
    for (const client of this.all) {
      if (!client.isStranger) client.sinceMs = nowMs;
      else if (nowMs - client.sinceMs > STRANGER_MS) client.socket.destroy();
      if (client.socket.destroyed) continue;
      client.bytes = CONNECTION_BYTES + client.heldBytes();
      (client.isStranger ? strangers : users).push(client);
      if (!client.isStranger) largest = Math.max(largest, client.bytes);
    }
    trim(strangers, STRANGERS_BYTES_MAX);
    const owner = trim(users, this.#bytesMax + largest);
    if (owner === undefined || nowMs - this.#warnedMs < WARN_EVERY_MS) return;
    this.#warnedMs = nowMs;
    const whose = owner === "" ? "" : ` of user ${JSON.stringify(owner)}`;
    this.#warn(
      `closed connections${whose}, because all connections held more than ${Math.round(this.#bytesMax / 2 ** 20)} MiB; find the clients that stall, or raise --max-old-space-size`,
    );
  }
}

/** Closes connections until the rest hold at most `bytesMax`. Returns the owner of the last one. */
function trim(clients: readonly ClientConnection[], bytesMax: number): string | undefined {
  let excess = clients.reduce((sum, { bytes }) => sum + bytes, -bytesMax);
  if (excess <= 0) return undefined;
  const owners = new Map<string, { bytes: number; readonly clients: ClientConnection[] }>();
  const sizeOf = ({ bytes }: ClientConnection): number => Math.floor(bytes / SIZE_STEP_BYTES);
  for (const client of clients.toSorted((a, b) => sizeOf(b) - sizeOf(a))) {
    const held = owners.get(client.owner) ?? { bytes: 0, clients: [] };
    held.bytes += client.bytes;
    held.clients.push(client);
    owners.set(client.owner, held);
  }
  for (const all = [...owners.values()]; ;) {
    const most = all.reduce((a, b) => (b.bytes > a.bytes ? b : a));
    const client = must(most.clients.shift(), "the largest owner has a connection");
    client.socket.destroy();
    most.bytes -= client.bytes;
    if ((excess -= client.bytes) <= 0) return client.owner;
  }
}
