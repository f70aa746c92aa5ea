/** The full-store suite on a store of 8 MiB. */
import { fullStoreSuite } from "./suite.ts";

fullStoreSuite(8 << 20);
