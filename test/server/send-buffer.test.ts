/** Tests a connection whose send buffer is full after every write, as on a slow link. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { type Procedure, procedureSet } from "../../src/contract/procedure.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { openDriver } from "../../src/store/driver/driver.ts";
import type { ServiceConnection } from "../../src/store/service/connection.ts";
import { upTo } from "../support/shorthands.ts";
import { cutNetwork, flushNetwork, openClient } from "./cut-network.ts";

const LARGE: Procedure<null, string> = {
  name: "test/large/read@1",
  contention: () => "",
  run: () => "x".repeat(1 << 20),
};

test("[SEND-ENVELOPE] a read gets its turn among a steady stream of large results", async () => {
  const procedures = procedureSet([LARGE]);
  const ports = { clock: hostClock, entropy: hostEntropy };
  const driver = await openDriver({ ...ports, procedures, label: "memory:" });
  let connection: ServiceConnection | undefined;
  let isFull = false;
  const accept = (each: ServiceConnection): void => void (connection = each);
  const network = cutNetwork(driver, () => Infinity, { isFull: () => isFull }, accept);
  const keyspace = await openClient(network);
  await keyspace.run(LARGE, null);

  isFull = true;
  const callers = upTo(6).map(async () => {
    while (isFull) await keyspace.run(LARGE, null);
  });
  await flushNetwork();
  let hasRead = false;
  const read = keyspace.call({ kind: "range", key: utf8("key") }).then(() => (hasRead = true));
  for (const _ of upTo(8)) {
    await flushNetwork();
    connection?.drained();
  }
  const hasReadInTime = hasRead;

  isFull = false;
  connection?.drained();
  await Promise.all([read, ...callers]);
  await keyspace.close();
  await driver.close();
  assert.equal(hasReadInTime, true);
});
