/**
 * Triggers every error code through a real call, CLI command or server, never by constructing the
 * error. Each case checks the code, outcome, object, remedy, holder and exit code.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ERROR_CODES, type ErrorCode } from "../../../src/base/errors.ts";
import { callErrors } from "./error-cases/calls.ts";
import { heldErrors } from "./error-cases/locks.ts";
import { keyspaceErrors } from "./error-cases/keyspace.ts";
import { leadershipErrors } from "./error-cases/leadership.ts";
import { environmentErrors } from "./error-cases/environment.ts";
import { Fixture, type ErrorCase } from "./error-cases/fixture.ts";
import { userErrors } from "./error-cases/auth.ts";

/** The type makes a missing error code a compile error. */
const rows: Readonly<Record<ErrorCode, readonly ErrorCase[]>> = {
  ...callErrors,
  ...keyspaceErrors,
  ...heldErrors,
  ...leadershipErrors,
  ...environmentErrors,
  ...userErrors,
  LAYOUT: [...heldErrors.LAYOUT, ...environmentErrors.LAYOUT],
};

describe("errors", { timeout: 480_000 }, () => {
  test("[API-3] every error code has a test case", () => {
    assert.deepEqual(Object.keys(rows).toSorted(), Object.keys(ERROR_CODES).toSorted());
    for (const [code, each] of Object.entries(rows)) assert.ok(each.length > 0, code);
  });

  for (const [code, each] of Object.entries(rows)) {
    for (const row of each) {
      test(`[API-3] ${code}: ${row.title}`, async () => {
        const fixture = new Fixture();
        try {
          const { failure, exit } = await row.trigger(fixture);
          assert.equal(failure.code, code, failure.what);
          assert.equal(failure.outcome, row.outcome);
          assert.match(failure.object, row.object);
          assert.match(failure.what, row.what ?? /\S/);
          assert.match(failure.remedy, row.remedy);
          assert.match(failure.remedy, /^[A-Z].*[.?]$/, "a remedy is a sentence");
          assert.match(failure.holder ?? "", row.holder ?? /^$/);
          assert.equal(exit, row.exit, "the exit code");
        } finally {
          await fixture.close();
        }
      });
    }
  }
});
