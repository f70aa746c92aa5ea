/** Runs the transfers between two PostgreSQL servers at full size. */
import { transfersTest } from "./transfers.ts";

transfersTest(1_000, 40);
