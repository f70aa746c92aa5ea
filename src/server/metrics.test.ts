import assert from "node:assert/strict";
import { test } from "node:test";
import { registry } from "../host/meter.ts";
import { leaderChangeCounter } from "./metrics.ts";

test("[CLS-15] a member counts one leader change for each term that has a leader", async () => {
  const meter = registry();
  const count = leaderChangeCounter(meter);
  for (const [at, leaders] of [[0, 2, 2], [0], [3, 0, 3], [3]].entries())
    for (const leader of leaders) count({ leader, term: at + 1 });
  assert.match(await meter.render(), /^etcd_server_leader_changes_seen_total 3$/m);
});
