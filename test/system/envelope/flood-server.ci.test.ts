import { SERVER } from "./backends.ts";
import { testFlood } from "./flood.ts";

testFlood(SERVER);
