/**
 * Manages a member's connections to all its peers. The driver sends its Raft messages through them.
 *
 * Each member dials two connections (lanes) to every peer. One carries entries and snapshot chunks
 * in order. The other carries heartbeats, votes and replies, which must not wait behind bulk data.
 *
 * Invariants:
 * - I1 `handshake.ts` decides which peers are accepted.
 * - I2 A peer's send queues are bounded, and are cleared when it disconnects.
 * - I3 The driver learns of a lost connection in the same event-loop turn.
 * - I4 A peer's new connection replaces its previous connection on the same lane.
 *
 * The server provides sockets and TLS. The driver provides the member list.
 */
import type { PeerAddress, PeerHandler, Peers, AdmissionState } from "../../driver/peers.ts";
import type { Meter } from "../../../base/ports/meter.ts";
import type { ByteStream, StreamHandler } from "../../../base/ports/network.ts";
import type { MemberId, Message } from "../../raft/messages.ts";
import { FrameReader } from "../../../wire/native/framing.ts";
import {
  laneCodec,
  type Lane,
  type MessageLane,
  type HandshakeReply,
  type PeerHello,
  type PeerOpening,
  type Refusal,
} from "./peer-handshake.ts";
import { FairScheduler } from "../fair-scheduler.ts";
import { PEER_FRAME_BYTES_MAX } from "./peer-messages.ts";
import { checkHello, type KnownPeers, type Self } from "./handshake.ts";
import { IncomingLane, type LaneHandler } from "./incoming.ts";
import { OutgoingLane } from "./outgoing.ts";
import type { PeerPorts } from "./peer-dial.ts";
import { ServedRequests, type RequestHandler } from "./forwarded-requests.ts";

export interface PeerLinksOptions extends PeerPorts {
  readonly self: Omit<Self, "identity">;
  readonly meter: Meter;
  /** The scheduler shared with the connections of clients. */
  readonly scheduler?: FairScheduler | undefined;
  /** Called when the members or their addresses change. */
  readonly onMembers?: (() => void) | undefined;
  /** Called when a peer is accepted that the member list lacks. It may have joined recently. */
  readonly onUnknown?: ((member: MemberId, address: string) => void) | undefined;
  /** Called when either side rejects a handshake. */
  readonly onRefused?:
    | ((member: MemberId, refusal: Refusal, by: "us" | "them") => void)
    | undefined;
}

/** The state of the connections to one peer. */
export interface PeerState {
  readonly isConnected: boolean;
  readonly queuedBytes: number;
}

interface Peer {
  address: PeerAddress;
  /**
   * Whether the configuration lists this peer. An unlisted peer is kept only while it has an
   * incoming connection.
   */
  isListed: boolean;
  readonly outgoing: Readonly<Record<MessageLane, OutgoingLane>>;
  readonly incoming: Map<Lane, IncomingLane>;
}

/** Maximum number of URLs to try per member. */
const URLS_MAX = 8;
const NOOP_HANDLER: LaneHandler = { received: () => {}, drained: () => {}, closed: () => {} };
const LANES: readonly MessageLane[] = ["prompt", "bulk"];
const BULK: ReadonlySet<Message["kind"]> = new Set(["append", "chunk"]);

export class PeerLinks implements Peers, KnownPeers {
  readonly #options: PeerLinksOptions;
  /**
   * This member's details for handshakes. Its directory identity is empty until `begin` is called.
   * Until then, no peer is dialled or accepted.
   */
  #self: Self;
  readonly #peers = new Map<MemberId, Peer>();
  /**
   * Members whose removal this process observed. They are tracked here because the replicated state
   * may lag behind.
   */
  readonly #removed = new Set<MemberId>();
  #remembered: AdmissionState = { removed: [] };
  /**
   * Members from the list given at startup. The set is cleared when the replicated list arrives.
   */
  readonly #provisional = new Set<MemberId>();
  /** Each member's directory identity, from a handshake or from the configuration. */
  readonly #identities = new Map<MemberId, string>();
  readonly #handshakes = new Set<IncomingLane>();
  readonly #dropped: { add(by?: number): void };
  readonly #sent: { add(by?: number): void };
  #handler: PeerHandler | undefined;
  #requestHandler: RequestHandler | undefined;
  #listed: readonly PeerAddress[] = [];
  #isClosed = false;

