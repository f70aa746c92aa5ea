/** Runs the Keyspace contract tests on every backend. */
import { keyspaceVariants } from "../variants.ts";
import { describeKeyspace } from "./fixture.ts";
import { dataCases } from "./data.ts";
import { watchCases } from "./watches.ts";

for (const variant of keyspaceVariants) {
  describeKeyspace(variant, (test) => {
    dataCases(test);
    watchCases(test);
  });
}
