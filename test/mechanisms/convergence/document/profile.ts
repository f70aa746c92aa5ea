/** Describes `q.document` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import { fill } from "../../../store/capacity/small-store.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const change: Act = (q, name) => q.document(name).append(Uint8Array.of(1));

export const documentProfile: Profile = {
  introduction: {
    guide: "documents",
    see: "For Yjs editors, use [`quorateExtension` and `yjsDocument`](../../guide/collaborative-editing.md).",
    afterLoss: "an appended update may be missing",
    example: `const notes = q.document("notes");
await notes.append(Buffer.from("one"));
console.log((await notes.load()).updates);`,
  },
  withOptions: (q) => [
    [q.document("d"), "append:1 load follow compact:work announce:a:1 announcements delete"],
    [q.document("d"), "saveVersion:v:work versions loadVersion:v deleteVersion:v explain watch"],
  ],
  change,
  streams: {
    follow: [
      (q) => q.document("a").append(Uint8Array.of(0)),
      (q) => q.document("a").follow(),
      change,
    ],
  },
  filler: {
    size: {
      item: "an update of 36 bytes among concurrent appends. Each request adds about 130. A snapshot or a version takes its size and about 400",
      bytes: 40,
      keptUntil:
        "you compact or delete the document, which works on a full store. 110 bytes stay after a deletion",
    },
    add: (q, id) => q.document("notes").append(Buffer.from(id)),
    finish: async (q, { length }) => {
      // The snapshot is larger than the room that is left for new data.
      const compacted = await q.document("notes").compact(() => new Uint8Array(length));
      assert.deepEqual(compacted, { ok: true, position: length, duplicate: false });
      await fill((item) => q.document("notes").append(Buffer.from(idOf(item))));
      assert.ok((await q.document("notes").delete()).ok);
    },
  },
  sample: {
    async write(q, name) {
      const notes = q.document(name);
      await notes.append(Uint8Array.of(9));
      await notes.delete();
      await notes.append([Uint8Array.of(1), Uint8Array.of(2)]);
      await notes.saveVersion("two", () => Uint8Array.of(1, 2));
      await notes.compact(() => Uint8Array.of(1, 2));
      await notes.append(Uint8Array.of(3));
      await notes.append(new Uint8Array(17_000).fill(4));
    },
    async check(q, name) {
      const notes = q.document(name);
      assert.ok((await notes.append(Uint8Array.of(5), { generation: 2, ifPosition: 4 })).ok);
      const { snapshot, updates } = await notes.load();
      assert.deepEqual(snapshot, { position: 2, bytes: Uint8Array.of(1, 2) });
      assert.deepEqual(
        updates.map((update) => update.at(-1)),
        [3, 4, 5],
      );
      assert.deepEqual((await notes.loadVersion("two"))?.bytes, Uint8Array.of(1, 2));
      assert.ok((await notes.compact(() => Uint8Array.of(0))).ok);
    },
  },
};
