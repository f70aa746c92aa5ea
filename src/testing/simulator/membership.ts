/**
 * Makes a simulated server a cluster member. Runs the production code for peer connections and
 * cluster commands on the simulated network.
 *
 * Invariant: a `SimMember` belongs to one incarnation of its machine and ends with it.
 */
import { assert } from "../../base/assert.ts";
import type { Prng } from "../../base/prng.ts";
import type { Driver } from "../../store/driver/api.ts";
import type { ClusterOptions, PeerAddress } from "../../store/driver/peers.ts";
import { silentMeter } from "../../base/ports/meter.ts";
import {
  startMemberRuntime,
  type MemberRuntime,
} from "../../store/service/cluster/member-runtime.ts";
import type { Cluster } from "../../store/service/cluster/cluster.ts";
import type { PeerPorts } from "../../store/service/peers/peer-dial.ts";
import { PeerLinks } from "../../store/service/peers/peer-links.ts";
import type { Refusal } from "../../store/service/peers/peer-handshake.ts";
import type { Machine } from "./machine.ts";
import { CLIENT_PORT, type SimNetwork } from "./network.ts";

const PEER_PORT = 2380;
const CLUSTER_ID = 99n;
/** Settings shared by all members of a cluster. */
export interface ClusterSettings {
  readonly electionMs: number;
  /**
   * How many bytes of recent log entries to keep. They let a lagging member catch up without a
   * snapshot.
   */
  readonly tailBytes: number;
  readonly chunkBytes: number;
}
/** Heartbeats per election timeout, as in production. */
const HEARTBEATS = 6;
/** The production election timeout and two longer ones. */
const ELECTION_MS: readonly number[] = [300, 600, 1_200];
/** Sizes of the log tail kept for lagging members. The small sizes force snapshot transfers. */
const TAIL_BYTES: readonly number[] = [1, 4_000, 1 << 20];
const CHUNK_BYTES: readonly number[] = [500, 5_000, 256 << 10];

export function randomSettings(random: Prng): ClusterSettings {
  return {
    electionMs: random.pick(ELECTION_MS),
    tailBytes: random.pick(TAIL_BYTES),
    chunkBytes: random.pick(CHUNK_BYTES),
  };
}

/** The cluster configuration that a server starts with. */
export interface Membership extends ClusterSettings {
  readonly id: number;
  /**
   * The initial members of the cluster. If `joins` is set, these are instead the members at the
   * time this server joins.
   */
  readonly members: readonly PeerAddress[];
  readonly joins?: boolean | undefined;
}

/** Returns the peer URL of the server `name`. */
export function peerUrlOf(name: string): string {
  return `http://${name}:${PEER_PORT}`;
}

/** Returns the member list for servers with these names. */
export function membersNamed(names: readonly string[]): readonly PeerAddress[] {
  return names.map((name, at) => memberNamed(name, at + 1));
}

/**
 * Returns the member entry for the server `name`. The member is a voter, and its `identity` field
 * is still empty.
 */
export function memberNamed(name: string, id: number): PeerAddress {
  const clientUrls = [`quorate://${name}:${CLIENT_PORT}`];
  return { id, name, peerUrls: [peerUrlOf(name)], clientUrls, learner: false, identity: "" };
}

export class SimMember {
  readonly #membership: Membership;
  readonly #links: PeerLinks;
  readonly #ports: PeerPorts;
  readonly #listen: () => void;
  #cluster: Cluster | undefined;

  /** `onRejected` is called if the other members permanently reject this member. */
  constructor(
    membership: Membership,
    machine: Machine,
    network: SimNetwork,
    onRejected: (what: string) => void,
  ) {
    this.#membership = membership;
    const { clock, random: entropy } = machine;
    const own = network.of(machine);
    const dial: PeerPorts["dial"] = (url, attach, signal) =>
      own.dial({ kind: "tcp", ...parsePeerUrl(url) }, attach, signal);
    this.#ports = { dial, clock, entropy };
    this.#links = new PeerLinks({
      self: this.#self,
      ...this.#ports,
      meter: silentMeter,
      // `onMembers` is called before the membership change is applied, so wait for the next
      // event-loop turn.
      onMembers: () => clock.soon(() => this.#cluster?.changed()),
      onRefused: (_member, { reason, what }: Refusal, by) => {
        if (by === "them" && (reason === "removed" || reason === "identity")) onRejected(what);
      },
    });
    this.#listen = () => network.listen(machine, (stream) => this.#links.accept(stream), PEER_PORT);
  }

  get #own(): PeerAddress {
    const { members, id } = this.#membership;
    const own = members.find((each) => each.id === id);
    assert(own !== undefined, "the server is in its own member list");
    return own;
  }
  get #self() {
    const { id, name, peerUrls, clientUrls } = this.#own;
    const cluster = CLUSTER_ID.toString();
    return { id, name, peerUrls, clientUrls, cluster };
  }

  /** The cluster options for the driver that runs this server's replica. */
  get clusterOptions(): ClusterOptions {
    const { members, joins, electionMs, tailBytes, chunkBytes } = this.#membership;
    const { id, name, clientUrls } = this.#own;
    const others = joins === true ? { known: members } : { initial: members };
    return {
      ...{ id, name, clientUrls, clusterId: CLUSTER_ID, peers: this.#links, ...others },
      ...{ electionMs, heartbeatMs: electionMs / HEARTBEATS, tailBytes, chunkBytes },
    };
  }

  /** Starts peer communication for `driver`. */
  begin(driver: Driver): MemberRuntime {
    const runtime = startMemberRuntime(driver, this.#links, this.#self, this.#ports);
    this.#cluster = runtime.cluster;
    this.#listen();
    return runtime;
  }

  /**
   * Hands over leadership before shutdown, while this server can still redirect clients to the new
   * leader.
   */
  async handOver(): Promise<void> {
    await this.#cluster?.handOver();
  }

  async close(): Promise<void> {
    this.#cluster?.close();
    await this.#links.close();
  }
}

function parsePeerUrl(url: string): { readonly host: string; readonly port: number } {
  const [, host = "", port] = /^http:\/\/([^:]+):(\d+)$/.exec(url) ?? [];
  return { host, port: Number(port) };
}
