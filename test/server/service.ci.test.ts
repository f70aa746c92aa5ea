/** Tests the backpressure, fairness and limits of one service connection. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { toArray, utf8, type Bytes } from "../../src/base/bytes.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import { addFrames } from "../../src/store/driver/snapshot-files.ts";
import { wrapDriver } from "../../src/store/driver/wrap.ts";
import { hostClock } from "../../src/host/clock.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import { registry } from "../../src/host/meter.ts";
import { Importer } from "../../src/store/keyspace/snapshot/import.ts";
import type { ByteStream } from "../../src/base/ports/network.ts";
import { ServiceConnection } from "../../src/store/service/connection.ts";
import { FairScheduler } from "../../src/store/service/fair-scheduler.ts";
import { FrameReader, FrameWriter } from "../../src/wire/native/framing.ts";
import {
  clientCodec,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  serverCodec,
  type ClientMessage,
  type ServerMessage,
} from "../../src/wire/native/messages.ts";
import { flushNetwork, memoryDriver } from "./cut-network.ts";

/**
 * A fake client that records the server's messages. It signals backpressure while `reads` is false.
 */
class Peer implements ByteStream {
  readonly peer = "test";
  readonly messages: ServerMessage[] = [];
  reads = true;
  bytes = 0;
  paused = false;
  ended = false;
  #reader = new FrameReader<ServerMessage>(serverCodec, 1 << 30);

  write(bytes: Uint8Array): boolean {
    this.bytes += bytes.length;
    this.#reader.push(bytes.slice());
    this.#reader.take((message) => this.messages.push(message) > 0);
    return this.reads;
  }
  pause(): void {
    this.paused = true;
  }
  resume(): void {
    this.paused = false;
  }
  keepAlive(): void {}
  of<K extends ServerMessage["kind"]>(kind: K): Extract<ServerMessage, { readonly kind: K }>[] {
    return this.messages.filter(
      (each): each is Extract<ServerMessage, { readonly kind: K }> => each.kind === kind,
    );
  }
  end(): void {
    this.ended = true;
  }
  destroy(): void {
    this.ended = true;
  }
}

function openConnection(
  driver: Driver,
  clock: Clock = hostClock,
  scheduler?: FairScheduler,
): { readonly peer: Peer; readonly service: ServiceConnection } {
  const peer = new Peer();
  const context = { driver, clock, meter: registry(), ...(scheduler && { scheduler }) };
  const service = new ServiceConnection(context, peer);
  service.received(toArray(MAGIC));
  return { peer, service };
}

function frames(messages: readonly ClientMessage[]): Uint8Array {
  const writer = new FrameWriter<ClientMessage>(clientCodec, 4 << 20);
  for (const message of messages) writer.add(message);
  return writer.take();
}

/** Returns requests for `count` watches on different keys, with ids from `first`. */
function watchOpens(count: number, first = 0): readonly ClientMessage[] {
  return Array.from({ length: count }, (_, at) => {
    const id = first + at;
    return { kind: "watchOpen", id, request: { key: utf8(`k${id}`) } };
  });
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/**
 * Returns a clock that advances by `stepMs` on every read. Its timers fire without waiting. The
 * callback `rests` receives each timer's requested delay.
 */
function fastClock(stepMs: number, rests: (ms: number) => void = () => {}): Clock {
  let nowMs = 0;
  return {
    ...hostClock,
    monotonicMs: () => (nowMs += stepMs),
    after: (ms, fire, options) => {
      nowMs += ms;
      rests(ms);
      return hostClock.after(0, fire, options);
    },
  };
}

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await turn();
}

const KEY = utf8("k");
const PUT = { kind: "put", key: KEY, value: KEY } as const;

test("[NAT-2] each request gets one reply with the client's id, and each watch ends once", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  service.received(
    frames([
      { kind: "request", id: 900, request: PUT },
      { kind: "request", id: 7, request: { ...PUT, lease: 404n } },
      { kind: "request", id: 31, request: PUT },
      { kind: "request", id: 8, request: { kind: "compact", revision: 3, physical: true } },
    ]),
  );
  await until(() => peer.of("reply").length >= 4);
  service.received(
    frames([
      { kind: "watchOpen", id: 55, request: { key: KEY, startRevision: 1 } },
      { kind: "watchOpen", id: 12, request: { key: KEY } },
    ]),
  );
  await until(
    () => peer.of("watchEnded").length > 0 && peer.of("watchStarted").some(({ id }) => id === 12),
  );
  service.received(frames([{ kind: "watchCancel", id: 55 }]));
  await driver.close();
  await flushNetwork();
  const replies = peer.of("reply").map(({ id, reply }) => `${id} ${reply.ok}`);
  assert.deepEqual(replies.sort(), ["31 true", "7 false", "8 true", "900 true"]);
  const ends = peer.of("watchEnded").map(({ id, failure }) => `${id} ${failure.code}`);
  assert.deepEqual(ends, ["55 COMPACTED", "12 SHUTDOWN"]);
  service.closed();
});

