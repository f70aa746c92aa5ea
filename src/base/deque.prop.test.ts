import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Deque } from "./deque.ts";

test("a deque behaves like an array", async () => {
  const operation = fc.oneof(fc.integer(), fc.array(fc.integer()), fc.constant(undefined));
  await fc.assert(
    fc.property(fc.array(operation), (operations) => {
      const deque = new Deque<number>();
      const model: number[] = [];
      for (const each of operations) {
        if (each === undefined) assert.equal(deque.shift(), model.shift());
        else if (Array.isArray(each)) {
          deque.unshift(each);
          model.unshift(...each);
        } else {
          deque.push(each);
          model.push(each);
        }
        assert.deepEqual([deque.size, deque.first], [model.length, model[0]]);
      }
    }),
  );
});
