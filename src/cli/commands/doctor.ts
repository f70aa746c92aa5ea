/**
 * `quorate doctor` checks whether this machine is fit to run a server, and suggests fixes.
 *
 * Invariants:
 * - I1 The command leaves no files behind and changes nothing.
 * - I2 Timing checks run sequentially, so that they do not disturb each other.
 */
import { printChecks, type Check } from "../doctor/check.ts";
import { checkPort } from "../doctor/port-check.ts";
import {
  checkClock,
  checkEventLoop,
  checkHeap,
  checkNodeVersion,
  checkOpenFiles,
} from "../doctor/process-checks.ts";
import { checkFilesystem, checkFlushLatency, nearestExisting } from "../doctor/storage-checks.ts";
import type { Context } from "../context.ts";
import type { ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { doctor, isEtcd } from "./etcd-restore.ts";

export async function run(
  context: Context,
  _operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const { environment, terminal } = context;
  if (flags.text("url") && isEtcd(context)) return await doctor(context);
  const directory = flags.text("data-dir") ?? environment["QUORATE_DATA_DIR"] ?? "./.quorate";
  const listen = flags.text("listen") ?? environment["QUORATE_LISTEN"] ?? "127.0.0.1:2379";
  const place = nearestExisting(directory);
  const checks: readonly Check[] = [
    checkNodeVersion(process.version),
    checkHeap(),
    await checkOpenFiles(),
    await checkFilesystem(place),
    await checkFlushLatency(place),
    await checkClock(),
    await checkEventLoop(),
    await checkPort(listen),
  ];
  return await printChecks(terminal, checks);
}
