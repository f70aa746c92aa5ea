/** Kills each party of a move. The long tier covers the other changes. */
import { testHandOver } from "./kills.ts";

testHandOver("move", "kill");
