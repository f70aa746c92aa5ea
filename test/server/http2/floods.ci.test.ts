/**
 * Floods a real server over HTTP/2. Its memory must stay bounded, and it must serve other clients.
 * The server runs in this process, so an uncaught error fails the test.
 */
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { Bytes } from "../../../src/base/bytes.ts";
import { type Prng, prng } from "../../../src/base/prng.ts";
import { frame as message } from "../../../src/server/grpc/framing.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { FLAG, FRAME } from "../../../src/server/http/http2-frames.ts";
import { type RunningServer, startServer } from "../../../src/server/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { mutate } from "../../store/fuzz/inputs.ts";
import { seeds } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import { GrpcClient } from "../etcd/grpc-client.ts";
import * as by from "./frames.ts";

const [NO_ERROR, REFUSED, CANCEL, CALM] = [0, 7, 8, 11];
const NO_WINDOW = by.settings([4, 0]);
const ACK = by.frame(FRAME.settings, 1, 0);
const key = "k" as Bytes;
const MEBIBYTE = "v".repeat(1 << 20) as Bytes;
const WATCH = message(METHODS.watch.request, { create: { key } });
const RANGE = message(METHODS.range.request, { key });

setFlagsFromString("--expose-gc");
const gc = runInNewContext("gc") as () => void;

function usedMiB(): number {
  // Buffers are freed one collection later.
  gc();
  gc();
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / 2 ** 20;
}

const open = (id: number, path: string = METHODS.watch.path): Buffer =>
  by.headers(id, by.grpcCall(path));

const range = (id: number): Buffer[] => [
  open(id, METHODS.range.path),
  by.data(id, RANGE, FLAG.endStream),
];

/** Opens a stream whose headers refer to a field of 4 KB. Stream 3 adds it to HPACK's table. */
function bomb(id: number): Buffer {
  const field = id === 3 ? [0x40, 1, 0x78, 0x7f, 0x80, 30, ...Buffer.alloc(3_967, "v")] : [];
  const block = [by.encodeBlock(by.grpcCall("/")), Buffer.from(field), Buffer.alloc(100, 0xbe)];
  return by.frame(FRAME.headers, FLAG.endHeaders, id, Buffer.concat(block));
}

/** Joins the frames of `count` steps. Each step gets a new stream id, from `first` on. */
const repeat = (count: number, each: (id: number) => readonly Buffer[], first = 3): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, at) => each(first + 2 * at)).flat());

class Attacker {
  readonly socket: Socket;
  readonly #parts: Buffer[] = [];

