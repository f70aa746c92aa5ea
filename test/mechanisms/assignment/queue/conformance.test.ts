/** Runs the queue's cases on every backend. */
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";
import { claimByIdCases } from "./claim-cases.ts";
import { deleteCases } from "./delete-cases.ts";
import { flowCases } from "./flow-cases.ts";
import { withQueues, withWorkers } from "./fixture.ts";
import {
  claimCases,
  completionCases,
  limitCases,
  orderCases,
  reportCases,
  retryCases,
} from "./job-cases.ts";
import { schemaCases } from "./schema-cases.ts";
import { snoozeCases } from "./snooze-cases.ts";
import { tenantCases } from "./tenant-cases.ts";
import { heartbeatCases } from "./heartbeat-cases.ts";
import { historyCases } from "./history-cases.ts";
import { waitCases } from "./wait-cases.ts";

const suites = [
  claimCases,
  retryCases,
  completionCases,
  reportCases,
  orderCases,
  limitCases,
  tenantCases,
  flowCases,
  claimByIdCases,
  deleteCases,
];

for (const variant of variants) {
  onVariant(
    "queues",
    variant,
    (test) => {
      suites.forEach((suite) => suite(withQueues(test)));
      waitCases(test);
      heartbeatCases(test);
      schemaCases(withWorkers(test));
      historyCases(withWorkers(test));
      snoozeCases(withWorkers(test));
    },
    12,
  );
}
