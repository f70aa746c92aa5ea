import { ETCD } from "./backends.ts";
import { testFlood } from "./flood.ts";

testFlood(ETCD);
