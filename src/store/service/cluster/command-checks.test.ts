import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../base/errors.ts";
import type { PeerAddress } from "../../driver/peers.ts";
import { statusOf } from "../../../server/grpc/etcd-statuses.ts";
import { checkRemove } from "./command-checks.ts";

function members(count: number, others: Partial<PeerAddress> = {}): readonly PeerAddress[] {
  const member = (id: number): PeerAddress => {
    const [peerUrls, clientUrls] = [[`http://h:${id}`], [`quorate://h:${id}`]];
    return { id, name: `m${id}`, peerUrls, clientUrls, learner: false, identity: "", ...others };
  };
  return Array.from({ length: count }, (_, at) => member(at + 1));
}

/**
 * Checks whether member `id` can be removed from a cluster of `count` members. Only the members in
 * `reached` are reachable. Returns the reason for the refusal, or undefined if the removal is
 * allowed.
 */
function refusal(count: number, id: number, reached: readonly number[]): unknown {
  return checkRemove(id, members(count), (each) => reached.includes(each))?.details?.["reason"];
}

test("[CLS-9] a voter that the quorum needs cannot be removed, but an unreachable voter can", () => {
  assert.equal(refusal(3, 2, [1, 2, 3]), undefined);
  assert.equal(refusal(3, 2, [2, 3]), "unhealthy");
  assert.equal(refusal(3, 1, [2, 3]), undefined);
  assert.equal(refusal(2, 2, [1, 2]), undefined);
  assert.equal(refusal(4, 4, [1, 2, 4]), undefined);
  assert.equal(refusal(4, 4, [1, 4]), "unhealthy");
  assert.equal(refusal(5, 5, [1, 2, 3, 5]), undefined);
  assert.equal(refusal(5, 5, [1, 2, 5]), "unhealthy");
  assert.equal(refusal(5, 4, [1, 2, 5]), undefined);
});

test("[CLS-9] a learner can always be removed, and notEnoughStarted takes precedence over unhealthy", () => {
  const learner = members(3).map((each) => ({ ...each, learner: each.id === 3 }));
  assert.equal(
    checkRemove(3, learner, () => false),
    undefined,
  );
  const unstarted = checkRemove(1, members(3, { name: "" }), () => false);
  assert.equal(unstarted?.details?.["reason"], "notEnoughStarted");
});

test("[CLU-2] a removal that would lose the quorum maps to etcd's unhealthy cluster error", () => {
  const refused =
    checkRemove(2, members(3), (id) => id !== 1) ?? assert.fail("the removal was allowed");
  const { code, message } = statusOf(new QuorateError(refused));
  assert.deepEqual([code, message], [14, "etcdserver: unhealthy cluster"]);
});
