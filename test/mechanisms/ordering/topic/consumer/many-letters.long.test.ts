/** Tests a group with more dead letters than one transaction may change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, define } from "../../../../../src/sdk/index.ts";
import { take, upTo } from "../../../../support/shorthands.ts";
import { lagOf } from "../consumers.ts";

const COUNT = 10_100;

test("[CON-6] [CON-12] [TOP-13] any number of dead letters can be deleted, in each way", async () => {
  await using q = await connect("memory:");
  const options = { partitions: 64, key: String, retry: { attempts: 1 } };
  const orders = q.topic(define.topic<number>("orders", { ...options, onFailure: "dead-letter" }));
  await orders.publishMany(upTo(COUNT).map((payload) => ({ payload })));
  for (const group of ["a", "b", "c"]) {
    const stop = new AbortController();
    let runs = 0;
    const fail = (): unknown => {
      if (++runs === COUNT) stop.abort();
      return Promise.reject("bug");
    };
    await orders.work(fail, { group, concurrency: 64, signal: stop.signal, onError() {} }).done;
  }
  await orders.redrive("a", { partition: 7 });
  assert.deepEqual(await orders.discard("a"), { ok: true, count: COUNT });
  assert.deepEqual(await orders.deleteGroup("b"), { ok: true });
  assert.equal((await lagOf(orders, "c")).deadLetters, COUNT);
  const reading = assert.rejects(take(orders.read({ from: "end" })), { code: "CANCELLED" });
  assert.deepEqual(await orders.delete(), { ok: true });
  await reading;
  assert.equal((await orders.delete()).ok, false);
});
