/** Tests when a connection to a server counts as blocked. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Transfer } from "./transfer.ts";

for (const [what, replyMs, blocks] of [
  ["late replies that keep arriving block", 1_500, true],
  ["quick replies in several parts do not block", 100, false],
] as const)
  test(`[PROC-SPARE] ${what} their connection`, () => {
    const transfer = new Transfer();
    for (let nowMs = 0; nowMs <= 3_000; nowMs += 100) {
      transfer.notePart(nowMs);
      if (nowMs % 500 === 0) transfer.noteReply(nowMs - replyMs);
    }
    assert.equal(transfer.blocks(3_000), blocks);
    assert.equal(transfer.blocks(4_000), false);
  });
