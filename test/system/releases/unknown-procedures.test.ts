/** Checks a store against the procedures of a made-up later release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { deadlineKey, deadlineValue } from "../../../src/contract/deadline.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { connect } from "../../../src/sdk/index.ts";
import { eventually } from "./samples.ts";

const ring = procedure("made-up/alarm/ring@1", (tx) => tx.put(utf8("rung"), utf8("")), String);

test("[UPG-2] a store refuses a procedure that it lacks, and names it", async () => {
  await using q = await connect("memory:");
  const refused = { code: "PROCEDURE_UNKNOWN", outcome: "definite", message: /made-up\/alarm/ };
  await assert.rejects(q.commitment.keyspace.run(ring, null), refused);
  assert.equal(await q.kv.get("rung"), undefined);
});

test("[UPG-3] a store reports a deadline that it does not know, keeps it, and fires the others", async () => {
  const warnings: string[] = [];
  await using q = await connect("memory:", { logger: { warn: (line) => warnings.push(line) } });
  const key = deadlineKey(0, "alarm");
  const value = deadlineValue(ring, null, utf8(""), undefined);
  await q.commitment.keyspace.call({ kind: "put", key, value });
  await q.queue("later").add("payload", { delayMs: 1 });
  assert.equal((await q.queue("later").claim()).jobs.length, 1);
  await eventually(() => Promise.resolve(warnings.length > 0));
  assert.match(warnings[0] ?? "", /PROCEDURE_UNKNOWN.*made-up\/alarm\/ring@1/);
  assert.notEqual(await q.kv.get(key), undefined);
});
