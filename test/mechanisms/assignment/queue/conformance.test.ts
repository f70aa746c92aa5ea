/** Runs the queue's cases on every backend. */
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { claimByIdCases } from "./claim-cases.ts";
import { flowCases } from "./flow-cases.ts";
import { withQueues } from "./fixture.ts";
import {
  claimCases,
  completionCases,
  limitCases,
  orderCases,
  reportCases,
  retryCases,
} from "./job-cases.ts";

const suites = [
  claimCases,
  retryCases,
  completionCases,
  reportCases,
  orderCases,
  limitCases,
  flowCases,
  claimByIdCases,
];

for (const variant of variants) {
  onVariant("queues", variant, (test) => suites.forEach((suite) => suite(withQueues(test))), 12);
}
