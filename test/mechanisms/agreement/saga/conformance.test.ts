/** Runs the saga's cases on every backend. */
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { withWorkers } from "../../assignment/queue/fixture.ts";
import { deploymentCases, lockCases, waitCases } from "./wait-cases.ts";
import { withSagas } from "./fixture.ts";
import { cancelCases, operatorCases, stepCases } from "./step-cases.ts";
import { childCases, itemCases } from "./fan-out-cases.ts";
import { apiCases } from "./api-cases.ts";
import { schemaCases } from "./schema-cases.ts";

const suites = [
  stepCases,
  cancelCases,
  operatorCases,
  waitCases,
  lockCases,
  deploymentCases,
  itemCases,
  childCases,
];

for (const variant of variants) {
  onVariant(
    "sagas",
    variant,
    (test) => {
      suites.forEach((suite) => suite(withSagas(test)));
      schemaCases(withWorkers(test));
      apiCases(withWorkers(test));
    },
    12,
  );
}
