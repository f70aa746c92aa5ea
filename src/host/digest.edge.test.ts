import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { hostSha256 as onEdge } from "./digest.edge.ts";
import { hostSha256 as onNode } from "./digest.ts";

test("[HTB-22] the edge's SHA-256 equals Node's, at every length of padding", () => {
  for (const length of [...Array.from({ length: 200 }, (_, at) => at), 70_000]) {
    const bytes = randomBytes(length);
    const [edge, node] = [onEdge(), onNode()].map((digest) => {
      digest.add(bytes.subarray(0, length >> 1));
      digest.add(bytes.subarray(length >> 1));
      return Buffer.from(digest.take()).toString("hex");
    });
    assert.equal(edge, node, bytes.toString("hex"));
  }
});
test("[HTB-22] the edge hashes texts and bytes to the same hexadecimal as Node", () => {
  for (const input of ["", "key", "schlüssel 🔑", randomBytes(100)])
    assert.equal(onEdge.hex(input), onNode.hex(input));
});
