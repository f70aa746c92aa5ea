/** Fetches the member list from a running member, for a server that is about to join. */
import { toArray } from "../../../base/bytes.ts";
import { Malformed } from "../../../base/codec.ts";
import { fail } from "../../../base/errors.ts";
import type { ClusterMember } from "../../../contract/cluster.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import type { StreamHandler } from "../../../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import {
  handshakeReplyCodec,
  HANDSHAKE_BYTES_MAX,
  openingCodec,
  PEER_MAGIC,
  type HandshakeReply,
  type PeerOpening,
} from "./peer-handshake.ts";
import type { DialPeer } from "./peer-dial.ts";

const TIMEOUT_MS = 2_000;

/** A cluster's id and members, as one member reports them. */
export interface DiscoveredCluster {
  /** The cluster id, in decimal. */
  readonly cluster: string;
  readonly members: readonly ClusterMember[];
}

/** Fetches the member list from `url`. Rejects with UNAVAILABLE if there is no valid reply. */
export function discoverCluster(
  url: string,
  dial: DialPeer,
  clock: Clock,
): Promise<DiscoveredCluster> {
  return new Promise((resolve, reject) => {
    const over = new AbortController();
    const refuse = (cause: unknown): void => {
      cancelTimeout();
      over.abort();
      reject(discoveryError(url, cause));
    };
    const cancelTimeout = clock.after(TIMEOUT_MS, () => refuse(new Error("timed out")));
    const reader = new FrameReader<HandshakeReply>(handshakeReplyCodec, HANDSHAKE_BYTES_MAX);
    const handler: StreamHandler = {
      received: (bytes) => {
        try {
          reader.push(bytes);
          reader.take((reply) => {
            if (reply.kind !== "told") throw new Malformed("an unexpected reply");
            cancelTimeout();
            resolve({ cluster: reply.cluster, members: reply.members });
            over.abort();
            return false;
          });
        } catch (error) {
          refuse(error);
        }
      },
      drained: () => {},
      closed: (reason) => refuse(reason ?? new Error("the connection was closed")),
    };
    const writer = new FrameWriter<PeerOpening>(openingCodec, HANDSHAKE_BYTES_MAX);
    writer.add({ kind: "ask" });
    dial(url, () => handler, over.signal).then((stream) => {
      over.signal.addEventListener("abort", () => stream.destroy());
      stream.write(toArray(PEER_MAGIC));
      stream.write(writer.take());
    }, refuse);
  });
}

function discoveryError(url: string, cause: unknown): Error {
  return fail(
    "UNAVAILABLE",
    {
      object: `member at ${url}`,
      what: `did not return the member list: ${cause instanceof Error ? cause.message : String(cause)}`,
      remedy: "Check that a member of the cluster listens there.",
      outcome: "definite",
    },
    cause,
  );
}
