/** Starts a follower, sends it a snapshot file as its leader would, and prints its hash. */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { PeerHandler, Peers } from "../../../src/store/driver/peers.ts";
import { snapshotIndex } from "../../../src/store/driver/snapshot-files.ts";
import { until } from "../../support/until.ts";

const [directory = "", file = ""] = process.argv.slice(2);
const index = snapshotIndex(basename(file));
let handler: PeerHandler | undefined;
const peers: Peers = {
  attach: (given) => (handler = given),
  send: () => {},
  members: () => {},
  setSeedPeers: () => {},
  close: () => Promise.resolve(),
};
const driver = await openDriver({
  label: "follower",
  disk: hostDisk(directory),
  clock: hostClock,
  entropy: hostEntropy,
  procedures: procedureSet([]),
  cluster: { id: 2, name: "m2", clientUrls: [], clusterId: 1n, peers },
});
const snapshot = { index, term: 1, source: 1, config: { voters: [1], learners: [2] } };
const chunk = { snapshot, offset: 0, data: readFileSync(file), last: true };
handler?.received({ kind: "chunk", from: 1, to: 2, term: 1, ...chunk });
await until(
  () => driver.status().commitIndex === index,
  () => "the snapshot",
  180_000,
);
const reply = await new Promise((done) => driver.submit({ kind: "hash" }, undefined, done, SYSTEM));
process.stdout.write(JSON.stringify(reply));
await driver.close();
