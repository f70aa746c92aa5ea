/**
 * Compares a mesh of real processes with as many agents of serf. The two run one after the other.
 *
 * A death is timed from the kill. A join and a broadcast are timed from the first running member that
 * reports them, so that the start of a process does not count. Traffic is read from the loopback
 * interface, so it includes all headers, and whatever else the machine sends there.
 */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../../src/base/assert.ts";
import { measureRepair } from "../../test/support/measure-repair.ts";
import { exitWithError } from "../../tools/command-line.ts";
import { formatNumber } from "../../tools/figures/rows.ts";
import type { BenchOptions } from "../options.ts";
import { cpuMs, residentBytes } from "../process-usage.ts";
import { requirePrograms } from "../programs.ts";
import { beside, type Report } from "../rounds.ts";
import { type Member, STALL_MS, type StartMember, startOurs, startSerf } from "./products.ts";

/** The gossip about the last join has ended after this time. A short run waits less. */
const SETTLE_MS = 5_000;
/** An event that has not reached all members by then counts with this time. */
const LOST_MS = 30_000;
const BROADCAST_LOST_MS = 5_000;
const DIFFERENCES = 100;

interface Figures {
  readonly times: Record<"death" | "join" | "broadcast", number[]>;
  readonly bytesPerS: number;
  readonly cpuPercent: number;
  readonly residentMiB: number;
  readonly falseDeaths: number;
}

export async function meshBench(options: BenchOptions, report: Report): Promise<void> {
  requirePrograms(["serf"]);
  if (options.processes < 2) exitWithError("a mesh needs at least 2 processes");
  const otherBytes = await loopbackBytesPerS(Math.min(1, options.seconds));
  const sides = [await measure(startOurs, options), await measure(startSerf, options)];
  const row = (what: string, unit: string, of: (side: Figures) => number[], note?: string): void =>
    report({ what, unit, ...beside("serf", sides.map(of)), note });
  for (const event of ["death", "join", "broadcast"] as const)
    row(`${options.processes} members: a ${event} reaches all`, "ms", ({ times }) => times[event]);
  const others = `before the start, other programs sent ${formatNumber(otherBytes)} bytes a second`;
  row("an idle member sends in a second", "bytes", (side) => [side.bytesPerS], others);
  row("an idle member uses", "% of a core", (side) => [side.cpuPercent]);
  row("an idle member's resident memory", "MiB", (side) => [side.residentMiB]);
  const stalls = `declared dead after ${options.rounds} stalls of ${STALL_MS / 1_000} s`;
  row(stalls, "members", (side) => [side.falseDeaths]);

  const repair = await measureRepair(options.keys, DIFFERENCES);
  report({
    what: `anti-entropy repairs ${DIFFERENCES} of ${formatNumber(repair.keys)} keys with`,
    unit: "kB",
    ours: [repair.repairBytes / 1_000],
    note: `${repair.roundTrips} round trips. The keys have ${formatNumber(repair.setBytes)} bytes`,
  });
}

async function measure(start: StartMember, options: BenchOptions): Promise<Figures> {
  const { rounds, seconds } = options;
  const seed = await start("m0", undefined);
  const all = [seed];
  await untilKnown(all);
  while (all.length < options.processes) {
    const joiner = await start(`m${all.length}`, seed.address);
    all.push(joiner);
    await untilKnown([seed, joiner]);
  }
  await untilKnown(all);
  await sleep(Math.min(SETTLE_MS, seconds * 1_000));

  const mean = (of: (pid: number) => number): number =>
    all.reduce((sum, { pid }) => sum + of(pid), 0) / all.length;
  const cpuBeforeMs = mean(cpuMs);
  const bytesPerS = (await loopbackBytesPerS(seconds)) / all.length;
  const cpuPercent = (100 * (mean(cpuMs) - cpuBeforeMs)) / (seconds * 1_000);
  const residentMiB = mean(residentBytes) / 2 ** 20;

  // The rounds that follow leave enough time for a wrong suspicion to become a death.
  for (let round = 0; round < rounds; round++) await must(all[round % all.length], "one").stall();
  await sleep(STALL_MS);

  const times: Figures["times"] = { death: [], join: [], broadcast: [] };
  const killed = new Set<string>();
  for (let round = 0; round < rounds; round++) {
    await must(all.at(-1), "a sender").broadcast(`b${round}`);
    times.broadcast.push(await spreadMs(all, `broadcast b${round}`, BROADCAST_LOST_MS));

    const victim = must(all.pop(), "a victim");
    const killedMs = performance.now();
    victim.kill();
    killed.add(`death ${victim.name}`);
    times.death.push(await spreadMs(all, `death ${victim.name}`, LOST_MS, killedMs));

    const joiner = await start(`m${options.processes + round}`, seed.address);
    times.join.push(await spreadMs(all, `join ${joiner.name}`, LOST_MS));
    all.push(joiner);
    await untilKnown([seed, joiner]);
  }
  for (const each of all) each.kill();
  const events = new Set(all.flatMap(({ seen }) => [...seen.keys()]));
  const falseDeaths = [...events].filter((each) => each.startsWith("death") && !killed.has(each));
  return { times, bytesPerS, cpuPercent, residentMiB, falseDeaths: falseDeaths.length };
}

/** Returns the time until all have reported `event`, at most `withinMs`. It counts from the first report. */
async function spreadMs(
  members: readonly Member[],
  event: string,
  withinMs: number,
  sinceMs?: number,
): Promise<number> {
  for (const endMs = performance.now() + withinMs; performance.now() < endMs; await sleep(20)) {
    const reports = members.map(({ seen }) => seen.get(event) ?? Infinity);
    const lastMs = Math.max(...reports);
    if (lastMs < Infinity) return lastMs - (sinceMs ?? Math.min(...reports));
  }
  return withinMs;
}

/** Waits until each of the members has reported all of them. A lost join waits for a full sync. */
async function untilKnown(members: readonly Member[]): Promise<void> {
  for (const { name } of members)
    if ((await spreadMs(members, `join ${name}`, 4 * LOST_MS)) === 4 * LOST_MS)
      exitWithError(`not all members have learned of ${name}`);
}

async function loopbackBytesPerS(seconds: number): Promise<number> {
  const total = (): number =>
    Number(/ lo: *(\d+)/.exec(readFileSync("/proc/net/dev", "utf8"))?.[1]);
  const before = total();
  await sleep(seconds * 1_000);
  return (total() - before) / seconds;
}
