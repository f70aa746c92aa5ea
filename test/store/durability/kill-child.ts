/**
 * A child process that writes to a data directory until it is killed. It first reports the
 * recovered state. Then it reports each acknowledgement with a synchronous write to stdout.
 *
 * Arguments: the directory, the sequence number to retry (0 for none), and the last sequence number
 * that got a reply.
 */
import { writeSync } from "node:fs";
import { utf8 } from "../../../src/base/bytes.ts";
import { encodeArgs, decodeData } from "../../../src/contract/json-data.ts";
import { procedureSet, type Procedure } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request, Response } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { CALLER, KEYS, type KillReport } from "./kill-report.ts";
import { count } from "../../support/cluster/write-workload.ts";

const IN_FLIGHT = 32;

function emit(report: KillReport): void {
  writeSync(1, `${JSON.stringify(report)}\n`);
}

function send(driver: Driver, request: Request, caller?: CallerStamp): Promise<Response> {
  return new Promise((resolve, reject) => {
    driver.submit(request, caller, (reply: Reply) => {
      if (reply.ok) resolve(reply.response);
      else reject(new Error(`${request.kind}: ${reply.failure.code} ${reply.failure.what}`));
    });
  });
}

async function numberOf(driver: Driver, key: string): Promise<number> {
  const found = await send(driver, { kind: "range", key: utf8(key) });
  return "kvs" in found ? Number(found.kvs[0]?.value ?? "0") : Number.NaN;
}

async function increment(driver: Driver, sequence: number): Promise<void> {
  emit({ kind: "sending", sequence });
  const stamp = { id: CALLER, sequence, firstUnacked: sequence };
  const response = await send(
    driver,
    { kind: "run", procedure: count.name, args: encodeArgs({ key: "count" }, count.name) },
    stamp,
  );
  emit({
    kind: "counted",
    sequence,
    result: "result" in response ? Number(decodeData(response.result)) : Number.NaN,
  });
}

/**
 * Retries the command that was in flight when the previous process was killed. Then reports the
 * recovered state. Returns the number of the latest write that survived.
 */
async function report(driver: Driver, repeat: number): Promise<number> {
  await send(driver, { kind: "callerOpen", id: CALLER });
  if (repeat > 0) await increment(driver, repeat);
  const numbers: Record<string, number> = {};
  for (const key of [...KEYS, "left", "right", "count"]) numbers[key] = await numberOf(driver, key);
  const leases = await send(driver, { kind: "leases" });
  const ids = "ids" in leases ? leases.ids.map(Number) : [];
  emit({ kind: "found", revision: driver.status().revision, numbers, leases: ids });
  return Math.max(0, ...KEYS.map((key) => numbers[key] ?? 0), numbers["left"] ?? 0, ...ids);
}

async function write(driver: Driver, number: number): Promise<void> {
  const value = utf8(String(number).padEnd(number % 700, " "));
  if (number % 16 === 0) {
    await send(driver, { kind: "leaseGrant", id: BigInt(number), ttlMs: 1e9 });
    return emit({ kind: "granted", number });
  }
  if (number % 4 === 0) {
    const puts = ["left", "right"].map((key) => ({ kind: "put" as const, key: utf8(key), value }));
    await send(driver, { kind: "txn", compare: [], success: puts, failure: [] });
    return emit({ kind: "put", key: "left", number });
  }
  const key = KEYS[number % KEYS.length] as string;
  const response = await send(driver, { kind: "put", key: utf8(key), value });
  emit({ kind: "put", key, number, revision: response.revision });
}

const [directory = "", repeat = "0", answered = "0"] = process.argv.slice(2);
const driver = await openDriver({
  disk: hostDisk(directory),
  clock: hostClock,
  entropy: hostEntropy,
  procedures: procedureSet([count as Procedure<never, unknown>]),
  label: "killed node",
  segmentBytes: 64 << 10,
  snapshotLogBytes: 160 << 10,
});
driver.onStopped((reason) => {
  console.error(reason);
  process.exit(1);
});

let next = (await report(driver, Number(repeat))) + 1;
let sequence = Math.max(Number(repeat), Number(answered)) + 1;
const writer = async (): Promise<never> => {
  for (;;) await write(driver, next++);
};
const counter = async (): Promise<never> => {
  for (;;) await increment(driver, sequence++);
};
await Promise.all([counter(), ...Array.from({ length: IN_FLIGHT }, writer)]);
