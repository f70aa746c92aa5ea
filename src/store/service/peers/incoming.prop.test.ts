/** Tests incoming peer connections with fragmented and corrupt handshakes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import { toArray } from "../../../base/bytes.ts";
import type { Cancel, Clock } from "../../../base/ports/clock.ts";
import { silentMeter } from "../../../base/ports/meter.ts";
import type { ByteStream } from "../../../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import {
  handshakeReplyCodec,
  HANDSHAKE_BYTES_MAX,
  openingCodec,
  PEER_MAGIC,
  PEER_VERSION,
  type HandshakeReply,
  type PeerOpening,
} from "./peer-handshake.ts";
import { helloOf } from "./handshake.ts";
import { PeerLinks } from "./peer-links.ts";

const IDLE: Cancel = () => {};
/** A frozen clock that runs `soon` callbacks immediately. */
const frozenClock: Clock = {
  monotonicMs: () => 0,
  wallMs: () => 0,
  after: () => IDLE,
  soon: (fire) => fire(),
};
const VERSION = PEER_VERSION;
const COMMON = {
  name: "m",
  cluster: "7",
  peerUrls: ["http://a:1"],
  clientUrls: [],
};

/** The member's reaction to the input. */
interface Outcome {
  readonly answers: readonly HandshakeReply[];
  readonly isEnded: boolean;
  readonly identified: readonly number[];
}

function feed(pieces: readonly Uint8Array[]): Outcome {
  const answers: HandshakeReply[] = [];
  const identified: number[] = [];
  let isEnded = false;
  const reader = new FrameReader<HandshakeReply>(handshakeReplyCodec, HANDSHAKE_BYTES_MAX);
  const stream: ByteStream = {
    peer: "test",
    write: (bytes) => {
      reader.push(bytes);
      reader.take((answer) => answers.push(answer) > 0);
      return true;
    },
    pause: () => {},
    resume: () => {},
    keepAlive: () => {},
    destroy: () => (isEnded = true),
    end: () => (isEnded = true),
  };
  const links = new PeerLinks({
    self: { ...COMMON, id: 2 },
    dial: () => new Promise(() => {}),
    clock: frozenClock,
    entropy: { u32: () => 0 },
    meter: silentMeter,
  });
  links.attach({
    received: () => {},
    lost: () => {},
    identified: (member) => void identified.push(member),
  });
  links.begin("22");
  const handler = links.accept(stream);
  for (const piece of pieces) handler.received(piece);
  return { answers, isEnded, identified };
}

function opening(message: PeerOpening): Uint8Array {
  const writer = new FrameWriter<PeerOpening>(openingCodec, HANDSHAKE_BYTES_MAX);
  writer.add(message);
  const magic = toArray(PEER_MAGIC);
  const frame = writer.take();
  const all = new Uint8Array(magic.length + frame.length);
  all.set(magic);
  all.set(frame, magic.length);
  return all;
}

const hello = helloOf({ ...COMMON, id: 1, identity: "11" }, { id: 2, identity: "" }, "bulk");

function pieces(bytes: Uint8Array, cuts: readonly number[]): readonly Uint8Array[] {
  const at = [...new Set(cuts.map((cut) => cut % bytes.length))].toSorted((a, b) => a - b);
  return [...at, bytes.length].map((end, index) => bytes.slice(at[index - 1] ?? 0, end));
}

test("[PEER-2] a handshake frame gets exactly one reply, however it is split into chunks", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(200), { maxLength: 8 }), (cuts) => {
      const welcome = feed(pieces(opening(hello), cuts));
      assert.deepEqual(welcome.answers, [{ kind: "welcome", version: VERSION, identity: "22" }]);
      assert.deepEqual([welcome.isEnded, welcome.identified], [false, [1]]);
      const discovery = feed(pieces(opening({ kind: "ask" }), cuts));
      assert.deepEqual(discovery.answers, [{ kind: "told", cluster: "7", members: [] }]);
      assert.deepEqual([discovery.isEnded, discovery.identified], [true, []]);
    }),
  );
});

test("[PEER-2] a corrupt handshake frame gets at most one reply, and the driver learns only of accepted peers", async () => {
  const damage = fc.array(fc.tuple(fc.nat(200), fc.nat(255)), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(damage, fc.nat(200), fc.uint8Array({ maxLength: 40 }), (changes, cut, more) => {
      const bytes = opening(hello);
      for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
      const rest = cut % 3 === 0 ? bytes.subarray(0, cut % bytes.length) : bytes;
      const { answers, isEnded, identified } = feed([rest, more]);
      assert.ok(answers.length <= 1);
      const [answer] = answers;
      if (answer?.kind === "refused" || answer?.kind === "told") assert.ok(isEnded);
      if (answer?.kind !== "welcome") assert.deepEqual(identified, []);
      else assert.equal(identified.length, 1);
    }),
    { numRuns: 5_000 },
  );
});
