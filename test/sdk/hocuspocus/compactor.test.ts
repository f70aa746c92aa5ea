/** Tests how often a server compacts, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { document } from "../../../src/mechanisms/convergence/document/document.ts";
import { Compactor } from "../../../src/sdk/hocuspocus/compactor.ts";
import { documentObject } from "../../../src/sdk/hocuspocus/yjs-document.ts";
import { virtual } from "../../../src/testing/index.ts";
import { wrapped } from "../../support/wrapped.ts";

test("[HOC-10] a compaction that keeps failing takes at most a tenth of the time", async () => {
  await using world = await virtual();
  let attempts = 0;
  const failing = wrapped(world.q, () => ({
    call: async () => {
      attempts++;
      await sleep(world.q.commitment.clock, 4_000);
      throw fail("UNAVAILABLE", { object: "backend", what: "is away", remedy: "" });
    },
  }));
  const log = { on: documentObject(world.q, "d"), handle: document(failing, "d"), generation: 1 };
  const loaded = { snapshot: undefined, updates: [new Uint8Array(20_000)] };
  const unloading = new AbortController();
  void new Compactor(log, loaded, { gc: true, gcFilter: () => true }, unloading.signal);
  await world.clock.advance(110_000);
  unloading.abort();
  assert.equal(attempts, 3);
});
