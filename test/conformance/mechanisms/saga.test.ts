/** Runs the saga tests on every backend. Tests with faults are in test/mechanisms/agreement. */
import { variants } from "../variants.ts";
import { onVariant } from "./fixture.ts";
import { deploymentCases, lockCases, waitCases } from "./saga-waits.ts";
import { withSagas } from "./saga-fixture.ts";
import { cancelCases, operatorCases, stepCases } from "./saga.ts";

const suites = [stepCases, cancelCases, operatorCases, waitCases, lockCases, deploymentCases];

for (const variant of variants)
  onVariant("sagas", variant, (test) => suites.forEach((suite) => suite(withSagas(test))), 12);
