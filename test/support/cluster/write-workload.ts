/**
 * A workload for a simulated cluster. It tests that acknowledged writes survive, that increments
 * are applied once and that transactions are atomic.
 */
import { assert } from "../../../src/base/assert.ts";
import { utf8, type Bytes } from "../../../src/base/bytes.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import { procedure, type Procedure } from "../../../src/contract/procedure.ts";
import type { RetryingClient } from "./retrying-client.ts";

/** Increments a counter, so that a duplicate execution is visible. */
export const count: Procedure<{ readonly key: string }, number> = procedure(
  "test/count@1",
  (tx, { key }) => {
    const next = Number(tx.get(key as Bytes)?.value ?? "0") + 1;
    tx.put(key as Bytes, utf8(String(next)));
    return next;
  },
  ({ key }) => key,
);

const PAUSE_MS = 20;

/** Writes and reads until the client is stopped. The current operation still completes. */
export async function runWriteWorkload(client: RetryingClient): Promise<void> {
  const isReader = client.id > 1 && client.random.chance(1, 3);
  for (let number = 1; !client.isStopped; number++) {
    // A read-only client never blocks on a write, so it can keep reading from a deposed leader.
    if (isReader) await client.send({ kind: "range", key: utf8("count") });
    else await runOperation(client, number);
    await client.sleep(client.random.below(PAUSE_MS));
  }
}

async function runOperation(client: RetryingClient, number: number): Promise<void> {
  const { facts } = client.world;
  const value = utf8(String(number));
  const pair = `pair-${client.id}/`;
  switch (client.random.below(7)) {
    case 0: {
      const success = ["left", "right"].map((side) => ({
        kind: "put" as const,
        key: utf8(pair + side),
        value,
      }));
      await client.sendStamped({ kind: "txn", compare: [], success, failure: [] });
      return;
    }
    case 1: {
      const id = BigInt(client.id) * 1_000_000n + BigInt(number);
      const response = await client.execute({ kind: "leaseGrant", id, ttlMs: 9e9 });
      if (response !== undefined) facts.leases.add(id);
      return;
    }
    case 2: {
      const args = encodeArgs({ key: "count" }, count.name);
      const response = await client.execute({ kind: "run", procedure: count.name, args });
      if (response === undefined) facts.uncertain++;
      else facts.counted++;
      return;
    }
    case 3:
      return read(client, pair);
    default: {
      const key = `key-${client.id}`;
      const padded = utf8(String(number).padEnd(client.random.below(client.world.valueBytes), " "));
      const response = await client.execute({ kind: "put", key: utf8(key), value: padded });
      if (response !== undefined) facts.numbers.set(key, number);
    }
  }
}

/** Checks that the client reads its own writes, and that both keys of its transaction are equal. */
async function read(client: RetryingClient, pair: string): Promise<void> {
  const key = `key-${client.id}`;
  const expected = client.world.facts.numbers.get(key) ?? 0;
  const own = await client.send({ kind: "range", key: utf8(key) });
  if (own?.ok === true && "kvs" in own.response) {
    const found = Number(own.response.kvs[0]?.value ?? "0");
    assert(found >= expected, `${key} is ${found}, ${expected} was acknowledged`);
  }
  const both = await client.send({ kind: "range", key: utf8(pair), end: utf8(`${pair}~`) });
  if (both?.ok !== true || !("kvs" in both.response)) return;
  const values = new Set(both.response.kvs.map(({ value }) => value));
  assert(values.size <= 1, `two keys of one transaction differ: ${[...values].join()}`);
}
