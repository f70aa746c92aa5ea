/** Runs the selection tests on every backend. */
import { variants } from "../variants.ts";
import { leaseCases } from "./leases.ts";
import { lockCases } from "./lock.ts";
import { onVariant } from "./fixture.ts";
import { rwlockSemaphoreElectionCases } from "./rwlock-semaphore-election.ts";
import { lockMethodConformance } from "./lock-methods.ts";

for (const variant of variants) {
  onVariant("selection", variant, (test) => {
    lockCases(test);
    rwlockSemaphoreElectionCases(test);
    leaseCases(test);
  });
  lockMethodConformance(variant);
}
