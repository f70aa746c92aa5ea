/** Kills and pauses each party of every kind of hand-over. */
import { CHANGES, testHandOver } from "./kills.ts";

for (const change of Object.keys(CHANGES))
  for (const how of ["kill", "pause"] as const) testHandOver(change, how);
