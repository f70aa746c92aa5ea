/** Runs the selection suite over every backend. */
import { arms } from "../variants.ts";
import { exclusiveCases } from "./lock.ts";
import { overArm } from "./fixture.ts";
import { sharingCases } from "./rwlock-semaphore-election.ts";
import { verbConformance } from "./lock-methods.ts";

for (const arm of arms) {
  overArm("selection", arm, (test) => {
    exclusiveCases(test);
    sharingCases(test);
  });
  verbConformance(arm);
}
