/** Runs the tests for priorities, revocation and handover on every backend. */
import { variants } from "../variants.ts";
import { grantedConformance } from "./priority-handover.ts";

for (const variant of variants) grantedConformance(variant);
