/** Runs the suite of locks on several names and of circles of waiting over every backend. */
import { variants } from "../variants.ts";
import { locksConformance } from "./locks.ts";

for (const variant of variants) locksConformance(variant);
