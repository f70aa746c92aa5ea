/**
 * Chooses the server that the remote backend connects to next. Tracks the configured endpoints, the
 * endpoints that servers advertise, and the leader. Does no I/O.
 *
 * Invariants:
 * - I1 A configured endpoint is never dropped, because advertised endpoints may be unreachable from
 *   this client.
 * - I2 Every endpoint is tried in turn.
 * - I3 Each time a server reports the leader, the next attempt goes to the leader.
 * - I4 After an advertised endpoint has failed, a configured load balancer gets an extra turn.
 */
import { type Address, addressText } from "../../base/ports/network.ts";

const DEFAULT_PORT = 2379;
/** The maximum number of advertised endpoints to keep. */
const ADVERTISED_MAX = 64;
/** A member may only be restarting, so its failures are ignored for this long after a disconnect. */
const RESTART_MS = 5_000;

export class Endpoints {
  readonly #configured: readonly Address[];
  #all: readonly Address[];
  /** The addresses that the members advertise. An address that they share appears several times. */
  #members: readonly Address[] = [];
  /** The endpoint most recently tried or disconnected from. The rotation continues after it. */
  #last: Address;
  #preferred: Address | undefined;
  /** The load balancer that has the next extra turn (I4). */
  #extra: Address | undefined;
  #extraTurns = 0;
  /**
   * The endpoints that have failed since the last connection. If an endpoint belongs to another
   * cluster, the value is that cluster's id.
   */
  readonly #failed = new Map<string, string | undefined>();
  #disconnectedAtMs = 0;

  constructor(configured: readonly Address[]) {
    this.#configured = configured;
    this.#all = configured;
    this.#last = configured.at(-1) as Address;
  }

  get all(): readonly Address[] {
    return this.#all;
  }
  /** True if a new connection may reach another server. */
  get hasMultiple(): boolean {
    return this.#all.length > 1 || this.mayBeBalancer(this.#last);
  }

  /**
   * Replaces the advertised endpoints with `urls`. Does nothing for a local socket, which always
   * leads to the same process.
   */
  learn(urls: readonly string[]): void {
    this.#members = addressesOf(urls);
    this.#setAdvertised(this.#members);
  }

  /**
   * Reports whether `address` may be a load balancer, because no member advertises it or several do.
   * A new connection to it may then reach another member.
   */
  mayBeBalancer(address: Address): boolean {
    return (
      address.kind === "tcp" && this.#members.length > 1 && this.#countMembersAt(address) !== 1
    );
  }

  #countMembersAt(address: Address): number {
    return this.#members.filter((each) => isSame(each, address)).length;
  }

  #setAdvertised(addresses: readonly Address[]): void {
    if (this.#configured.some(({ kind }) => kind === "local")) return;
    const distinct = new Map(addresses.map((each) => [addressText(each), each]));
    const advertised = [...distinct.values()].filter((each) => !includes(this.#configured, each));
    this.#all = [...this.#configured, ...advertised.slice(0, ADVERTISED_MAX)];
  }

  /**
   * Makes the leader at `urls` the next endpoint to try, preferring a configured address. Returns:
   * - `elsewhere` if the leader is now the next endpoint.
   * - `here` if `current` is already the leader.
   * - `unreachable` if the leader has no address of its own that this client can dial.
   */
  prefer(
    urls: readonly string[],
    current: Address | undefined,
  ): "here" | "elsewhere" | "unreachable" {
    const leading = addressesOf(urls).filter((each) => this.#countMembersAt(each) < 2);
    this.#preferred = undefined;
    if (current !== undefined && includes(leading, current)) return "here";
    const known = this.#all.find((each) => includes(leading, each));
    if (known === undefined) this.#setAdvertised([...this.#all, ...leading]);
    this.#preferred = known ?? this.#all.find((each) => includes(leading, each));
    return this.#preferred === undefined ? "unreachable" : "elsewhere";
  }

  /**
   * Records that the connection to `address` was lost, so that the rotation continues after that
   * address.
   */
  markDisconnected(address: Address, nowMs: number): void {
    this.#disconnectedAtMs = nowMs;
    this.#last = address;
    this.#failed.clear();
  }

  /**
   * Records a failed attempt. Returns true if another cluster has replaced the client's: every
   * endpoint has failed, and most of the configured ones belong to that cluster.
   */
  markFailed(address: Address, cluster: string | undefined, nowMs: number): boolean {
    const mayBeRestarting = cluster === undefined && nowMs < this.#disconnectedAtMs + RESTART_MS;
    if (mayBeRestarting && includes(this.#configured, address)) return false;
    const failed = this.#failed.set(addressText(address), cluster);
    const owners = this.#configured.map((each) => failed.get(addressText(each)));
    const ownsMost = (other: string | undefined): boolean =>
      other !== undefined && 2 * owners.filter((each) => each === other).length > owners.length;
    if (!owners.some(ownsMost)) return false;
    return this.#all.every((each) => failed.has(addressText(each)));
  }

  /**
   * Records that an attempt could not reach `address`. All advertised endpoints may be behind a
   * firewall, and a session could expire while the client waits for each of them.
   */
  markUnreachable(address: Address): void {
    if (includes(this.#configured, address)) return;
    const balancers = this.#configured.filter((each) => this.mayBeBalancer(each));
    if (balancers.length > 0) this.#extra = balancers[this.#extraTurns++ % balancers.length];
  }

  /** Returns the next endpoint to try. */
  next(): Address {
    const [preferred, extra] = [this.#preferred, this.#extra];
    this.#preferred = this.#extra = undefined;
    if (preferred === undefined && extra !== undefined) return extra;
    const at = this.#all.findIndex((each) => isSame(each, this.#last));
    this.#last = preferred ?? (this.#all[(at + 1) % this.#all.length] as Address);
    return this.#last;
  }
}

function includes(addresses: readonly Address[], address: Address): boolean {
  return addresses.some((each) => isSame(each, address));
}

function isSame(one: Address, other: Address): boolean {
  if (one.kind === "tcp" && other.kind === "tcp")
    return one.host === other.host && one.port === other.port;
  return one.kind === "local" && other.kind === "local" && one.path === other.path;
}

function addressesOf(urls: readonly string[]): readonly Address[] {
  return urls.flatMap((url) => {
    const found = /^[a-z]+:\/\/(\[[^\]]+\]|[^:/]+)(?::(\d{1,5}))?\/?$/.exec(url);
    const port = Number(found?.[2] ?? DEFAULT_PORT);
    const host = found?.[1]?.replace(/^\[(.*)\]$/, "$1");
    return host === undefined || port < 1 || port > 65_535 ? [] : [{ kind: "tcp", host, port }];
  });
}

/** Returns the URL of a TCP address. A local socket has none. */
export function urlOf(address: Address): readonly string[] {
  if (address.kind === "local") return [];
  const host = address.host.includes(":") ? `[${address.host}]` : address.host;
  return [`quorate://${host}:${address.port}`];
}
