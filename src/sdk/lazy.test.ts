import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { MEMORY_GUARANTEE } from "../backends/embedded/embedded.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { batchProcedure } from "../mechanisms/kit/records/batch.ts";
import * as is from "../mechanisms/kit/records/schema.ts";
import { connect } from "./index.ts";
import { lazyKeyspace } from "./lazy.ts";

test("[API-5] observers follow a backend that is reopened, unless they have unsubscribed", async () => {
  let backend: Keyspace | undefined;
  const lazy = lazyKeyspace("memory:", MEMORY_GUARANTEE, async () => {
    backend = (await connect("memory:")).commitment.keyspace;
    return backend;
  });
  const early: string[] = [];
  const late: string[] = [];
  const removed: string[] = [];
  lazy.observe((state) => early.push(state));
  await lazy.ready();
  lazy.observe((state) => late.push(state));
  lazy.observe((state) => removed.push(state))();
  await backend?.close();
  await lazy.ready();
  await lazy.close();
  assert.deepEqual(late, ["connected", "closed", "connected", "closed"]);
  assert.deepEqual(early, ["suspended", ...late]);
  assert.deepEqual(removed, ["connected"]);
});

const numbered = batchProcedure("numbered", is.count, () => null);

/** Returns a lazy keyspace whose backend records the steps that it gets. */
function recording() {
  const opening = Promise.withResolvers<void>();
  const seen: number[] = [];
  const run = async (_procedure: unknown, steps: number[]) => {
    seen.push(...steps);
    await nextTurn();
    return { result: steps.map(() => ({ result: null })) };
  };
  const backend = { run, observe: () => () => {} } as unknown as Keyspace;
  const lazy = lazyKeyspace("test:", MEMORY_GUARANTEE, () => opening.promise.then(() => backend));
  return { lazy, seen, open: opening.resolve };
}

test("[API-5] calls reach a backend that is opening in their order, with or without options", async () => {
  const { lazy, seen, open } = recording();
  const calls = [lazy.run(numbered, [0], { timeoutMs: 5_000 }), lazy.run(numbered, [1])];
  open();
  await lazy.ready();
  await Promise.all([...calls, lazy.run(numbered, [2], {})]);
  assert.deepEqual(seen, [0, 1, 2]);
});
