/**
 * Runs a server as a cluster member: the peer listener, the peer connections, and request
 * forwarding to the leader. Call `prepare` before the driver opens, and `begin` afterwards.
 */
import { fail, failure, type Failure } from "../../base/errors.ts";
import type { Driver } from "../../store/driver/api.ts";
import type { ClusterCommand } from "../../contract/cluster.ts";
import type { ClusterOptions } from "../../store/driver/peers.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { hostHeapBytes } from "../../host/heap.ts";
import type { Meter } from "../../base/ports/meter.ts";
import { startMemberRuntime } from "../../store/service/cluster/member-runtime.ts";
import { Cluster } from "../../store/service/cluster/cluster.ts";
import type { Forwarder } from "../../store/service/peers/forwarder.ts";
import type { Self } from "../../store/service/peers/handshake.ts";
import { PeerLinks } from "../../store/service/peers/peer-links.ts";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import type { Refusal } from "../../store/service/peers/peer-handshake.ts";
import { parseListen } from "../net/addresses.ts";
import type { TlsOptions } from "../net/tls.ts";
import { isMember, resolveMembership, type MemberOptions, type Membership } from "./membership.ts";
import { peerDialler, PeerListener } from "./peer-sockets.ts";

/** Interval between attempts to update this member's entry in the cluster's member list. */
const RECONCILE_MS = 500;

export interface MemberContext {
  readonly name: string;
  readonly dataDir: string | undefined;
  readonly clientUrls: readonly string[];
  readonly insecureBind: boolean;
  readonly needsUsers: boolean;
  readonly meter: Meter;
  readonly scheduler: FairScheduler;
  readonly warn: (message: string) => void;
}

export class Member {
  readonly links: PeerLinks | undefined;
  readonly #membership: Membership | undefined;
  readonly #options: MemberOptions;
  readonly #context: MemberContext;
  readonly #listener: PeerListener | undefined;
  readonly #onRefused: ((failure: Failure) => void)[] = [];
  readonly #warned = new Set<string>();
  #cluster: Cluster | undefined;
  #reconcileTimer: ReturnType<typeof setInterval> | undefined;

  /**
   * Determines the server's cluster membership and opens its peer listener, if any. Throws CONFIG
   * if the options are invalid, and ADDRESS_IN_USE if the peer port is taken. Errors from joining a
   * cluster pass through.
   */
  static async prepare(
    options: MemberOptions & TlsOptions,
    context: MemberContext,
  ): Promise<Member> {
    const { insecureBind, scheduler, warn, dataDir } = context;
    if (!(await isMember(options, dataDir)))
      return new Member(options, context, undefined, undefined);
    const wanted = [options.peerListen ?? []].flat().map(parseListen);
    if (wanted.length === 0) throw noPeerAddressError();
    const listener = await PeerListener.open(wanted, options, { insecureBind, scheduler, warn });
    try {
      const dial = peerDialler(options);
      const scheme = options.peerCertFile === undefined ? "http" : "https";
      const peerUrls = listener.authorities.map((authority) => `${scheme}://${authority}`);
      const membership = await resolveMembership(options, { ...context, peerUrls, dial });
      rejectWildcard(membership.peerUrls, "--peer-advertise");
      rejectWildcard(context.clientUrls, "--advertise");
      return new Member(options, context, membership, listener);
    } catch (error) {
      await listener.close();
      throw error;
    }
  }

  private constructor(
    options: MemberOptions,
    context: MemberContext,
    membership: Membership | undefined,
    listener: PeerListener | undefined,
  ) {
    this.#options = options;
    this.#context = context;
    this.#membership = membership;
    this.#listener = listener;
    if (membership === undefined) return;
    const { meter, scheduler, warn } = context;
    this.links = new PeerLinks({
      self: this.#selfOf(membership),
      dial: peerDialler(options),
      clock: hostClock,
      entropy: hostEntropy,
      meter,
      scheduler,
      // Notify the cluster asynchronously, because the driver applies the membership change later
      // in this event-loop turn.
      onMembers: () => hostClock.soon(() => this.#cluster?.changed()),
      onRefused: (member, refusal, by) => this.#handleRefusal(member, refusal, by, warn),
      onUnknown: (member, address) =>
        warn(`member ${member} connected from ${address}, but is not in this member's list`),
    });
  }

  #selfOf({ id, clusterId, peerUrls }: Membership): Omit<Self, "identity"> {
    const { name, clientUrls } = this.#context;
    return { id, cluster: clusterId.toString(), name, peerUrls, clientUrls };
  }

