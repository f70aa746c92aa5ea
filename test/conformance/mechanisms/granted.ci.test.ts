/** Runs the suite of ownership by grant over every backend. */
import { arms } from "../variants.ts";
import { grantedConformance } from "./granted.ts";

for (const arm of arms) grantedConformance(arm);
