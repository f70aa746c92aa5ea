/** A hint tells a watch of a deletion before its commit, and only if the watch may see the key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type Bytes, EMPTY } from "../../../src/base/bytes.ts";
import type { WatchRequest } from "../../../src/contract/keyspace.ts";
import type { Procedure } from "../../../src/contract/procedure.ts";
import { Replica } from "./replica.ts";

const [key, end] = ["a" as Bytes, "b" as Bytes];
const remove: Procedure<never, void> = {
  name: "remove",
  contention: () => "",
  run: (tx) => tx.delete(key),
};
const REVOKE = { kind: "revokeRole", name: "ann", role: "ann, role 0" } as const;

/** Returns what a watch of ann gets when a procedure deletes `key` right after `before`. */
async function seenBy(request: Partial<WatchRequest>, before?: (replica: Replica) => unknown) {
  const [replica, seen] = [await Replica.open([remove]), [] as string[]];
  const settle = async (): Promise<void> => {
    for (let turn = 0; turn < 5; turn++) await nextTurn();
  };
  await replica.addUser([[{ access: "read", key, end }]], "ann");
  await replica.send({ kind: "put", key, value: EMPTY });
  replica.driver.watch(
    { key, end, hints: true, ...request },
    {
      started: () => {},
      hint: () => void seen.push("hint"),
      batch: () => seen.push("batch") > 0,
      ended: ({ code }) => void seen.push(code),
    },
    replica.as("ann"),
  );
  await settle();
  await before?.(replica);
  await replica.send({ kind: "run", procedure: remove.name, args: EMPTY });
  await settle();
  await replica.driver.close();
  return seen.filter((each) => each !== "SHUTDOWN");
}

test("[WATCH-14] a watch gets a hint only if it has asked, and only for its range", async () => {
  assert.deepEqual(await seenBy({}), ["hint", "batch"]);
  assert.deepEqual(await seenBy({ hints: undefined }), ["batch"]);
  assert.deepEqual(await seenBy({ key: "aa" as Bytes }), []);
});

test("[WATCH-14] a user without permission gets no hint, even before the revocation commits", async () => {
  const denied = ["PERMISSION_DENIED"];
  assert.deepEqual(await seenBy({ end: "c" as Bytes }), denied);
  assert.deepEqual(await seenBy({}, (replica) => replica.runAuthCommand(REVOKE)), denied);
  assert.deepEqual(await seenBy({}, (replica) => void replica.runAuthCommand(REVOKE)), denied);
});