  /** The driver's cluster options. Undefined for a standalone server. */
  get clusterOptions(): ClusterOptions | undefined {
    const { links } = this;
    if (this.#membership === undefined || links === undefined) return undefined;
    const { id, clusterId, initial, known } = this.#membership;
    const { name, clientUrls } = this.#context;
    const { electionMs, heartbeatMs } = this.#options;
    return {
      id,
      name,
      clientUrls,
      clusterId,
      peers: links,
      initial,
      known,
      electionMs,
      heartbeatMs,
    };
  }

  /** Starts peer communication for `driver`. */
  begin(driver: Driver): { readonly cluster: Cluster; readonly forwarder: Forwarder | undefined } {
    const { links } = this;
    const { name, clientUrls } = this.#context;
    const ports = { clock: hostClock, entropy: hostEntropy };
    const membership = this.#membership;
    if (links === undefined || membership === undefined) {
      const own = { name, clientUrls, peerUrls: [] };
      this.#cluster = new Cluster({ driver, ...ports, own });
      return { cluster: this.#cluster, forwarder: undefined };
    }
    const { id, peerUrls } = membership;
    const self = this.#selfOf(membership);
    const { cluster, forwarder } = startMemberRuntime(driver, links, self, {
      ...ports,
      dial: peerDialler(this.#options),
      bytesMax: hostHeapBytes() / 4,
    });
    this.#cluster = cluster;
    this.#reportRepair(driver);
    this.#listener?.serve(links);
    this.#reconcileRecord(cluster, id, peerUrls);
    return { cluster, forwarder };
  }

  /**
   * Logs a warning if this member's data is corrupt and is being restored from other members. Logs
   * a second warning when the repair has finished.
   */
  #reportRepair(driver: Driver): void {
    const { warn, name, dataDir } = this.#context;
    let isRepairing = driver.memberState().isRepairing;
    if (!isRepairing) return;
    warn(
      `member ${name}: part of ${dataDir ?? "its directory"} is damaged and was set aside (*.damaged); restoring the data from the other members`,
    );
    driver.onMemberState((standing) => {
      if (!isRepairing || standing.isRepairing) return;
      isRepairing = false;
      warn(`member ${name} is repaired: its data has been restored`);
    });
  }

  /** Calls `listener` when another member rejects this member permanently. */
  onRefused(listener: (failure: Failure) => void): void {
    this.#onRefused.push(listener);
  }

  /**
   * Transfers leadership before shutdown, while this member can still redirect clients to the new
   * leader.
   */
  async handOver(): Promise<void> {
    await this.#cluster?.handOver();
  }

  async close(): Promise<void> {
    clearInterval(this.#reconcileTimer);
    this.#cluster?.close();
    await this.links?.close();
    await this.#listener?.close();
  }

  /**
   * Asks the leader to update this member's entry in the member list, and retries until the entry
   * is correct. The entry must list the current peer URLs, which may change across restarts. Also
   * requests promotion if the member asked to join as a voter but is still a learner. That happens
   * if the leader fails before it promotes the member.
   */
  #reconcileRecord(cluster: Cluster, id: number, peerUrls: readonly string[]): void {
    const wantsVote = this.#options.join !== undefined && this.#options.learner !== true;
    let isPending = false;
    const submit = (command: ClusterCommand): void => {
      isPending = true;
      cluster.submitCommand(command, () => (isPending = false));
    };
    this.#reconcileTimer = setInterval(() => {
      const own = cluster.recordOf(id);
      if (own === undefined || isPending) return;
      if (own.peerUrls.toSorted().join() !== peerUrls.toSorted().join())
        return submit({ kind: "update", id, peerUrls });
      if (own.learner && wantsVote) return submit({ kind: "promote", id });
      clearInterval(this.#reconcileTimer);
    }, RECONCILE_MS);
    this.#reconcileTimer.unref();
  }

  #handleRefusal(
    member: number,
    { reason, what }: Refusal,
    by: "us" | "them",
    warn: (message: string) => void,
  ): void {
    const isPermanent = by === "them" && (reason === "removed" || reason === "identity");
    const verdict = by === "us" ? "was rejected" : "rejected this member";
    const text = `member ${member} ${verdict}: ${what}`;
    if (!isPermanent && !this.#warned.has(text)) warn(text);
    this.#warned.add(text);
    if (!isPermanent) return;
    const { name, dataDir } = this.#context;
    const rejection = failure("CONFIG", {
      object: `member ${name}, data directory ${dataDir ?? ""}`,
      what: `was rejected by member ${member}: ${what}`,
      remedy:
        "Remove the member from the cluster if it is still listed, then add it again with an empty directory.",
      details: { reason },
    });
    for (const listener of this.#onRefused.splice(0)) listener(rejection);
  }
}

/** Throws CONFIG for a wildcard address, because other machines cannot connect to it. */
function rejectWildcard(urls: readonly string[], flag: string): void {
  const wildcard = urls.find((url) => /\/\/(0\.0\.0\.0|\[::\]):/.test(url));
  if (wildcard === undefined) return;
  throw fail("CONFIG", {
    object: "cluster",
    what: `would advertise the wildcard address ${wildcard}, which other machines cannot connect to`,
    remedy: `Set ${flag} to the URLs at which this member is reachable.`,
  });
}

function noPeerAddressError(): Error {
  return fail("CONFIG", {
    object: "cluster",
    what: "a member needs a separate address for its peers, because a peer can change all data",
    remedy: "Set --peer-listen, for example to 127.0.0.1:2380.",
  });
}
