import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { EMPTY, utf8 } from "../../base/bytes.ts";
import { decodeAnswer, decodeCalls, encodeAnswer, encodeCalls } from "./calls.ts";

test("[PG-33] a post and its answer keep any text, and grow by at most half", async () => {
  const units = fc.constantFrom("x", "é", "漢", "😀", "\\b", "\n");
  await fc.assert(
    fc.property(fc.string({ unit: units, minLength: 256, maxLength: 2_000 }), (text) => {
      const args = utf8(JSON.stringify(text));
      const post = encodeCalls([{ name: "a", procedure: undefined, prefix: EMPTY, args }]);
      const replies = [{ ok: true, response: { revision: 1, result: args } }] as const;
      const answer = encodeAnswer(replies);
      assert.equal(decodeCalls(post, new Map())[0]?.args, args);
      assert.deepEqual(decodeAnswer(answer), replies);
      assert.ok(Math.max(post.length, answer.length) <= 1.5 * args.length);
    }),
  );
});
