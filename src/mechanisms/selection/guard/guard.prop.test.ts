/** Tests which fencing tokens a guard accepts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import { QuorateError } from "../../../base/errors.ts";
import { guard } from "./guard.ts";

test("[GRD-3] accepted tokens never decrease in any sequence of attempts", async () => {
  const tries = fc.array(
    fc.record({ token: fc.integer({ min: 1, max: 9 }), holder: fc.constantFrom("a", "b") }),
  );
  await fc.assert(
    fc.property(tries, (all) => {
      const resource = guard("file report");
      let highest = 0;
      for (const { token, holder } of all) {
        try {
          resource.admit(token, holder);
          assert.ok(token >= highest);
          highest = token;
        } catch (error) {
          if (!QuorateError.is(error, "STALE_TOKEN")) throw error;
          assert.ok(token <= highest);
          assert.equal(error.outcome, "definite");
          assert.ok(error.holder === "a" || error.holder === "b");
        }
      }
    }),
  );
});

test("[GRD-1] an invalid token is refused, and does not block later holders", () => {
  const resource = guard("file report");
  assert.throws(() => resource.admit(Number.NaN, "a"), { code: "INVALID" });
  resource.admit(1, "b");
});
