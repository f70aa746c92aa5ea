import { POSTGRES } from "./backends.ts";
import { testFlood } from "./flood.ts";

testFlood(POSTGRES);
