/** Tests that stored values come back as their types say, and that JSON loses nothing in silence. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { toJsonData } from "../../src/contract/json-data.ts";
import { define } from "../../src/sdk/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { fc } from "../support/properties.ts";

const options = { keepMs: 60_000, onUnknown: "rerun" } as const;

class Row {
  readonly id = 7;
  readonly at = new Date(0);
  readonly note: string | undefined = undefined;
  save(): void {}
}

test("[JSON-1] a result and a payload have their JSON form, in the type and the first time too", async () => {
  await using world = await virtual();
  const expected = { id: 7, at: "1970-01-01T00:00:00.000Z" };
  for (const duplicate of [false, true]) {
    const result = await world.q.once("o", options).run("k", () => [new Row()]);
    assert.deepEqual(result, { ok: true, value: [expected], duplicate });
    assert.equal(result.ok && (result.value[0]?.at satisfies string | undefined), expected.at);
  }
  const Rows = define.queue<Row>("rows", { key: ({ at }) => at.slice(0, 4) });
  await world.q.queue(Rows).add(new Row());
  const at = new Promise<string>((resolve) =>
    world.q.queue(Rows).work((job) => resolve(job.payload.at)),
  );
  assert.equal(await world.clock.runUntil(at), expected.at);
});

test("[JSON-2] what JSON would lose is refused with its path, before anything happens", async () => {
  await using world = await virtual();
  const { q } = world;
  const circular: { self?: unknown } = {};
  circular.self = circular;
  const cases: readonly (readonly [unknown, string])[] = [
    [{ rows: [{ id: 1n }] }, "payload.rows.0.id is a bigint"],
    [{ tags: new Set([1]) }, "payload.tags is of type Set"],
    [{ file: new Uint8Array(2) }, "payload.file is of type Uint8Array"],
    [{ cause: new Error("x") }, "payload.cause is of type Error"],
    [{ price: NaN }, "payload.price is NaN"],
    [{ at: new Date(NaN) }, "payload.at is an invalid Date"],
    [[1, undefined], "payload.1 is undefined"],
    [{ onDone: () => {} }, "payload.onDone is a function"],
    [circular, "payload is circular"],
  ];
  for (const [payload, problem] of cases)
    for (const call of [
      () => q.queue("j").add(payload),
      () => q.outbox("o").publish(payload),
      () => q.topic("t").publish(payload),
      () => q.schedule("s", { everyMs: 1_000 }).addTo("j", payload),
      () => q.dispatch("d").offer("ride", { to: ["ann"], respondMs: 1_000, payload }),
    ])
      await assert.rejects(call, (error) => String(error).includes(`${problem}`));
  for (const [value, problem] of cases)
    await assert.rejects(q.config("c").set(value), (error) =>
      String(error).includes(problem.replace("payload", "value")),
    );
  for (const [value, problem] of cases)
    for (const [name, call] of [
      ["meta", () => q.registry("r").join({ address: "a", meta: value })],
      ["data", () => q.sequence("s").next("k", { data: value })],
    ] as const)
      await assert.rejects(call, (error) =>
        String(error).includes(problem.replace("payload", name)),
      );
  const run = q.once("o", options).run("k", () => 1, { payload: new Map([["cents", 5]]) });
  await assert.rejects(run, /INVALID \(definite\).*is of type Map/);
  const { rawJSON } = JSON as unknown as { readonly rawJSON: (text: string) => object };
  await assert.rejects(q.queue("q").add({ cents: rawJSON("5") }), /cents is raw JSON/);
  assert.deepEqual((await q.kv.range({ prefix: "" })).entries, []);
});

test("[JSON-1] JSON data is copied as JSON.stringify and JSON.parse would", async () => {
  const copiesAlike = (value: unknown): void =>
    assert.equal(JSON.stringify(toJsonData(value, "value")), JSON.stringify({ value }));
  copiesAlike(JSON.parse('{"__proto__":{"a":1}}'));
  await fc.assert(fc.property(fc.jsonValue(), copiesAlike));
});
