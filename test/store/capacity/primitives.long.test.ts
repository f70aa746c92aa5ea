/** The full-store suite on a store of 1 MiB, or of 8 MiB with `--effort 6`. */
import { isFull } from "../../support/effort.ts";
import { fullStoreSuite } from "./suite.ts";

fullStoreSuite((isFull ? 8 : 1) << 20);
