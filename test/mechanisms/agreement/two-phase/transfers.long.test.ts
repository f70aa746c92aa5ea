/** Runs the transfers between two PostgreSQL servers. `--effort 6` runs them at full size. */
import { isFull } from "../../../support/effort.ts";
import { transfersTest } from "./transfers.ts";

transfersTest(isFull ? 1_000 : 300, isFull ? 40 : 16);
