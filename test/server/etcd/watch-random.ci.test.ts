/**
 * Runs random watches while keys change at random. The delivered events must match both a real
 * etcd's events and the full event history.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import {
  METHODS,
  type WatchCreateRequest,
  type WatchResponse,
} from "../../../src/wire/etcd/messages.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import type { GrpcClient } from "./grpc-client.ts";
import { EFFORT } from "./random-steps.ts";
import { TwoServers } from "./two-servers.ts";
import { open, put } from "./watching.ts";

const b = (text: string): Bytes => text as Bytes;

describe("Random watches compared with etcd", { timeout: 480_000, skip: etcdMissing }, () => {
  const two = new TwoServers();

  test("[WCH-1] each random watch receives exactly the matching events from the history", async () => {
    for (const seed of seeds(EFFORT)) {
      await two.compare(`seed ${seed}`, async ({ client }) => {
        const random = prng(seed);
        const prefix = `seed-${seed}/`;
        const first = (await put(client, `${prefix}begin`, "")).header?.revision ?? 0;
        await change(client, random, prefix, 40);
        const specs = Array.from({ length: 12 }, () => randomSpec(random, prefix, first));
        const stream = open(client);
        const early: WatchResponse[] = [];
        const starts: number[] = [];
        for (const create of specs) {
          stream.send({ create });
          // A watch that starts at a past revision may deliver events before the next watch's
          // `created` reply.
          let message = await stream.next();
          for (; !message.created; message = await stream.next()) early.push(message);
          starts.push(create.startRevision || (message.header?.revision ?? 0) + 1);
        }
        await change(client, random, prefix, 60);
        const last = (await put(client, `${prefix}end`, "")).header?.revision ?? 0;
        const history = await readHistory(client, prefix, first, last);
        const expected = specs.map((each, at) =>
          history.filter((event) => matches(each, starts[at] ?? 0, event)),
        );
        const received: WatchedEvent[][] = specs.map(() => []);
        const all = expected.reduce((sum, each) => sum + each.length, 0);
        for (let count = 0; count < all;) {
          const { watchId, events: more } = early.shift() ?? (await stream.next());
          received[watchId]?.push(...more);
          count += more.length;
        }
        stream.cancel();
        const bare = (each: WatchedEvent): unknown => ({ ...each, prevKv: undefined });
        for (const [at, each] of expected.entries())
          assert.deepEqual(received[at]?.map(bare), each.map(bare), JSON.stringify(specs[at]));
        return received;
      });
    }
  });
});

type WatchedEvent = WatchResponse["events"][number];
type WatchSpec = Required<
  Pick<WatchCreateRequest, "key" | "rangeEnd" | "startRevision" | "filters" | "prevKv" | "fragment">
>;

/** Applies `count` random puts, deletes and transactions to a few keys. */
async function change(
  client: GrpcClient,
  random: Prng,
  prefix: string,
  count: number,
): Promise<void> {
  const key = (): Bytes => b(prefix + "abcdef".charAt(random.below(6)));
  for (let at = 0; at < count; at++) {
    const kind = random.below(4);
    if (kind < 2) await client.call(METHODS.put, { key: key(), value: b(String(at)) });
    else if (kind === 2)
      await client.call(METHODS.deleteRange, { key: key(), rangeEnd: b(`${prefix}d`) });
    else {
      const success = [
        { put: { key: b(`${prefix}a`), value: b(String(at)) } },
        { put: { key: b(`${prefix}c`), value: b(String(at)) } },
        { deleteRange: { key: b(`${prefix}d`), rangeEnd: b(`${prefix}g`) } },
      ].filter(() => random.chance(1, 2));
      await client.call(METHODS.txn, { success });
    }
  }
}

function randomSpec(random: Prng, prefix: string, first: number): WatchSpec {
  const ends = ["", `${prefix}d`, `${prefix}z`, "\0"];
  const key = b(prefix + "ab".charAt(random.below(2)));
  return {
    key,
    rangeEnd: b(ends[random.below(4)] ?? ""),
    startRevision: random.chance(1, 3) ? 0 : first + random.below(90),
    filters: random.chance(2, 3) ? [] : [random.below(2)],
    prevKv: random.chance(1, 2),
    fragment: random.chance(1, 2),
  };
}

function matches(spec: WatchSpec, start: number, { type, kv }: WatchedEvent): boolean {
  const { key, rangeEnd, filters } = spec;
  const at = kv?.key ?? "";
  const within = rangeEnd === "" ? at === key : at >= key && (rangeEnd === "\0" || at < rangeEnd);
  return within && (kv?.modRevision ?? 0) >= start && !filters.includes(type);
}

/** Returns all events under `prefix` from revision `first` to `last`. */
async function readHistory(
  client: GrpcClient,
  prefix: string,
  first: number,
  last: number,
): Promise<readonly WatchedEvent[]> {
  const stream = open(client);
  const range = { key: b(prefix), rangeEnd: b(`${prefix}z`), startRevision: first };
  stream.send({ create: range });
  await stream.next();
  const all: WatchedEvent[] = [];
  while (all.at(-1)?.kv?.modRevision !== last) all.push(...(await stream.next()).events);
  stream.cancel();
  return all;
}
