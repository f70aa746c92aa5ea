/**
 * Puts faults around a real transport, for tests with real processes. The faults affect only what
 * this member sends, so a cut is one-way. Cut at both members for a partition.
 */
import type { Cancel, Clock } from "../base/ports/clock.ts";
import type { ByteStream, StreamHandler } from "../base/ports/network.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { hostTransport } from "../host/mesh-transport.ts";
import { claimedAddress } from "../mesh/net/channel.ts";
import {
  parseHostPort,
  type MeshEndpoint,
  type MeshReceiver,
  type MeshTransport,
} from "../mesh/transport.ts";
import { simulatedBy } from "../sdk/environment.ts";
import { invalid, requireNumber } from "../structures/arguments.ts";
import { RETRANSMIT_MS } from "./mesh-network.ts";

const OBJECT = "faultyTransport";
/** A stream applies backpressure once this many writes are waiting. */
const HELD_WRITES_MAX = 64;
const ROUND_TRIP_MS = 2;
const RETRANSMIT_MS_MAX = 6_400;
/** How long the end of a stream waits for the writes before it. */
const END_MS = 1_000;

type Attach = (stream: ByteStream) => StreamHandler;

interface Faults {
  readonly clock: Clock;
  readonly cuts: ReadonlySet<string | undefined>;
  /** For each stream with writes that wait, the function that sends them. */
  readonly waiting: Set<() => void>;
  isLost(): boolean;
}

interface Held {
  readonly bytes: Uint8Array;
  /** Set while the write is lost. */
  stopRetrying: Cancel | undefined;
}

/** Pass it as the `transport` of one member, and change its faults at any time. */
export interface FaultyTransport extends MeshTransport {
  /**
   * Loses this share of the packets and of the writes to connections, from 0 to 1. A lost write is
   * sent again after 200 ms, and after twice as long each further time. Later writes wait for it.
   * If a later write is not lost, the lost write is resent within 2 ms, like TCP's fast retransmit.
   */
  setLoss(share: number): void;
  /**
   * Blocks all that this member sends to the members with these addresses. Packets are lost. Writes
   * to a connection, including replies, wait until `heal`.
   */
  cut(...addresses: readonly string[]): void;
  /** Ends all cuts. */
  heal(): void;
}

export function faultyTransport(inner: "udp" | "tcp" | MeshTransport = "udp"): FaultyTransport {
  const transport = typeof inner === "string" ? hostTransport(inner) : inner;
  const cuts = new Set<string | undefined>();
  const waiting = new Set<() => void>();
  let loss = 0;

  const listen = async (
    address: string | undefined,
    receiver: MeshReceiver,
  ): Promise<MeshEndpoint> => {
    const { clock, random } = simulatedBy(transport) ?? { clock: hostClock, random: hostEntropy };
    const faults = { clock, cuts, waiting, isLost: () => random.u32() < loss * 2 ** 32 };
    const endpoint = await transport.listen(address, {
      packet: (bytes) => receiver.packet(bytes),
      accept: (stream) => withFaults(faults, stream, (own) => receiver.accept(own)),
    });
    const send = (to: string, packet: Uint8Array): void => {
      if (!cuts.has(to) && !faults.isLost()) endpoint.send?.(to, packet);
    };
    return {
      address: endpoint.address,
      send: endpoint.send && send,
      dial: (to, attach, signal) =>
        endpoint.dial(to, (stream) => withFaults(faults, stream, attach, to), signal),
      resolve: (name) => endpoint.resolve(name),
      close: () => endpoint.close(),
    };
  };

  return {
    // Copy all properties, because a transport of the virtual network stores its clock in one.
    ...transport,
    listen,
    setLoss: (share) => void (loss = requireNumber(OBJECT, "the loss", share, 0, 1)),
    cut: (...addresses) => {
      for (const address of addresses)
        if (parseHostPort(address) === undefined)
          throw invalid(OBJECT, "the address", address, "a member's address, as in m.me.address");
      for (const address of addresses) cuts.add(address);
    },
    heal: () => {
      cuts.clear();
      for (const release of waiting) release();
    },
  };
}

function withFaults(
  faults: Faults,
  stream: ByteStream,
  attach: Attach,
  dialled?: string,
): StreamHandler {
  let peer = dialled;
  const isCut = (): boolean => faults.cuts.has(peer);
  const { own, discard } = delayed(faults, stream, isCut, () => handler.drained());
  const handler = attach(own);
  return {
    received: (bytes) => {
      peer ??= claimedAddress(bytes);
      handler.received(bytes);
    },
    drained: () => handler.drained(),
    closed: (reason) => {
      discard();
      handler.closed(reason);
    },
  };
}

/** Keeps the order of the writes, so all that follow a lost one wait for it. */
function delayed(faults: Faults, stream: ByteStream, isCut: () => boolean, drained: () => void) {
  const { clock, waiting } = faults;
  const held: Held[] = [];
  let stopEnding: Cancel | undefined;
  let stopFast: Cancel | undefined;

  const discard = (): void => {
    waiting.delete(release);
    stopEnding?.();
    stopFast?.();
    stopFast = undefined;
    for (const { stopRetrying } of held.splice(0)) stopRetrying?.();
  };
  const destroy = (): void => {
    discard();
    stream.destroy();
  };
  const release = (): void => {
    if (isCut()) return;
    const lostAt = held.findIndex(({ stopRetrying }) => stopRetrying !== undefined);
    const written = held
      .splice(0, lostAt < 0 ? held.length : lostAt)
      .map(({ bytes }) => stream.write(bytes));
    if (held.length > 0) return;
    discard();
    if (stopEnding !== undefined) stream.end();
    else if (written.at(-1) === true) drained();
  };
  const transmit = (write: Held, afterMs: number): void => {
    const retry = (): void => {
      transmit(write, Math.min(2 * afterMs, RETRANSMIT_MS_MAX));
      release();
    };
    write.stopRetrying = faults.isLost() ? clock.after(afterMs, retry) : undefined;
  };

  /** Resends lost writes early. TCP detects a loss when a later write arrives (RFC 8985). */
  const retransmitFast = (): void => {
    stopFast ??= clock.after(ROUND_TRIP_MS, () => {
      stopFast = undefined;
      for (const write of held.filter(({ stopRetrying }) => stopRetrying !== undefined)) {
        write.stopRetrying?.();
        transmit(write, RETRANSMIT_MS);
      }
      release();
    });
  };

  const own: ByteStream = {
    peer: stream.peer,
    write: (bytes) => {
      const write: Held = { bytes, stopRetrying: undefined };
      transmit(write, RETRANSMIT_MS);
      if (held.length === 0 && !isCut() && write.stopRetrying === undefined)
        return stream.write(bytes);
      waiting.add(release);
      if (write.stopRetrying === undefined && !isCut()) retransmitFast();
      return held.push(write) < HELD_WRITES_MAX;
    },
    pause: () => stream.pause(),
    resume: () => stream.resume(),
    keepAlive: (hold) => stream.keepAlive(hold),
    destroy,
    end: () => {
      if (held.length === 0) stream.end();
      else stopEnding ??= clock.after(END_MS, destroy);
    },
  };
  return { own, discard };
}
