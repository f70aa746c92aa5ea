/** Tests the format of the server's log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { logLine } from "./server-log.ts";

test("[CLI-31] a server event is logged as one line of text or JSON", () => {
  const event = {
    level: "warn",
    event: "alarm-raised",
    message: "alarm NOSPACE was raised",
    details: { alarm: "NOSPACE" },
  } as const;
  const at = new Date(0);
  assert.equal(
    logLine("table", at, event),
    "1970-01-01T00:00:00.000Z warning: alarm NOSPACE was raised",
  );
  assert.deepEqual(JSON.parse(logLine("json", at, event)), {
    time: "1970-01-01T00:00:00.000Z",
    level: "warn",
    event: "alarm-raised",
    message: "alarm NOSPACE was raised",
    alarm: "NOSPACE",
  });
});
