/**
 * Leads a native client to the leader of its cluster.
 *
 * Invariants:
 * - I1 If the client cannot reach the leader, the connected member forwards requests until a new
 *   leader is reported.
 * - I2 Only the attempt to reach a newly reported leader does not wait for a backoff.
 * - I3 A client with a watch leaves a member that has known no leader for `LEADERLESS_MAX_MS`. A
 *   client with forwarded requests tries to leave at once, and keeps trying.
 */
import type { Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { Address } from "../../base/ports/network.ts";
import type { Dialer } from "./dialer.ts";
import type { Endpoints } from "./endpoints.ts";
import type { RemoteOptions } from "./remote.ts";

/** The pause before a request that a non-leader rejected is resent. Elections end quickly. */
const REDIRECT_BACKOFF = { minMs: 20, maxMs: 120 };
/** How long a watch stays on a member that knows no leader. A normal election ends sooner. */
const LEADERLESS_MAX_MS = 2_000;

interface RedirectParts {
  readonly endpoints: Endpoints;
  readonly dialer: Dialer;
  /** Returns the address of the connected member, if there is one. */
  readonly current: () => Address | undefined;
  /** Called when the client looks for a leader that no member has named. */
  readonly onNoLeader: () => void;
  /** Called when the client stays on its connection, and should resend the rejected requests. */
  readonly onStay: () => void;
}

export class Redirects {
  readonly #clock: Clock;
  readonly #parts: RedirectParts;
  readonly #backoff: Backoff;
  /** True if a non-leader has rejected a request since the last success or change of leader. */
  #wasRedirected = false;
  /** True while rejected requests wait for the client to find the leader and connect to it. */
  #isRedirecting = false;
  /** The highest term for which a server has reported a leader. */
  #leaderTerm = 0;
  /** The comma-separated URLs of the last reported leader. Empty if no leader is known. */
  #leader = "";
  /** The comma-separated URLs of a leader that this client cannot reach. Otherwise empty. */
  #unreachableLeader = "";
  /** When to leave the connected member. Undefined unless it has announced that it has no leader. */
  #leaveAtMs: number | undefined;
  #cancel: Cancel = () => {};

  constructor(options: RemoteOptions, parts: RedirectParts) {
    this.#clock = options.clock;
    this.#parts = parts;
    this.#backoff = new Backoff(options, REDIRECT_BACKOFF);
  }

  /** True if the connected member must forward requests, because the client cannot reach the leader. */
  get needsForwarding(): boolean {
    return this.#unreachableLeader !== "";
  }

  /**
   * Handles a rejection by a member that is not the leader. If `refusal` names the leader, connects
   * to the leader. Otherwise connects to the next endpoint after a delay.
   */
  onRefusal(refusal: Failure): void {
    if (this.#isRedirecting) return;
    const urls = String(refusal.details?.["leaderUrls"] ?? "");
    const term = Number(refusal.details?.["term"] ?? 0);
    // Only a higher term resets the backoff. Otherwise two servers that name each other as leader
    // would cause a busy loop.
    if (urls !== "" && term > this.#leaderTerm) {
      this.#leaderTerm = term;
      this.resetBackoff();
      this.#unreachableLeader = "";
    }
    // If the server names the unreachable leader again, it could not forward the request. Try the
    // other endpoints.
    this.#schedule(urls === "" || urls === this.#unreachableLeader ? [] : urls.split(","));
  }

  /**
   * Handles a member's announcement of its cluster. The client switches to a new leader if it is
   * searching for one, or if its member is only forwarding requests.
   */
  onAnnouncement(memberUrls: readonly string[], leaderUrls: readonly string[]): void {
    this.#parts.endpoints.learn(memberUrls);
    // A standalone server announces neither members nor a leader.
    if (memberUrls.length === 0 || leaderUrls.length > 0) this.#leaveAtMs = undefined;
    else this.#leaveAtMs ??= this.#clock.monotonicMs() + LEADERLESS_MAX_MS;
    const leader = leaderUrls.join();
    if (leader === this.#leader) return;
    if (!this.needsForwarding && (!this.#isRedirecting || leader === "")) return;
    this.resetBackoff();
    this.#schedule(leaderUrls);
  }

  onNewConnection(): void {
    this.#leaveAtMs = undefined;
  }

  /**
   * Call it regularly while the client waits for its member. A partitioned member still replies to
   * pings. But its watches get no events, and it holds forwarded requests for seconds.
   */
  leaveIfLeaderless(hasWatch: boolean): void {
    if (this.#leaveAtMs === undefined || this.#isRedirecting) return;
    const nowMs = this.#clock.monotonicMs();
    const isWatchDue = hasWatch && nowMs >= this.#leaveAtMs;
    if (!isWatchDue && !this.needsForwarding) return;
    this.#leaveAtMs = nowMs + LEADERLESS_MAX_MS;
    this.#schedule([]);
  }

  resetBackoff(): void {
    this.#wasRedirected = false;
    this.#backoff.reset();
  }

  /** Ends the search for the leader. */
  stop(): void {
    this.#cancel();
    this.#isRedirecting = false;
  }

  #schedule(leaderUrls: readonly string[]): void {
    const { endpoints, dialer, current, onNoLeader } = this.#parts;
    const leader = leaderUrls.join();
    this.#leader = leader;
    this.#isRedirecting = true;
    const isKnownUnreached = leader !== "" && leader === this.#unreachableLeader;
    const where = endpoints.prefer(isKnownUnreached ? [] : leaderUrls, current());
    if (leader === "") onNoLeader();
    else if (where === "unreachable") this.#unreachableLeader = leader;
    const isAtOnce = !this.#wasRedirected && leader !== "" && where !== "here";
    const delayMs = isAtOnce ? 0 : this.#backoff.nextMs();
    this.#wasRedirected = true;
    this.#cancel();
    const go = (): void => {
      // Staying costs little, because the connected server announces a new leader.
      const mustStay = !isAtOnce && dialer.dialInMs > 0;
      if (mustStay || (leader !== "" && where !== "elsewhere")) this.#stay();
      else this.#switchEndpoint(leader);
    };
    this.#cancel = this.#clock.after(delayMs, go, { idle: !dialer.keepsAlive });
  }

  #stay(): void {
    this.#isRedirecting = false;
    if (this.#parts.current() !== undefined) this.#parts.onStay();
  }

  /**
   * Connects to the next endpoint. `leader` holds the leader's URLs if that endpoint is the leader,
   * and is empty otherwise.
   */
  #switchEndpoint(leader: string): void {
    const { endpoints, dialer } = this.#parts;
    const current = this.#parts.current();
    if (current === undefined) return this.#stay();
    const address = endpoints.next();
    if (address === current && !endpoints.mayBeBalancer(address)) return this.#stay();
    // A paused server accepts the connection but stays silent. Abort the attempt if another leader
    // is reported meanwhile.
    const elsewhere = new AbortController();
    this.#cancel = () => elsewhere.abort();
    // On success, the new connection resends the waiting requests. On failure, they are retried on
    // the old connection.
    const ended = (isThere: boolean) => (): void => {
      if (elsewhere.signal.aborted) return;
      if (leader !== "") this.#unreachableLeader = isThere ? "" : leader;
      if (isThere) this.#isRedirecting = false;
      else this.#stay();
    };
    dialer.dial(address, elsewhere.signal).then(ended(true), ended(false));
  }
}