test("[NAT-3] a watch gets 64 batches, and then only as many as the client acknowledges", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  let id = 0;
  const batchesAfter = async (puts: number): Promise<number> => {
    for (let at = 0; at < puts; at++) {
      service.received(frames([{ kind: "request", id: ++id, request: PUT }]));
      await until(() => peer.of("reply").length === id);
      await flushNetwork();
    }
    return peer.of("watchBatch").length;
  };
  service.received(frames([{ kind: "watchOpen", id: 1, request: { key: KEY } }]));
  assert.equal(await batchesAfter(70), 64);
  service.received(frames([{ kind: "watchTaken", id: 1, batches: 3 }]));
  assert.equal(await batchesAfter(10), 67);
  service.closed();
  await driver.close();
});

test("[NAT-4] an oversized reply becomes TOO_LARGE, and an oversized batch ends its watch", async () => {
  const driver = await memoryDriver();
  const value = "v".repeat(1 << 20) as Bytes;
  const inflate = <T>(items: readonly T[]): T[] =>
    Array.from({ length: REPLY_FRAME_BYTES_MAX / value.length }, () => items).flat();
  const inflating = wrapDriver(driver, {
    submit: (request, caller, done) =>
      driver.submit(request, caller, (reply) => {
        if (!reply.ok) return done(reply);
        const { response } = reply;
        if ("kvs" in response)
          return done({ ...reply, response: { ...response, kvs: inflate(response.kvs) } });
        if (!("prevKvs" in response)) return done(reply);
        done({ ...reply, response: { ...response, prevKvs: inflate(response.prevKvs) } });
      }),
    watch: (request, sink) =>
      driver.watch(request, {
        started: (revision) => sink.started(revision),
        batch: (batch) => sink.batch({ ...batch, events: inflate(batch.events) }),
        ended: (reason) => sink.ended(reason),
      }),
  });
  const { peer, service } = openConnection(inflating);
  service.received(frames([{ kind: "watchOpen", id: 1, request: { key: KEY } }]));
  for (const [id, request] of [
    { ...PUT, value },
    { kind: "range", key: KEY } as const,
    { kind: "deleteRange", key: KEY, prevKv: true } as const,
    PUT,
  ].entries()) {
    service.received(frames([{ kind: "request", id, request }]));
    await until(() => peer.of("reply").length > id);
    await flushNetwork();
  }
  const replies = peer
    .of("reply")
    .map(({ reply }) => reply.ok || `${reply.failure.code} ${reply.failure.outcome}`);
  assert.deepEqual(replies, [true, "TOO_LARGE definite", "TOO_LARGE indefinite", true]);
  const ends = peer.of("watchEnded").map(({ failure }) => failure.code);
  assert.deepEqual([ends, peer.of("watchBatch"), driver.status().watchers], [["TOO_LARGE"], [], 0]);
  service.closed();
  await driver.close();
});

test("[NAT-10] a client of version 2 is told the members and the leader at once, and after each change", async () => {
  const driver = await memoryDriver();
  const views = [
    { urls: ["a", "b"], leaderUrls: ["a"] },
    { urls: ["a", "b"], leaderUrls: ["b"] },
    { urls: ["a", "b", "c"], leaderUrls: ["b"] },
  ] as const;
  for (const version of ["1", "2"]) {
    let view: (typeof views)[number] = views[0];
    let changed = (): void => {};
    const cluster = {
      urls: () => view.urls,
      leaderUrls: () => view.leaderUrls,
      isLeader: true,
      submitCommand: () => assert.fail("unexpected member command"),
      observe: (listener: () => void) => {
        changed = listener;
        return () => {};
      },
    };
    const peer = new Peer();
    const service = new ServiceConnection(
      { driver, clock: fastClock(0), meter: registry(), cluster },
      peer,
    );
    service.received(toArray(MAGIC));
    service.received(frames([{ kind: "hello", program: "test", version }]));
    for (view of views.slice(1)) changed();
    await flushNetwork();
    const told = peer.of("members").map(({ urls, leaderUrls }) => ({ urls, leaderUrls }));
    assert.deepEqual(told, version === "2" ? views : []);
    service.closed();
  }
  await driver.close();
});

