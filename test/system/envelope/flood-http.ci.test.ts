import { HTTP } from "./backends.ts";
import { testFlood } from "./flood.ts";

testFlood(HTTP);
