import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../base/bytes.ts";
import type { TxnOperation, TxnRequest } from "./requests.ts";
import { validateRequest } from "./validate.ts";

test("[NAT-11] nested transactions cannot multiply the limit on operations", () => {
  const times = (count: number, operation: TxnOperation): TxnRequest => {
    const success = Array.from({ length: count }, () => operation);
    return { kind: "txn", compare: [], success, failure: [] };
  };
  const square = (count: number) =>
    times(count, times(count, { kind: "deleteRange", key: utf8("k") }));
  assert.equal(validateRequest(square(31)), undefined);
  assert.equal(validateRequest(square(32))?.code, "TOO_MANY_OPERATIONS");
});
