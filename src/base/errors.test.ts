/** Tests `QuorateError`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { asFailure, ERROR_CODES, fail, failure, QuorateError } from "./errors.ts";

const init = { object: "lock orders/42", what: "renewal stopped", remedy: "Acquire it again." };

test("[ERR-1] a message starts with the code, outcome and object, and ends with the remedy and help command", () => {
  const error = fail("LOST", { ...init, holder: "billing@pod-2, token 1093" });
  assert.equal(
    error.message,
    "LOST (definite) lock orders/42: renewal stopped. Held by billing@pod-2, token 1093. " +
      "Acquire it again. quorate help LOST",
  );
});

test("[ERR-2] an error of unknown origin is indefinite", () => {
  assert.equal(asFailure(new Error("socket hang up"), "put a").outcome, "indefinite");
  assert.equal(asFailure("text", "put a").outcome, "indefinite");
});

test("[ERR-3] an error round-trips through JSON", () => {
  const first = fail("COMPACTED", { ...init, details: { compactRevision: 7 } });
  const second = new QuorateError(JSON.parse(JSON.stringify(first.failure)));
  assert.deepEqual({ ...second.failure }, { ...first.failure });
  assert.equal(second.message, first.message);
  assert.equal(second.details["compactRevision"], 7);
});

test("[ERR-4] QuorateError.is() recognises an error from another copy of the package", () => {
  const foreign = Object.defineProperty(new Error("x"), Symbol.for("quorate.error"), {
    value: true,
  });
  assert.ok(QuorateError.is(Object.assign(foreign, { code: "LOST" }), "LOST"));
  assert.ok(!QuorateError.is(new Error("LOST")));
  assert.ok(!QuorateError.is(fail("LOST", init), "EXPIRED"));
  assert.ok(!QuorateError.is(null));
});

test("[ERR-5] an ABORTED error has the standard name AbortError", () => {
  assert.equal(fail("ABORTED", init).name, "AbortError");
});

test("[ERR-6] an error's outcome defaults to that of its code and can be overridden", () => {
  assert.equal(failure("TIMEOUT", init).outcome, ERROR_CODES.TIMEOUT.outcome);
  assert.equal(failure("TIMEOUT", { ...init, outcome: "definite" }).outcome, "definite");
});
