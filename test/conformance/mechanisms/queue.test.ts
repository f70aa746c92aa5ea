/** What queues promise on every backend. Exact times, and real kills and pauses, are tested in test/mechanisms/assignment. */
import { variants } from "../variants.ts";
import { onVariant } from "./fixture.ts";
import { flows } from "./queue-flows.ts";
import { withQueues } from "./queue-fixture.ts";
import { claims, ends, limits, order, reports, retries } from "./queue.ts";

const suites = [claims, retries, ends, reports, order, limits, flows];

for (const variant of variants)
  onVariant("queues", variant, (test) => suites.forEach((suite) => suite(withQueues(test))), 12);
