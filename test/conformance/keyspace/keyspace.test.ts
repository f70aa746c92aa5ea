/** Runs the contract's suite over every backend. */
import { keyspaceVariants } from "../variants.ts";
import { overKeyspace } from "./fixture.ts";
import { dataCases } from "./data.ts";
import { watchCases } from "./watches.ts";

for (const variant of keyspaceVariants) {
  overKeyspace(variant, (test) => {
    dataCases(test);
    watchCases(test);
  });
}
