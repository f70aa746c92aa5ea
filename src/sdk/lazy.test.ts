import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_GUARANTEE } from "../backends/embedded/embedded.ts";
import type { Keyspace } from "../contract/keyspace.ts";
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
