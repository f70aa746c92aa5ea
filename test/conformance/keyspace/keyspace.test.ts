/** Runs the contract's suite over every backend. */
import { keyspaceArms } from "../variants.ts";
import { overKeyspace } from "./fixture.ts";
import { dataCases } from "./data.ts";
import { watchCases } from "./watches.ts";

for (const arm of keyspaceArms) {
  overKeyspace(arm, (test) => {
    dataCases(test);
    watchCases(test);
  });
}
