/** Checks that a page and an explanation stay fast and small, however much an object stores. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { protocolHandler } from "../../src/protocol/index.ts";
import type { Quorate } from "../../src/sdk/index.ts";
import type { Variant } from "../conformance/variants.ts";

interface Size {
  readonly items: number;
  /** The first items have 500 kB each. They are neighbours, which is the worst case for a page. */
  readonly large: number;
}

interface Reply {
  readonly items?: readonly { readonly cut?: readonly string[] }[];
  readonly next?: string;
  readonly object?: Readonly<Record<string, unknown>>;
}

const LARGE = "x".repeat(500_000);
const MS_MAX = 500;
const BYTES_MAX = 200_000;
/** Other programs can stall the machine. A request that is slow by itself is slow every time. */
const TRIES = 5;
const AT_ONCE = 1_000;
const DAY_MS = 86_400_000;

export function testLargeObjects(variant: Variant, size: Size): void {
  const options = { skip: variant.skip ?? false };
  const where = `among ${size.items} on ${variant.name}`;

  test(`[QUE-58] pages and counts of jobs stay fast and small ${where}`, options, (t) =>
    withBackend(t, variant, async (q, request) => {
      const jobs = q.queue("big");
      await fill(size, (_, payload) => jobs.add(payload, { timeoutMs: 120_000 }));
      return async () => {
        const { object } = await request("queue?name=big");
        assert.deepEqual([object?.["ready"], object?.["added"]], [size.items, size.items]);
        for (const state of [undefined, "ready"])
          await readPastLarge(size, (after) => request("queue/list", { state, after }));
        await searchInVain(size, (after) => request("queue/list", { search: "nowhere", after }));
      };
    }),
  );

  test(`[ONC-19] pages and counts of keys stay fast and small ${where}`, options, (t) =>
    withBackend(t, variant, async (q, request) => {
      const keys = q.once("big", { keepMs: DAY_MS, onUnknown: "hold", claimMs: DAY_MS });
      await fill(size, (at, result) =>
        keys.run(String(at).padStart(9, "0"), () => result, { timeoutMs: 120_000 }),
      );
      await assert.rejects(keys.run("last", () => Promise.reject(new Error("no reply"))));
      return async () => {
        const { object } = await request("once?name=big");
        assert.deepEqual([object?.["keys"], object?.["unknownKeys"]], [size.items + 1, ["last"]]);
        await readPastLarge(size, (after) => request("once/list", { after }));
        await searchInVain(size, (after) => request("once/list", { state: "unknown", after }));
      };
    }),
  );
}

type Request = (path: string, body?: object) => Promise<Reply>;
type ReadPage = (after: string | undefined) => Promise<Reply>;

/** Calls `prepare`, and then the function that it returns while a session must stay alive. */
async function withBackend(
  t: TestContext,
  variant: Variant,
  prepare: (q: Quorate, request: Request) => Promise<() => Promise<void>>,
): Promise<void> {
  const open = await variant.open();
  t.after(() => open.close());
  const q = await open.client("console");
  const handler = protocolHandler(q, { authorize: () => ({ access: "read" }) });
  const worst = new Map<string, { ms: number; bytes: number }>();
  const request: Request = async (path, body) => {
    const headers = { "content-type": "application/json" };
    const init = body && {
      method: "POST",
      headers,
      body: JSON.stringify({ name: "big", ...body }),
    };
    let [text, ms] = ["", Infinity];
    for (let tries = 0; tries < TRIES && ms > MS_MAX; tries++) {
      const beganAt = performance.now();
      const response = await handler.fetch(new Request(`http://localhost/v1/${path}`, init));
      text = await response.text();
      ms = Math.min(ms, Math.round(performance.now() - beganAt));
      assert.equal(response.status, 200, text);
    }
    const before = worst.get(path) ?? { ms: 0, bytes: 0 };
    const bytes = Math.max(before.bytes, Buffer.byteLength(text));
    worst.set(path, { ms: Math.max(before.ms, ms), bytes });
    return JSON.parse(text) as Reply;
  };
  const check = await prepare(q, request);
  const held = await (await open.client("holder", 3_000)).lock("alive").acquire();
  await check();
  assert.equal(held.signal.aborted, false, "a session was lost");
  t.diagnostic(`slowest and largest replies: ${JSON.stringify(Object.fromEntries(worst))}`);
  for (const [path, { ms, bytes }] of worst)
    assert.ok(ms <= MS_MAX && bytes <= BYTES_MAX, `${path} took ${ms} ms for ${bytes} bytes`);
}

async function fill(size: Size, add: (at: number, value: unknown) => Promise<unknown>) {
  for (let at = 0; at < size.large; at++) await add(at, { text: LARGE });
  for (let from = size.large; from < size.items; from += AT_ONCE) {
    const length = Math.min(AT_ONCE, size.items - from);
    await Promise.all(Array.from({ length }, (_, at) => add(from + at, { at })));
  }
}

/** Reads pages until one has only small items. Each large item must appear once, cut. */
async function readPastLarge(size: Size, read: ReadPage): Promise<void> {
  let [cut, after]: [number, string | undefined] = [0, undefined];
  for (;;) {
    const { items = [], next }: Reply = await read(after);
    const large = items.filter((item) => item.cut !== undefined).length;
    if (large === 0) return assert.deepEqual([cut, items.length], [size.large, 100]);
    assert.ok(large <= 4, `one page has read ${large} large items`);
    [cut, after] = [cut + large, next];
  }
}

/** A search that finds nothing must return before it has read everything. */
async function searchInVain(size: Size, read: ReadPage): Promise<void> {
  let after: string | undefined;
  for (let pages = 0; pages < size.large / 2 + 3; pages++) {
    const { items, next }: Reply = await read(after);
    assert.deepEqual(items, []);
    assert.ok(next !== undefined && next !== after);
    after = next;
  }
}
