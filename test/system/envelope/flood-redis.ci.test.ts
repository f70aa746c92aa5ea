import { REDIS } from "./backends.ts";
import { testFlood } from "./flood.ts";

testFlood(REDIS);
