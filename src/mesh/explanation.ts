/** What a member says about itself, to its own program and to a process that asks it. */
import { listOf, oneOf, struct, textCodec, uintCodec, type Codec } from "../base/codec.ts";
import type { MeshMember, MeshView } from "./member.ts";
import type { MeshDropped } from "./net/wire.ts";

/** The service that answers with the explanation. */
export const EXPLAIN = "explain";

export interface MeshExplanation {
  readonly kind: "mesh";
  readonly name: string;
  readonly layer: "intent";
  /** One line for a person. */
  readonly summary: string;
  readonly me: MeshMember;
  readonly view: MeshView;
  readonly transport: "udp" | "tcp";
  /** The ids of the keys, the current one first. An id does not reveal its key. */
  readonly keyIds: readonly string[];
  /** How many times slower than usual this member probes, because it misses replies. From 1 to 8. */
  readonly slowdown: number;
  /** The number of open TCP connections. */
  readonly connections: number;
  /** Since the start, without the headers of UDP, TCP and IP. */
  readonly sentBytes: number;
  readonly receivedBytes: number;
  readonly dropped: MeshDropped;
  /** Messages that a full queue or a slow reader has lost, and broadcasts that a schema has refused. */
  readonly lostMessages: number;
}

const pairs = listOf(
  struct<{ name: string; value: string }>({ name: textCodec, value: textCodec }),
);

const memberCodec = struct<MeshMember>({
  name: textCodec,
  startId: textCodec,
  address: textCodec,
  state: oneOf(["alive", "suspect"]),
  tags: {
    encode: (writer, tags) =>
      pairs.encode(
        writer,
        Object.entries(tags).map(([name, value]) => ({ name, value })),
      ),
    decode: (reader) =>
      Object.fromEntries(pairs.decode(reader).map((tag) => [tag.name, tag.value])),
  },
});

export const explanationCodec: Codec<MeshExplanation> = struct<MeshExplanation>({
  kind: oneOf(["mesh"]),
  name: textCodec,
  layer: oneOf(["intent"]),
  summary: textCodec,
  me: memberCodec,
  view: struct<MeshView>({ version: uintCodec, members: listOf(memberCodec) }),
  transport: oneOf(["udp", "tcp"]),
  keyIds: listOf(textCodec),
  slowdown: uintCodec,
  connections: uintCodec,
  sentBytes: uintCodec,
  receivedBytes: uintCodec,
  dropped: struct<MeshDropped>({
    malformed: uintCodec,
    otherMesh: uintCodec,
    otherKey: uintCodec,
    otherMember: uintCodec,
    forged: uintCodec,
    replayed: uintCodec,
  }),
  lostMessages: uintCodec,
});