test("[NAT-5] the server stops processing requests from a client that does not read its replies", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  const value = "v".repeat(100_000) as Bytes;
  const key = utf8("large");
  service.received(frames([{ kind: "request", id: 1, request: { kind: "put", key, value } }]));
  await until(() => peer.messages.some((message) => message.kind === "reply"));
  peer.reads = false;
  const before = peer.bytes;
  const total = 2_000;
  const request = { kind: "range", key } as const;
  service.received(
    frames(Array.from({ length: total }, (_, id) => ({ kind: "request", id: id + 2, request }))),
  );
  for (let turns = 0; turns < 20; turns++) await turn();
  const answered = peer.bytes - before;
  assert.ok(answered < 1 << 20, `${answered} bytes were sent to a client that does not read`);
  assert.equal(peer.paused, true);
  peer.reads = true;
  const replies = (): number => peer.messages.filter((message) => message.kind === "reply").length;
  service.drained();
  await until(() => replies() === total + 1);
  // If the last reply has used up the connection's time slice, it resumes in its next one.
  await until(() => !peer.paused);
  service.closed();
  await driver.close();
});

test("[NAT-9] a burst of 1,000 watch requests does not block another connection", async () => {
  const driver = await memoryDriver();
  // This clock advances by 3 ms on every read.
  let nowMs = 0;
  const clock = { ...hostClock, monotonicMs: () => (nowMs += 3) };
  const { peer, service } = openConnection(driver, clock);
  const other = openConnection(driver);
  await turn();
  const total = 1_000;
  service.received(frames(watchOpens(total)));
  const taken = driver.status().watchers;
  assert.ok(taken > 0 && taken < total / 5, `${taken} in the first turn`);
  assert.equal(peer.paused, true, "the server must stop reading during the burst");
  other.service.received(frames([{ kind: "ping" }]));
  await until(() => other.peer.messages.some(({ kind }) => kind === "pong"));
  assert.ok(driver.status().watchers < total, "the other connection waited for the whole burst");
  const started = (): number => peer.messages.filter(({ kind }) => kind === "watchStarted").length;
  await until(() => started() === total);
  assert.equal(peer.paused, false);
  const order = peer.messages.flatMap((each) => (each.kind === "watchStarted" ? [each.id] : []));
  assert.deepEqual(
    order,
    [...order].sort((a, b) => a - b),
    "watches must start in request order",
  );
  service.closed();
  other.service.closed();
  await driver.close();
});

test("[NAT-11] a ping gets its reply within four event-loop turns while 20 connections flood the server", async () => {
  const driver = await memoryDriver();
  const clock = fastClock(0.2);
  const scheduler = new FairScheduler(clock);
  const open = (): ReturnType<typeof openConnection> => openConnection(driver, clock, scheduler);
  const honest = open();
  const floods = Array.from({ length: 20 }, open);
  const each = 1_000;
  for (let turns = 0; turns < 100; turns++) await turn();
  const chunk = frames(watchOpens(each));
  for (const { service } of floods) service.received(chunk.slice());
  // Give the scheduler time to identify the flooding connections.
  for (let turns = 0; turns < 40; turns++) await turn();
  const opened = driver.status().watchers;
  assert.ok(opened < (20 * each) / 2, `${opened} watches are already open`);
  assert.ok(floods.every(({ peer }) => peer.paused));
  honest.service.received(frames([{ kind: "ping" }]));
  let turns = 0;
  for (; !honest.peer.messages.some(({ kind }) => kind === "pong"); turns++) await turn();
  assert.ok(turns <= 4, `${turns} turns`);
  await until(() => driver.status().watchers === 20 * each);
  await until(() => floods.every(({ peer }) => !peer.paused));
  for (const { service } of [honest, ...floods]) service.closed();
  assert.equal(driver.status().watchers, 0);
  await driver.close();
});

