/** Runs one example with real processes. `examples.ci.test.ts` runs the others. */
import { testBriefly } from "./run.ts";

testBriefly("payments");
