/** Compares `etcdserverpb.Watch` with a real etcd, and tests Quorate's watches under load. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import {
  METHODS,
  type WatchCreateRequest,
  type WatchResponse,
} from "../../../src/wire/etcd/messages.ts";
import type { Init } from "../../../src/wire/protobuf.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import { GrpcClient, RawClient } from "./grpc-client.ts";
import { frame, MessageReader } from "../../../src/server/grpc/framing.ts";
import { TwoServers, type Side } from "./two-servers.ts";
import { open, put, type WatchStream } from "./watching.ts";

const b = (text: string): Bytes => text as Bytes;

/**
 * Returns the next `count` events sorted by watch id. Batching and the order between watches are
 * unspecified.
 */
async function events(stream: WatchStream, count: number): Promise<readonly unknown[]> {
  const seen: { readonly watchId: number }[] = [];
  while (seen.length < count) {
    const message = await stream.next();
    assert.equal(message.canceled, false, message.cancelReason);
    for (const event of message.events) seen.push({ watchId: message.watchId, ...event });
  }
  return seen.toSorted((one, other) => one.watchId - other.watchId);
}

describe("Watch compared with etcd", { timeout: 480_000, skip: etcdMissing }, () => {
  const two = new TwoServers();

  /** Runs `conversation` with a new watch stream on each server, and compares the results. */
  async function compare(
    what: string,
    conversation: (stream: WatchStream, side: Side) => Promise<readonly unknown[]>,
  ): Promise<void> {
    await two.compare(what, async (side) => {
      const stream = open(side.client);
      try {
        return await conversation(stream, side);
      } finally {
        stream.cancel();
      }
    });
  }

  test("[WCH-1] several watches on one stream are created, receive events and are cancelled as in etcd", async () => {
    await compare("life", async (stream, { client }) => {
      const seen: unknown[] = [];
      stream.send({ create: { key: b("w/"), rangeEnd: b("w0"), prevKv: true } });
      seen.push(await stream.next());
      stream.send({ create: { key: b("w/b") } });
      seen.push(await stream.next());
      stream.send({ create: { key: b("w/"), rangeEnd: b("\0"), watchId: 7 } });
      seen.push(await stream.next());
      stream.send({ create: { key: b(""), rangeEnd: b("") } });
      seen.push(await stream.next());
      await put(client, "w/a", "1");
      seen.push(...(await events(stream, 2)));
      await put(client, "w/a", "2");
      seen.push(...(await events(stream, 2)));
      await client.call(METHODS.deleteRange, { key: b("w/a") });
      seen.push(...(await events(stream, 2)));
      await put(client, "w/b", "3");
      seen.push(...(await events(stream, 3)));
      stream.send({ cancel: { watchId: 99 } });
      stream.send({ cancel: { watchId: 7 } });
      seen.push(await stream.next());
      stream.send({});
      stream.send({ create: { key: b("w/c"), watchId: 7 } });
      seen.push(await stream.next());
      return seen;
    });
  });

  test("[WCH-2] an invalid watch is rejected with a reason, and the stream stays open", async () => {
    await compare("refusals", async (stream) => {
      const seen: unknown[] = [];
      const requests: readonly Init<WatchCreateRequest>[] = [
        { key: b("b"), rangeEnd: b("a") },
        { key: b("b"), rangeEnd: b("b") },
        { key: b("b"), watchId: 3 },
        { key: b("b"), watchId: 3 },
        { key: b("c") },
      ];
      for (const create of requests) {
        stream.send({ create });
        seen.push(await stream.next());
      }
      return seen;
    });
  });

  test("[WCH-3] a watch can start at any revision that has not been compacted", async () => {
    await compare("past", async (stream, { client }) => {
      const seen: unknown[] = [];
      const revisions: number[] = [];
      for (const value of ["1", "2", "3", "4"])
        revisions.push((await put(client, "past/a", value)).header?.revision ?? 0);
      const [first = 0, second = 0, third = 0, last = 0] = revisions;
      const create = async (startRevision: number, more: object = {}): Promise<void> => {
        stream.send({ create: { key: b("past/a"), startRevision, ...more } });
        seen.push(await stream.next());
      };
      await create(second, { prevKv: true });
      seen.push(...(await events(stream, 3)));
      await client.call(METHODS.compact, { revision: third });
      await create(third, { prevKv: true });
      seen.push(...(await events(stream, 2)));
      await create(first);
      const cancelled = await stream.next();
      seen.push({ ...cancelled, header: undefined });
      await create(last + 2);
      await put(client, "past/a", "5");
      seen.push(...(await events(stream, 2)));
      await put(client, "past/a", "6");
      seen.push(...(await events(stream, 3)));
      return seen;
    });
  });

  test("[WCH-4] filters omit puts, deletes or both", async () => {
    await compare("filters", async (stream, { client }) => {
      const seen: unknown[] = [];
      for (const filters of [[0], [1], [0, 1], []]) {
        stream.send({ create: { key: b("f"), filters } });
        seen.push(await stream.next());
      }
      await put(client, "f", "1");
      seen.push(...(await events(stream, 2)));
      await client.call(METHODS.deleteRange, { key: b("f") });
      seen.push(...(await events(stream, 2)));
      return seen;
    });
  });

  test("[WCH-5] a progress request gets one reply for the whole stream", async () => {
    await compare("progress", async (stream, { client }) => {
      const seen: unknown[] = [];
      stream.send({ create: { key: b("p") } });
      seen.push(await stream.next());
      await put(client, "elsewhere", "1");
      stream.send({ progress: {} });
      const progress = await stream.next();
      const { kvs: _, ...now } = await client.call(METHODS.range, { key: b("p") });
      seen.push(progress, now);
      return seen;
    });
  });

  test("[WCH-6] a revision over 2 MiB is fragmented only for watches that request fragments", async () => {
    await two.compare("fragments", async ({ client }) => {
      const big = "x".repeat(300_000);
      for (let at = 0; at < 12; at++) await put(client, `big/${at}`, big);
      const range = { key: b("big/"), rangeEnd: b("big0"), prevKv: true };
      const whole = open(client);
      whole.send({ create: range });
      await whole.next();
      const pieces = open(client);
      pieces.send({ create: { ...range, fragment: true } });
      await pieces.next();
      await client.call(METHODS.deleteRange, { key: b("big/"), rangeEnd: b("big0") });
      const { events: all, fragment } = await whole.next();
      let more = true;
      let count = 0;
      let messages = 0;
      for (; more; messages++) {
        const message = await pieces.next();
        count += message.events.length;
        more = message.fragment;
      }
      whole.cancel();
      pieces.cancel();
      return [all.length, fragment, count, messages > 1];
    });
  });

  test("[WCH-6] a fragment has no event that would take it over 1.5 MiB", async () => {
    await two.compare("fragment sizes", async ({ client }) => {
      const range = { key: b("huge/"), rangeEnd: b("huge0") };
      const { header } = await client.call(METHODS.range, range);
      for (let at = 0; at < 3; at++) await put(client, `huge/${at}`, "x".repeat(1 << 20));
      await client.call(METHODS.deleteRange, range);
      const stream = open(client);
      const startRevision = (header?.revision ?? 0) + 1;
      stream.send({ create: { ...range, startRevision, prevKv: true, fragment: true } });
      await stream.next();
      const counts: number[] = [];
      for (let seen = 0; seen < 6; seen += counts.at(-1) ?? 0)
        counts.push((await stream.next()).events.length);
      stream.cancel();
      return counts;
    });
  });
});