test("[TRN-5] the server opens watches more slowly once a connection has over 10,000 of them", async () => {
  const driver = await memoryDriver();
  let restedMs = 0;
  const clock = fastClock(0.05, (ms) => (restedMs += ms));
  const { service } = openConnection(driver, clock);
  await turn();
  let id = 0;
  const restOf = async (count: number): Promise<number> => {
    const from = restedMs;
    service.received(frames(watchOpens(count, id)));
    id += count;
    await until(() => driver.status().watchers === id);
    return restedMs - from;
  };
  const first = await restOf(10_000);
  const further = await restOf(5_000);
  assert.ok(further > 1.5 * first, `${first} ms for 10,000, ${further} ms for 5,000 more`);
  service.closed();
  await driver.close();
});

test("[NAT-6] a watch over the limit of 65,536 per connection is rejected, and the others stay open", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver, fastClock(0.05));
  const most = 65_536;
  service.received(frames(watchOpens(most + 1)));
  const refused = (): ServerMessage | undefined =>
    peer.messages.find((message) => message.kind === "watchEnded");
  await until(() => refused() !== undefined);
  const ended = refused() as ServerMessage & { readonly kind: "watchEnded" };
  assert.deepEqual([ended.id, ended.failure.code], [most, "OVERLOADED"]);
  assert.equal(driver.status().watchers, most);
  service.closed();
  assert.equal(driver.status().watchers, 0);
  await driver.close();
});

test("[NAT-1] the server ignores all input after a malformed message", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  service.received(new Uint8Array([0, 0, 0, 2, 250, 1]));
  const put = { kind: "put", key: utf8("late"), value: utf8("v") } as const;
  service.received(frames([{ kind: "request", id: 1, request: put }]));
  await turn();
  assert.equal(peer.ended, true);
  assert.equal(peer.messages.at(-1)?.kind, "goAway");
  assert.equal(driver.status().keys, 0);
  await driver.close();
});

test("[NAT-1] messages that arrive one byte at a time are decoded correctly", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  const put = (at: number): ClientMessage => ({
    kind: "request",
    id: at,
    request: { kind: "put", key: utf8(`k${at}`), value: utf8("v") },
  });
  for (const byte of frames([put(1), { kind: "ping" }, put(2)]))
    service.received(new Uint8Array([byte]));
  await until(() => peer.messages.filter((message) => message.kind === "reply").length === 2);
  assert.equal(driver.status().keys, 2);
  assert.ok(peer.messages.some((message) => message.kind === "pong"));
  service.closed();
  await driver.close();
});

test("[NAT-8] a connection streams one snapshot at a time, with backpressure and without blocking replies", async () => {
  const driver = await memoryDriver();
  const { peer, service } = openConnection(driver);
  const value = "v".repeat(1_000) as Bytes;
  const keys = 4_000;
  const put = (id: number, key: string): ClientMessage => {
    return { kind: "request", id, request: { kind: "put", key: utf8(key), value } };
  };
  const of = (kind: ServerMessage["kind"]): number =>
    peer.messages.filter((message) => message.kind === kind).length;
  service.received(frames(Array.from({ length: keys }, (_, at) => put(at, `k${at}`))));
  await until(() => of("reply") === keys);

  peer.reads = false;
  service.received(frames([{ kind: "snapshotOpen", id: 1 }]));
  for (let turns = 0; turns < 50; turns++) await turn();
  const parts = of("snapshotPart");
  assert.ok(parts >= 1 && parts <= 2, `${parts} parts were sent to a client that does not read`);
  peer.reads = true;
  service.drained();
  service.received(frames([{ kind: "snapshotOpen", id: 2 }, put(keys, "later")]));
  await until(() => of("snapshotEnded") === 2);
  const kinds = peer.messages.slice(keys).map((message) => message.kind);
  assert.ok(kinds.indexOf("reply") < kinds.lastIndexOf("snapshotPart"), kinds.join(" "));
  const [refused, ended] = peer.messages.filter((message) => message.kind === "snapshotEnded");
  assert.deepEqual([refused?.id, refused?.failure?.code], [2, "OVERLOADED"]);
  assert.deepEqual([ended?.id, ended?.failure], [1, undefined]);
  const importer = new Importer();
  for (const message of peer.messages) {
    if (message.kind !== "snapshotPart") continue;
    const bytes = toArray(message.bytes);
    assert.equal(addFrames(importer, bytes), bytes.length);
  }
  // The snapshot has the state at the time of the request, so it excludes the later put.
  assert.equal(importer.take().revision, keys + 1);

  // A disconnect in the middle of a snapshot must not leak resources.
  peer.reads = false;
  service.received(frames([{ kind: "snapshotOpen", id: 3 }]));
  await turn();
  service.closed();
  await driver.close();
});
