/** Runs the selection suite over every backend. */
import { variants } from "../variants.ts";
import { lockCases } from "./lock.ts";
import { onVariant } from "./fixture.ts";
import { sharingCases } from "./rwlock-semaphore-election.ts";
import { lockMethodConformance } from "./lock-methods.ts";

for (const variant of variants) {
  onVariant("selection", variant, (test) => {
    lockCases(test);
    sharingCases(test);
  });
  lockMethodConformance(variant);
}