describe("Watch", { timeout: 240_000 }, () => {
  let server: RunningServer;
  let client: GrpcClient;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true, watchProgressMs: 40 });
    client = new GrpcClient(server.url.replace("quorate://", ""));
  });
  after(async () => {
    client.close();
    await server.close();
  });

  test("[WCH-7] only a watch with `progressNotify` gets progress notifications while idle", async () => {
    const stream = open(client);
    stream.send({ create: { key: b("idle"), progressNotify: true } });
    stream.send({ create: { key: b("idle") } });
    assert.equal((await stream.next()).watchId, 0);
    assert.equal((await stream.next()).watchId, 1);
    const revision = (await put(client, "else", "1")).header?.revision;
    for (;;) {
      const received = await stream.next();
      assert.equal(received.watchId, 0);
      assert.deepEqual(received.events, []);
      if (received.header?.revision === revision) break;
    }
    stream.cancel();
  });

  test("[WCH-5] a progress reply waits for the slowest watch, even if another watch is cancelled", async () => {
    for (let at = 0; at < 60; at++) await put(client, "much", "x".repeat(100_000));
    const revision = (await put(client, "much", "last")).header?.revision ?? 0;
    const stream = open(client);
    // The first watch is cancelled during the progress request. The last watch has megabytes of
    // backlog.
    stream.send({ create: { key: b("none"), watchId: 99 } });
    stream.send({ create: { key: b("future"), startRevision: revision + 1_000 } });
    for (let at = 0; at < 38; at++) stream.send({ create: { key: b(`idle/${at}`) } });
    stream.send({ create: { key: b("much"), startRevision: revision - 60, watchId: 77 } });
    stream.send({ progress: {} });
    stream.send({ cancel: { watchId: 99 } });
    stream.send({ progress: {} });
    let eventCount = 0;
    let received = 0;
    while (received < 2) {
      const message = await stream.next();
      eventCount += message.events.length;
      if (message.watchId !== -1) continue;
      received++;
      assert.equal(eventCount, 61);
      assert.ok((message.header?.revision ?? 0) >= revision);
    }
    stream.cancel();
  });

  test("[WCH-2] a negative start revision is rejected as compacted", async () => {
    const stream = open(client);
    stream.send({ create: { key: b("a"), startRevision: -1 } });
    const { created, canceled, watchId, cancelReason } = await stream.next();
    assert.deepEqual(
      { created, canceled, watchId, cancelReason },
      {
        created: true,
        canceled: true,
        watchId: -1,
        cancelReason: "etcdserver: mvcc: required revision has been compacted",
      },
    );
    stream.cancel();
  });

  test("[WCH-8] closing a stream removes all its watches", async () => {
    const before = server.driver.status().watchers;
    const stream = open(client);
    for (let at = 0; at < 50; at++) {
      stream.send({ create: { key: b(`many/${at}`) } });
      await stream.next();
    }
    assert.equal(server.driver.status().watchers, before + 50);
    stream.cancel();
    await stream.end();
    while (server.driver.status().watchers !== before)
      await client.call(METHODS.range, { key: b("a") });
  });

  test("[WCH-9] an unread watch buffers few events and is cancelled when its revision is compacted", async () => {
    const raw = new RawClient(server.url.replace("quorate://", ""));
    const stream = raw.open(METHODS.watch.path);
    stream.write(frame(METHODS.watch.request, { create: { key: b("slow") } }));
    await once(stream, "response");
    const value = "x".repeat(100_000);
    let revision = 0;
    for (let at = 0; at < 60; at++)
      revision = (await put(client, "slow", value)).header?.revision ?? 0;
    await client.call(METHODS.compact, { revision });
    const reader = new MessageReader(1 << 30);
    const seen: WatchResponse[] = [];
    stream.on("data", (chunk: Buffer) => {
      reader.push(chunk, (bytes) => seen.push(METHODS.watch.response.decode(bytes)));
    });
    while (seen.at(-1)?.canceled !== true) await once(stream, "data");
    const received = seen.flatMap((message) => message.events.map((event) => event.kv?.version));
    assert.deepEqual(
      received,
      received.map((_, at) => at + 1),
      "events must arrive in order without gaps",
    );
    assert.ok(
      received.length < 40,
      `${received.length} events were buffered for a client that does not read`,
    );
    assert.equal(seen.at(-1)?.compactRevision, revision);
    raw.close();
  });

  test("[WCH-9] memory stays bounded when a client with 200 watches does not read", async () => {
    const raw = new RawClient(server.url.replace("quorate://", ""));
    const stream = raw.open(METHODS.watch.path);
    for (let at = 0; at < 200; at++)
      stream.write(frame(METHODS.watch.request, { create: { key: b("wide") } }));
    await once(stream, "response");
    while (server.driver.status().watchers < 200) await put(client, "else", "1");
    const before = process.memoryUsage().arrayBuffers;
    await put(client, "wide", "x".repeat(1 << 20));
    for (let at = 0; at < 50; at++) await put(client, "else", "1");
    const grown = process.memoryUsage().arrayBuffers - before;
    assert.ok(grown < 32 << 20, `${grown >> 20} MiB were buffered for one unread event`);
    let eventCount = 0;
    const reader = new MessageReader(1 << 30);
    stream.on("data", (chunk: Buffer) => {
      reader.push(chunk, (bytes) => {
        eventCount += METHODS.watch.response.decode(bytes).events.length;
      });
    });
    while (eventCount < 200) await once(stream, "data");
    raw.close();
  });
});
