/** Conformance tests for the lock, and for the primitives that use its procedures. */
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { electionCases } from "../election/cases.ts";
import { rwlockCases } from "../rwlock/cases.ts";
import { semaphoreCases } from "../semaphore/cases.ts";
import { leaseCases } from "./lease-cases.ts";
import { lockCases } from "./lock-cases.ts";
import { lockMethodConformance } from "./method-cases.ts";

for (const variant of variants) {
  onVariant("selection", variant, (test) => {
    lockCases(test);
    rwlockCases(test);
    semaphoreCases(test);
    electionCases(test);
    leaseCases(test);
  });
  lockMethodConformance(variant);
}
