/** Kills and pauses each party of every kind of hand-over. The CI tier has the kills of a move. */
import { CHANGES, testHandOver } from "./kills.ts";

for (const change of Object.keys(CHANGES))
  for (const how of ["kill", "pause"] as const)
    if (change !== "move" || how !== "kill") testHandOver(change, how);
