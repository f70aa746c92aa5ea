/** Ids and error messages can come from outsiders, and they appear in the log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";

const FORGED = "operator: user=bob action=delete";

for (const separator of ["\n", "\r", "\u2028", "\u001b[1G"])
  test(`[HIS-51] ${encodeURI(separator)} in an id or an error begins no new log entry`, async () => {
    let log = "";
    await using q = await connect("memory:", { logger: { warn: (text) => void (log += text) } });
    const emails = q.queue("emails", { retry: { attempts: 1 } });
    await emails.add(1, { id: `a${separator}${FORGED}` });
    emails.work(() => Promise.reject(new Error(`b${separator}${FORGED}`)));
    await until(
      () => log.includes(FORGED),
      () => log,
    );
    assert.ok(!log.includes(separator + FORGED), log);
    assert.match(log, /\n +at /, "the stack keeps its lines");
  });
