/** Compares the stream table with a Map, using colliding ids and random opens and closes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { prng } from "../../base/prng.ts";
import { ReceiveWindow } from "./receive-window.ts";
import type { StreamHost } from "./stream.ts";
import { Http2Stream } from "./stream.ts";
import { StreamTable } from "./stream-table.ts";

test("[H2-8] the table finds exactly the open streams after random opens and closes", () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 0x7fff_ffff }), (seed) => {
      const random = prng(seed);
      const table = new StreamTable();
      const model = new Map<number, Http2Stream>();
      let id = -1;
      for (let step = 0; step < 300; step++) {
        if (random.chance(3, 5) || model.size === 0) {
          // These increments make many stream ids collide in one hash bucket.
          id += random.pick([2, 128, 256]);
          const stream = new Http2Stream(id, {} as StreamHost, 0, new ReceiveWindow(1));
          table.add(stream);
          model.set(id, stream);
        } else {
          const stream = random.pick([...model.values()]);
          table.remove(stream, "ended");
          model.delete(stream.id);
          assert.equal(table.closing(stream.id), "ended");
          assert.equal(table.get(stream.id), undefined);
        }
        assert.equal(table.size, model.size);
        for (const [each, stream] of model) assert.equal(table.get(each), stream);
      }
      assert.deepEqual(new Set(table.all()), new Set(model.values()));
    }),
    { numRuns: 60 },
  );
});