  constructor(server: RunningServer) {
    this.socket = connect(Number(new URL(server.url).port), "127.0.0.1").setNoDelay();
    this.socket.on("error", () => {}).on("data", (part: Buffer) => this.#parts.push(part));
    this.socket.write(Buffer.concat([by.PREFACE, by.settings()]));
  }

  /** Resolves when the server has read the frames or has ended the connection. */
  async send(...frames: readonly Buffer[]): Promise<void> {
    const pings = this.received(FRAME.ping).length;
    for (const each of [...frames, by.ping()]) this.socket.write(each);
    await until(
      () => this.isEnded || this.received(FRAME.ping).length > pings,
      () => "the server does not read",
    );
  }

  get isEnded(): boolean {
    return this.socket.readableEnded || this.socket.destroyed;
  }

  received(type: number): by.Frame[] {
    return by.framesOf(Buffer.concat(this.#parts)).filter((each) => each.type === type);
  }

  resets(code: number): number {
    return this.received(FRAME.rstStream).filter(({ payload }) => payload[3] === code).length;
  }

  /** Waits for the end of the connection, and returns the reason in its GOAWAY. */
  async ended(): Promise<string> {
    await until(
      () => this.isEnded,
      () => "the connection stays open",
    );
    return String(this.received(FRAME.goAway)[0]?.payload.subarray(8));
  }
}

describe("HTTP/2 floods", { timeout: 480_000 }, () => {
  let server: RunningServer;
  let other: GrpcClient;
  let attacker: Attacker;
  let beforeMiB: number;

  const watchers = (count: number): Promise<unknown> =>
    until(
      () => server.driver.status().watchers === count,
      () => `${server.driver.status().watchers} watchers, not ${count}`,
    );
  const assertHolds = async (maxMiB: number): Promise<void> => {
    assert.deepEqual(await other.call(HEALTH.check, {}), { status: 1 });
    const grown = usedMiB() - beforeMiB;
    assert.ok(grown < maxMiB, `${grown} MiB are held`);
  };

  beforeEach(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    other = new GrpcClient(new URL(server.url).host);
    attacker = new Attacker(server);
    beforeMiB ??= usedMiB();
  });
  afterEach(async () => {
    attacker.socket.destroy();
    other.close();
    await server.close();
  });

  const NOOPS = "too many no-op frames";
  /** The frames of one step of each flood, and the reason unless Node may end the flood first. */
  const FLOODS: Record<string, readonly [(id: number) => Buffer[], reason?: string]> = {
    "rapid resets": [(id) => [open(id), by.rstStream(id, CANCEL)]],
    "resets provoked by an empty window update": [(id) => [open(id), by.windowUpdate(id, 0)]],
    "resets provoked by a window overflow": [(id) => [open(id), by.windowUpdate(id, 2 ** 31 - 1)]],
    "malformed requests": [(id) => [by.headers(id, [[":method", "POST"]])]],
    CONTINUATION: [(id) => [by.frame(id === 3 ? FRAME.headers : FRAME.continuation, 0, 3)]],
    PING: [() => [by.ping()], "too_many_pings"],
    SETTINGS: [() => [by.settings()], NOOPS],
    PRIORITY: [() => [by.frame(FRAME.priority, 0, 99, [0, 0, 0, 0, 1])], NOOPS],
    "empty DATA": [() => [by.data(1, [])]],
    "padded empty DATA": [() => [by.data(1, [4, 0, 0, 0, 0], FLAG.padded)], NOOPS],
    "unknown frames": [() => [by.frame(0xee, 0, 0)], NOOPS],
  };
  for (const [name, [each, reason]] of Object.entries(FLOODS))
    test(`[H2-7] a flood of ${name} ends its connection`, async () => {
      attacker.socket.write(open(1));
      for (let at = 0; at < 100 && !attacker.isEnded; at++) {
        attacker.socket.write(repeat(1_000, each, 3 + 2_000 * at));
        await other.call(HEALTH.check, {});
      }
      const given = await attacker.ended();
      if (reason !== undefined) assert.equal(given, reason);
      await assertHolds(50);
    });

  test("[H2-7] a flood of WINDOW_UPDATE holds no memory", async () => {
    await attacker.send(Buffer.alloc(13 * 200_000, by.windowUpdate(0, 1)));
    await assertHolds(20);
  });

  for (const [when, frames] of Object.entries({ before: [], after: [ACK] }))
    test(`[H2-2] an HPACK bomb resets its stream ${when} the settings are acknowledged`, async () => {
      await attacker.send(
        ...frames,
        repeat(50, (id) => [bomb(id)]),
      );
      await until(
        () => attacker.resets(CALM) === 50,
        () => `${attacker.resets(CALM)} resets`,
      );
      await assertHolds(20);
    });

  test("[H2-7] [H2-12] a burst of streams is read over many turns, and those beyond 10,000 are refused", async () => {
    let turns = 0;
    const count = (): void => void (turns++, (immediate = setImmediate(count)));
    let immediate = setImmediate(count);
    await attacker.send(repeat(10_005, (id) => [open(id, HEALTH.watch.path)]));
    clearImmediate(immediate);
    await attacker.send();
    assert.ok(turns > 50, `${turns} turns`);
    assert.equal(attacker.resets(REFUSED), 5);
    await assertHolds(100);
    // Each change of the initial window touches every stream.
    await attacker.send(repeat(5_000, (id) => [by.settings([4, id])]));
    assert.equal(await attacker.ended(), NOOPS);
  });

  test("[H2-7] new calls are refused at 64 MiB of unread responses, until a reset frees them", async () => {
    await other.call(METHODS.put, { key, value: MEBIBYTE });
    await attacker.send(NO_WINDOW, repeat(65, range));
    await until(
      () => attacker.received(FRAME.headers).length === 65,
      () => "responses are missing",
    );
    await attacker.send(...range(201));
    await assertHolds(150);
    await attacker.send(repeat(65, (id) => [by.rstStream(id, CANCEL)]));
    await attacker.send(...range(203));
    await assertHolds(20);
    assert.equal(attacker.resets(REFUSED), 1);
  });

  test("[H2-7] cancelled responses count against no limit", async () => {
    await other.call(METHODS.put, { key, value: MEBIBYTE });
    await attacker.send(NO_WINDOW);
    for (let done = 0; done < 600; done += 50) {
      attacker.socket.write(repeat(50, range, 2 * done + 1));
      await until(
        () => attacker.received(FRAME.headers).length === done + 50,
        () => `calls are refused after ${done} MiB`,
      );
      await attacker.send(repeat(50, (id) => [by.rstStream(id, CANCEL)], 2 * done + 1));
    }
  });

  test("[H2-7] the connection ends at 256 MiB of unread responses", async () => {
    await attacker.send(
      NO_WINDOW,
      repeat(300, (id) => [open(id), by.data(id, WATCH)]),
    );
    await watchers(300);
    await other.call(METHODS.put, { key, value: MEBIBYTE }, 60_000);
    assert.equal(await attacker.ended(), "too many unread responses");
    await watchers(0);
    await assertHolds(20);
  });

  test("[H2-5] tiny requests to streams that are not read hold at most 64 MiB", async () => {
    await attacker.send(
      ACK,
      NO_WINDOW,
      repeat(10, (id) => [open(id), by.data(id, WATCH)]),
    );
    await watchers(10);
    await other.call(METHODS.put, { key, value: MEBIBYTE });
    const round = repeat(10, (id) => [by.data(id, [0])]);
    await attacker.send(Buffer.alloc(round.length * 28_000, round));
    assert.equal(server.driver.status().watchers, 9);
    await assertHolds(110);
  });

  for (const code of [NO_ERROR, CANCEL, CALM])
    test(`[H2-6] a reset with code ${code} ends a call whose response is blocked`, async () => {
      await attacker.send(
        NO_WINDOW,
        repeat(20, (id) => [open(id), by.data(id, WATCH, id % 4 === 1 ? FLAG.endStream : 0)]),
      );
      await watchers(20);
      await attacker.send(repeat(20, (id) => [by.rstStream(id, code)]));
      await watchers(0);
      assert.equal(attacker.isEnded, false);
    });

  test("[H2-6] a HEAD request that the client leaves open is closed after its response", async () => {
    const fields = {
      ":method": "HEAD",
      ":scheme": "http",
      ":path": "/livez",
      ":authority": "localhost",
    };
    await attacker.send(by.headers(1, Object.entries(fields)));
    await until(
      () => attacker.received(FRAME.rstStream).length > 0,
      () => "the stream is open",
    );
  });

  test("[H2-6] at shutdown, a client gets GOAWAY without an error", async () => {
    await attacker.send();
    await server.close();
    await attacker.ended();
    assert.equal(attacker.received(FRAME.goAway)[0]?.payload.readUInt32BE(4), NO_ERROR);
  });

  for (const [what, last] of Object.entries({
    "GOAWAY with an error": by.frame(FRAME.goAway, 0, 0, [0, 0, 0, 0, 0, 0, 0, 1]),
    "a protocol error": by.windowUpdate(0, 0),
  }))
    test(`[H2-9] requests that follow ${what} end only their connection`, async () => {
      await attacker.send(Buffer.concat([...range(1), last, repeat(5, range)]));
      await attacker.ended();
      await assertHolds(20);
    });

  test("[H2-9] random and corrupt frames cause no exception, and leave no call behind", async () => {
    for (const seed of seeds({ count: 1_000, ms: 2_000 })) {
      const random = prng(seed);
      const { socket } = new Attacker(server);
      for (let id = 1; id < 30 && socket.writable; id += 2) {
        const frames = randomFrames(random, id);
        if (random.chance(1, 20)) mutate(random, frames);
        socket.write(frames);
        while (random.chance(1, 2)) await new Promise(setImmediate);
      }
      socket.destroy();
    }
    await watchers(0);
    await assertHolds(50);
  });
});

/** Returns a request on the stream `id`, and a frame that may disturb it or an earlier one. */
function randomFrames(random: Prng, id: number): Buffer {
  const plain = (method: string, path: string): Buffer =>
    by.headers(id, [[":method", method], ...by.grpcCall(path).slice(1, -1)]);
  const [head, body] = random.pick<readonly [Buffer, Uint8Array]>([
    [open(id), WATCH],
    [open(id, METHODS.range.path), RANGE],
    [open(id, "/no.Such/Method"), RANGE],
    [plain("POST", "/v3/watch"), Buffer.from('{"create_request":{"key":"aw=="}}')],
    [
      plain(random.pick(["GET", "HEAD", "OPTIONS"]), random.pick(["/readyz", "/v1", "/v3/watch"])),
      RANGE,
    ],
  ]);
  const target = Math.max(1, id - 2 * random.below(3));
  const usual = [
    by.rstStream(target, random.pick([NO_ERROR, REFUSED, CANCEL, CALM])),
    by.settings([4, random.pick([0, 1, 1 << 16])]),
    by.windowUpdate(target, 1 + random.below(100)),
  ];
  const rare = [
    by.headers(target, [["a", "b"]], FLAG.endHeaders | FLAG.endStream),
    by.frame(FRAME.goAway, 0, 0, [0, 0, 0, 0, 0, 0, 0, random.below(2)]),
    by.frame(random.below(12), random.below(256), target, Buffer.alloc(random.below(10))),
  ];
  const last = random.pick(random.chance(1, 8) ? rare : usual);
  return Buffer.concat([head, by.data(id, body, random.below(2)), last]);
}
