/** A client sends the concurrent calls of a limit as one step. A gateway must keep each client's step apart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { take } from "../../../src/mechanisms/aggregation/limit/procedures.ts";
import { connect } from "../../../src/sdk/index.ts";
import { upTo } from "../../support/shorthands.ts";
import { handling, listen } from "./gateway.ts";

const RATE = { rate: "1/h", onOutage: "closed" } as const;

test("[SEND-MERGE] through a gateway, each call of a limit gets its own answer and counts once", async (t) => {
  await using store = await connect("memory:");
  // The gateway handles both requests in one turn, as it does under load.
  const handle = handling(store);
  let held: (() => void)[] | undefined;
  const gateway = await listen((request, response) => {
    if (held === undefined) return handle(request, response);
    if (held.push(() => handle(request, response)) < 2) return;
    const both = held;
    held = undefined;
    setTimeout(() => both.forEach((resume) => resume()), 20);
  });
  t.after(() => gateway.close());
  await using first = await connect(gateway.url("write.a"));
  await using second = await connect(gateway.url("write.a"));
  const allowAll = async (q: typeof first, name: string): Promise<boolean[]> => {
    const limit = q.limit("api", RATE);
    const results = await Promise.all(upTo(3).map((at) => limit.allow(`${name}${at}`)));
    return results.map(({ ok }) => ok);
  };
  await allowAll(first, "spent");

  held = [];
  assert.deepEqual(await Promise.all([allowAll(first, "spent"), allowAll(second, "new")]), [
    [false, false, false],
    [true, true, true],
  ]);
});

test("[SEND-MERGE] a malformed step of a limit fails alone", async () => {
  await using q = await connect("memory:");
  const malformed = (): Promise<unknown> => q.commitment.keyspace.run(take, [{ keys: 1 } as never]);
  const calls = [malformed(), malformed(), q.limit("api", RATE).allow("key")];
  const ends = calls.map((call) => call.then(() => "ok").catch(({ code }) => code));
  assert.deepEqual(await Promise.all(ends), ["INVALID", "INVALID", "ok"]);
});
