/** Tests the order and the bounds of `q.find`, and the search for a part of a name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { fail } from "../../../src/base/errors.ts";
import { find } from "../../../src/mechanisms/find.ts";
import { protocolHandler } from "../../../src/protocol/index.ts";
import { connect } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { times } from "../../support/shorthands.ts";
import { wrapped } from "../../support/wrapped.ts";
import { KEYS, linesOf, ORDER, placeOrder } from "./order.ts";

test("[HIS-40] the items are in the order of time, and the search writes nothing", async () => {
  const { q, clock } = await virtual();
  await placeOrder(q, "order/42", () => clock.advance(1_000));
  const revision = async () => (await q.commitment.keyspace.call({ kind: "status" })).revision;
  const before = await revision();
  assert.deepEqual(linesOf(await q.find("order/42")), ORDER);
  assert.equal(await revision(), before);
  for (const id of ["", "ü".repeat(257), 42 as never])
    await assert.rejects(q.find(id), { code: "INVALID", object: "find" });
  await q.close();
});

test("[HIS-40] each end of a job appears once, whether or not the job is kept", async () => {
  await using q = await connect("memory:");
  const jobs = q.queue("emails");
  const claim = async () => {
    const claimed = await jobs.claim();
    return (claimed.ok && claimed.jobs[0]?.claimId) || assert.fail();
  };
  const found = async () =>
    (await q.find("a")).items.map(({ state, id, detail }) => [state, id, detail].join());
  await jobs.add(1, { id: "a" });
  await jobs.fail(await claim(), "bounced", { final: true });
  assert.deepEqual(await found(), ["failed,a,bounced"]);
  await jobs.retry("a");
  await jobs.complete(await claim());
  assert.deepEqual(await found(), ["failed,,bounced", "done,,"]);
});

test("[HIS-40] a failed job is found while it is kept, even if a later job has had its id", async () => {
  await using q = await connect("memory:");
  const jobs = q.queue("emails");
  const states = async () => (await q.find("a")).items.map(({ state }) => state);
  await jobs.add(1, { id: "a" });
  await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "bounced", { final: true });
  await jobs.add(2, { id: "a" });
  await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "");
  assert.deepEqual(await states(), ["failed", "done"]);
  await times(70, async () => await jobs.cancel((await jobs.add(0)).id));
  assert.deepEqual(await states(), ["failed"]);
  await jobs.deleteJob("#1");
  assert.deepEqual(await states(), []);
});

test("[HIS-40] a sale is found by its id and by the key of its payment", async () => {
  await using q = await connect("memory:");
  const seats = q.inventory("seats");
  await seats.stock(["A1"]);
  const hold = await seats.hold(["A1"], { for: "ann", holdMs: 600_000 });
  assert.ok(hold.ok);
  await seats.confirm(hold.id, { key: "payment-7" });
  for (const id of [hold.id, "payment-7"]) {
    const { items } = await q.find(id);
    assert.deepEqual(
      items.map((each) => [each.id, each.state, each.detail]),
      [[hold.id, "sold", "A1 for ann"]],
    );
  }
});

test("[HIS-42] unreadable objects are named in few lines, and hide no other", async () => {
  await using q = await connect("memory:");
  await placeOrder(q, "order/42");
  await times(30, (at) =>
    q.commitment.keyspace.call({ kind: "put", key: utf8(`o/${at}/order/42`), value: utf8("?") }),
  );
  const { items, skipped } = await q.find("order/42");
  assert.equal(items.length, ORDER.length);
  assert.deepEqual(
    [skipped.length, skipped[0], skipped[19]],
    [20, "once 0: a record is unreadable", "11 more"],
  );
});

test("[HIS-42] a backend that does not respond gives an error, not an empty result", async () => {
  await using q = await connect("memory:");
  for (const code of ["TIMEOUT", "UNAVAILABLE"] as const) {
    const refuse = () =>
      Promise.reject(fail(code, { object: "store", what: "is away", remedy: "" }));
    await assert.rejects(
      find(
        wrapped(q, () => ({ call: refuse, run: refuse })),
        "a",
      ),
      { code },
    );
  }
});

test("[HIS-42] a search stops at its bounds of objects, matches and time, and says where", async () => {
  await using q = await connect("memory:");
  await times(1_002, (at) => q.once(`n${1_000 + at}`, KEYS).run("all", () => 1));
  await q.outbox("hooks").publish(1, { id: "a" });
  const found = await q.find("a", { timeoutMs: 120_000 });
  assert.deepEqual(linesOf(found), ["outbox hooks ready"]);
  assert.deepEqual(found.skipped, [
    "each once from n2000 on: a search reads 1000 objects of a kind",
  ]);
  const { items, skipped } = await q.find("all");
  assert.deepEqual(
    [items.length, skipped],
    [128, ["each once from n1128 on: there are too many matches"]],
  );

  let now = 0;
  const clock = { ...q.commitment.clock, monotonicMs: () => (now += 50) };
  const slow = await find({ commitment: { ...q.commitment, clock } }, "a");
  assert.match(slow.skipped.join(), /each once from n10\d\d on: the time ran out/);
});

test("[HIS-44] pages of a search by name are bounded, and give each match once", async () => {
  await using q = await connect("memory:");
  await times(1_100, (at) => q.counter(`Tenant/${1_000 + at}`).add(1));
  const { fetch } = protocolHandler(q, { authorize: () => ({ access: "read" }) });
  const pages = async (query: string, after = ""): Promise<string[][]> => {
    const response = await fetch(new Request(`http://localhost/v1/objects?${query}${after}`));
    const { items, next } = (await response.json()) as { items: { name: string }[]; next?: string };
    const rest = next === undefined ? [] : await pages(query, `&after=${encodeURIComponent(next)}`);
    return [items.map(({ name }) => name), ...rest];
  };
  assert.deepEqual(await pages("contains=tenant/2050"), [[], ["Tenant/2050"]]);
  const all = Array.from({ length: 1_100 }, (_, at) => `Tenant/${1_000 + at}`);
  assert.deepEqual(
    (await pages("contains=99&limit=7")).flat(),
    all.filter((name) => name.includes("99")),
  );
});

test("[HIS-40] a retried job comes after its failure", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("emails");
  await jobs.add(1, { id: "a" });
  await world.clock.advance(1_000);
  await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "bounced", { final: true });
  await jobs.retry("a");
  const states = (await world.q.find("a")).items.map(({ state }) => state);
  assert.deepEqual(states, ["failed", "ready"]);
});

test("[HIS-4] [HIS-40] a shortened error has only whole characters", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("emails", { retry: { attempts: 1 } });
  await jobs.add(1, { id: "a" });
  jobs.work(() => Promise.reject(new Error("😀".repeat(600))), { onError: () => {} });
  await world.clock.advance(1_000);
  const [[end], { items }] = [await jobs.lastEnded(), await world.q.find("a")];
  for (const error of [end?.error, items[0]?.detail, (await jobs.get("a"))?.error])
    assert.match(error ?? "", /^Error: 😀+…😀+$/u);
});

test("[HIS-40] a held lock is found by the last part of its name", async () => {
  await using world = await virtual();
  const [{ q }, id] = [world, "ann@example.com"];
  await q.lock(["orders", id]).acquire();
  await q.lock(id).acquire();
  await q.rwlock(`carts/${id}`).acquire();
  await q.semaphore([id], { permits: 2 }).acquire();
  for (const name of [[id, "mail"], `jo${id}`]) await q.lock(name).acquire();
  await q.semaphore(["free", id], { permits: 1 }).run(() => {});
  const found = await q.find(id);
  assert.deepEqual(linesOf(found).toSorted(), [
    "lock ann@example.com held",
    "lock orders/ann%40example.com held",
    "rwlock carts/ann@example.com held",
    "semaphore ann%40example.com held",
  ]);
  assert.deepEqual(found.skipped, []);
});

test("[HIS-42] locks with other names do not count as searched objects", async () => {
  await using world = await virtual();
  await times(1_002, (at) => world.q.lock(["orders", 1_000 + at]).acquire());
  const found = await world.q.find("2001");
  assert.deepEqual([linesOf(found), found.skipped], [["lock orders/2001 held"], []]);
});
