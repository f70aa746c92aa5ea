/** Runs the suite of ownership by grant over every backend. */
import { variants } from "../variants.ts";
import { grantedConformance } from "./granted.ts";

for (const variant of variants) grantedConformance(variant);
