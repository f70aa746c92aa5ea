/** Tests the tracking of leaders by term. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberState } from "../../store/driver/api.ts";
import { LeaderTerms } from "./leader-terms.ts";

function standing(role: MemberState["role"], term: number): MemberState {
  const leader = role === "leader" ? 1 : 0;
  return {
    id: 1,
    identity: "",
    role,
    term,
    leader,
    isRepairing: false,
    awaitsSnapshot: false,
  };
}

test("[SIM-LEAD-1] two leaders in one term are a violation; a leader in a new term counts as a change", () => {
  const found: string[] = [];
  const leaderTerms = new LeaderTerms((rule) => found.push(rule));
  leaderTerms.recordRole("a", standing("follower", 1));
  assert.equal(leaderTerms.changes, 0);
  for (const term of [2, 2, 5]) leaderTerms.recordRole("a", standing("leader", term));
  leaderTerms.recordRole("b", standing("candidate", 6));
  assert.equal(leaderTerms.changes, 1);
  leaderTerms.recordRole("b", standing("leader", 7));
  assert.deepEqual([leaderTerms.changes, found], [2, []]);
  leaderTerms.recordRole("b", standing("leader", 5));
  assert.deepEqual(found, ["SIM-LEAD-1"]);
});