  constructor(options: PeerLinksOptions) {
    this.#options = options;
    this.#self = { ...options.self, identity: "" };
    this.#sent = options.meter.counter(
      "quorate_peer_messages_total",
      "Messages submitted for sending to other members.",
    );
    this.#dropped = options.meter.counter(
      "quorate_peer_messages_dropped_total",
      "Messages to other members dropped because there was no connection or the queue was full.",
    );
  }

  /** Sets the handler for requests that other members forward. */
  setRequestHandler(requestHandler: RequestHandler): void {
    this.#requestHandler = requestHandler;
  }

  attach(handler: PeerHandler): void {
    this.#handler = handler;
  }

  /** Sets this member's directory identity, and starts dialling and accepting peers. */
  begin(identity: string): void {
    this.#self = { ...this.#self, identity };
    this.#applyMembers(this.#listed);
  }

  members(members: readonly PeerAddress[], remembered: AdmissionState = this.#remembered): void {
    this.#remembered = remembered;
    this.#applyMembers(members);
    this.#provisional.clear();
  }

  /**
   * Sets the member list to use until the replicated list arrives. A member that is missing from
   * the first replicated list does not count as removed, because it may have joined later.
   */
  setSeedPeers(members: readonly PeerAddress[]): void {
    for (const { id } of members) this.#provisional.add(id);
    this.#applyMembers(members);
  }

  #applyMembers(members: readonly PeerAddress[]): void {
    this.#listed = members;
    this.#options.onMembers?.();
    if (this.#isClosed || this.#self.identity === "") return;
    const ids = new Set(members.map(({ id }) => id));
    for (const [id, peer] of this.#peers) {
      if (ids.has(id) || !peer.isListed) continue;
      if (this.#provisional.has(id)) this.#release(id, peer);
      else this.#remove(id, peer);
    }
    for (const address of members) {
      if (address.identity !== "") this.#identities.set(address.id, address.identity);
      if (address.id !== this.#self.id) this.#addListed(address);
    }
  }

  send(messages: readonly Message[]): void {
    this.#sent.add(messages.length);
    for (const message of messages) {
      const lane: MessageLane = BULK.has(message.kind) ? "bulk" : "prompt";
      const peer = this.#peers.get(message.to);
      if (peer === undefined) this.#dropped.add();
      else peer.outgoing[lane].send(message);
    }
  }

  /** Serves an incoming connection from a member or a joining server. */
  readonly accept = (stream: ByteStream): StreamHandler => {
    const incoming: IncomingLane = new IncomingLane(stream, this.#options.clock, {
      opening: (opening) => this.#replyTo(opening),
      welcomed: (hello, each) => this.#welcomed(incoming, hello, each),
      closed: (hello) => this.#closed(incoming, hello),
    });
    this.#handshakes.add(incoming);
    const isUnavailable = this.#isClosed || this.#self.identity === "";
    if (isUnavailable) this.#options.clock.soon(() => incoming.destroy());
    return incoming;
  };

  identityOf(member: MemberId): string {
    return this.#identities.get(member) ?? "";
  }
  wasRemoved(member: MemberId): boolean {
    return this.#removed.has(member) || this.#remembered.removed.includes(member);
  }

  /** Returns the state of the outgoing connections to `member`. */
  stateOf(member: MemberId): PeerState {
    const peer = this.#peers.get(member);
    const lanes = peer === undefined ? [] : LANES.map((lane) => peer.outgoing[lane]);
    return {
      isConnected: peer !== undefined && lanes.every(({ isOpen }) => isOpen),
      queuedBytes: lanes.reduce((sum, { queuedBytes }) => sum + queuedBytes, 0),
    };
  }

  close(): Promise<void> {
    this.#isClosed = true;
    for (const peer of this.#peers.values()) end(peer);
    for (const incoming of this.#handshakes) incoming.destroy();
    this.#peers.clear();
    return Promise.resolve();
  }

  #addListed(address: PeerAddress): void {
    this.#removed.delete(address.id);
    const peer = this.#peers.get(address.id) ?? this.#add(address);
    peer.isListed = true;
    this.#readdress(peer, address);
  }

  #readdress(peer: Peer, address: PeerAddress): void {
    peer.address = { ...address, identity: this.identityOf(address.id) };
    for (const lane of LANES) peer.outgoing[lane].readdress(peer.address);
  }

  #add(address: PeerAddress): Peer {
    const { id } = address;
    const to = { ...address, identity: this.identityOf(id) };
    const outgoing = (lane: MessageLane): OutgoingLane =>
      new OutgoingLane(this.#options, this.#self, to, lane, {
        opened: (identity) => this.#recordIdentity(id, identity),
        lost: () => this.#lost(id, lane),
        refused: (refusal, by) => this.#options.onRefused?.(id, refusal, by),
        dropped: (count) => this.#dropped.add(count),
      });
    const peer: Peer = {
      address: to,
      isListed: false,
      outgoing: { prompt: outgoing("prompt"), bulk: outgoing("bulk") },
      incoming: new Map(),
    };
    this.#peers.set(id, peer);
    return peer;
  }

  /**
   * Records that the configuration does not list the peer, and drops the peer unless it has an
   * incoming connection.
   */
  #release(id: MemberId, peer: Peer): void {
    peer.isListed = false;
    if (peer.incoming.size > 0) return;
    this.#peers.delete(id);
    end(peer);
  }

  #remove(id: MemberId, peer: Peer): void {
    this.#removed.add(id);
    this.#identities.delete(id);
    this.#peers.delete(id);
    end(peer);
  }

  #replyTo(opening: PeerOpening): HandshakeReply {
    if (opening.kind === "ask") {
      return { kind: "told", cluster: this.#self.cluster, members: this.#listed };
    }
    const found = checkHello(opening, this.#self, this);
    if ("version" in found)
      return { kind: "welcome", version: found.version, identity: this.#self.identity };
    this.#options.onRefused?.(opening.from, found, "us");
    return { kind: "refused", ...found };
  }

  #welcomed(incoming: IncomingLane, hello: PeerHello, stream: ByteStream): LaneHandler {
    const { from, lane, identity, name, clientUrls } = hello;
    this.#recordIdentity(from, identity);
    this.#handler?.identified(from, { identity, name, clientUrls });
    if (!this.#peers.has(from)) this.#options.onUnknown?.(from, stream.peer);
    const peer = this.#peers.get(from) ?? this.#add(addressFromHello(hello));
    // Add the URLs from the hello, because the recorded URLs may be stale or missing.
    const newUrls = hello.peerUrls.filter((url) => !peer.address.peerUrls.includes(url));
    if (newUrls.length > 0)
      this.#readdress(peer, {
        ...peer.address,
        peerUrls: [...peer.address.peerUrls, ...newUrls].slice(-URLS_MAX),
      });
    const before = peer.incoming.get(lane);
    peer.incoming.set(lane, incoming);
    before?.destroy();
    // The peer is up, so skip any reconnect backoff.
    for (const each of LANES) peer.outgoing[each].dialNow();
    const requestHandler = this.#requestHandler;
    if (lane !== "requests") return this.#messagesOf(from);
    const { clock, scheduler = new FairScheduler(clock) } = this.#options;
    if (requestHandler === undefined) clock.soon(() => incoming.destroy());
    else return new ServedRequests(stream, clock, scheduler, requestHandler);
    return NOOP_HANDLER;
  }

  #messagesOf(from: MemberId): LaneHandler {
    const reader = new FrameReader(laneCodec(from, this.#self.id), PEER_FRAME_BYTES_MAX);
    return {
      ...NOOP_HANDLER,
      received: (bytes) => {
        reader.push(bytes);
        reader.take((message) => {
          if (message !== undefined) this.#handler?.received(message);
          return true;
        });
      },
    };
  }

  #closed(incoming: IncomingLane, hello: PeerHello | undefined): void {
    this.#handshakes.delete(incoming);
    const peer = hello === undefined ? undefined : this.#peers.get(hello.from);
    if (hello === undefined || peer?.incoming.get(hello.lane) !== incoming) return;
    peer.incoming.delete(hello.lane);
    this.#lost(hello.from, hello.lane);
    if (!peer.isListed) this.#release(hello.from, peer);
  }

  #recordIdentity(member: MemberId, identity: string): void {
    if (this.#identities.get(member) === identity) return;
    this.#identities.set(member, identity);
    const peer = this.#peers.get(member);
    if (peer !== undefined) this.#readdress(peer, peer.address);
  }

  #lost(member: MemberId, lane: Lane): void {
    if (lane === "prompt" && !this.#isClosed) this.#handler?.lost(member);
  }
}

function end(peer: Peer): void {
  for (const lane of LANES) peer.outgoing[lane].close();
  for (const incoming of peer.incoming.values()) incoming.destroy();
}

/** Builds the address of an unknown member from its hello. */
function addressFromHello({ from, name, peerUrls, clientUrls, identity }: PeerHello): PeerAddress {
  return { id: from, name, peerUrls, clientUrls, learner: false, identity };
}
