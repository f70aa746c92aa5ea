/** Kills each party of a move and of a merge. The long tier covers the other changes. */
import { testHandOver } from "./kills.ts";

testHandOver("move", "kill");
testHandOver("merge", "kill");
