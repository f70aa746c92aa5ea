/** All selection tests. */
import { variants } from "../../../conformance/variants.ts";
import { leaseCases } from "./lease-cases.ts";
import { lockCases } from "./lock-cases.ts";
import { onVariant } from "../../fixture.ts";
import { rwlockSemaphoreElectionCases } from "./rwlock-semaphore-election.ts";
import { lockMethodConformance } from "./method-cases.ts";

for (const variant of variants) {
  onVariant("selection", variant, (test) => {
    lockCases(test);
    rwlockSemaphoreElectionCases(test);
    leaseCases(test);
  });
  lockMethodConformance(variant);
}
