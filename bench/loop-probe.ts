/**
 * A probe that is loaded into a server under test with `node --expose-gc --import`. It measures the
 * longest task (the longest gap between two event-loop turns) and the memory in use after garbage
 * collection (GC).
 *
 * A task's duration excludes GC and time spent waiting for a core. The waiting time comes from
 * Linux's schedstat. GC time comes from a sampling profiler, because nothing else reports
 * incremental GC steps. The duration is the smaller of two estimates:
 * - the thread's CPU time, multiplied by the share of samples outside GC
 * - the wall-clock time, minus the larger of GC time and waiting time
 *
 * The parent process starts and ends each measurement. If the process exits during a measurement,
 * the result is written to the file named by PROBE_FILE.
 */
import { openSync, readSync, writeFileSync } from "node:fs";
import { Session, type Profiler } from "node:inspector";

/** A message from the parent process. */
export type ProbeRequest = "begin" | "end" | "memory";

/** The longest event-loop task of a phase. */
export interface LongestTask {
  /** The task's duration, excluding garbage collection and time spent waiting for a core. */
  readonly longestMs: number;
  readonly wallMs: number;
  /** The number of tasks longer than 10 ms, measured in the same way as `longestMs`. */
  readonly overTen: number;
  /** The share of profiler samples that were taken during garbage collection. */
  readonly collecting: number;
}

export interface ProbeMemory {
  readonly heapBytes: number;
  /** Buffers outside the heap. */
  readonly externalBytes: number;
}

interface Gap {
  readonly start: number;
  readonly end: number;
  readonly thread: ThreadTime;
}
/** The main thread's times in ms. Without schedstat, `ran` is Infinity and `waited` is 0. */
interface ThreadTime {
  readonly ran: number;
  /** The time that the thread was runnable but had no core. */
  readonly waited: number;
}
/** A profiler sample. `at` uses the clock of `performance.now()`. */
interface Sample {
  readonly at: number;
  readonly ms: number;
  readonly collection: boolean;
}

/** The interval between two turns of an idle event loop. */
const TURN_MS = 1;
/** A gap between two event-loop turns is not recorded if it is shorter than this. */
const GAP_MS = 3;
const SAMPLE_US = 1_000;

let gaps: Gap[] = [];
let isMeasuring = false;
let last = 0;
let lastThread: ThreadTime = { ran: 0, waited: 0 };
let timer: NodeJS.Timeout | undefined;
const schedstat = tryOpen("/proc/self/schedstat");
const stat = Buffer.alloc(96);
const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.setSamplingInterval", { interval: SAMPLE_US });

function tryOpen(path: string): number | undefined {
  try {
    return openSync(path, "r");
  } catch {
    return undefined;
  }
}

function threadTime(): ThreadTime {
  if (schedstat === undefined) return { ran: Infinity, waited: 0 };
  const length = readSync(schedstat, stat, 0, stat.length, 0);
  const [ran, waited] = stat.toString("latin1", 0, length).split(" ");
  return { ran: Number(ran) / 1e6, waited: Number(waited) / 1e6 };
}

function recordTurn(): void {
  const now = performance.now();
  const thread = threadTime();
  const { ran, waited } = lastThread;
  const spent = {
    ran: schedstat === undefined ? Infinity : thread.ran - ran,
    waited: thread.waited - waited,
  };
  if (now - last > GAP_MS) gaps.push({ start: last, end: now, thread: spent });
  last = now;
  lastThread = thread;
}

function begin(): void {
  if (isMeasuring) stopProfile();
  session.post("Profiler.start");
  gaps = [];
  isMeasuring = true;
  last = performance.now();
  lastThread = threadTime();
  timer ??= setInterval(recordTurn, TURN_MS).unref();
}

/**
 * Stops the profiler and returns its samples. The callback runs synchronously, because the
 * inspector session is on this thread.
 */
function stopProfile(): readonly Sample[] {
  let found: Profiler.Profile | undefined;
  session.post("Profiler.stop", (_error, { profile }) => {
    found = profile;
  });
  if (found === undefined) return [];
  const collector = found.nodes.find(
    ({ callFrame }) => callFrame.functionName === "(garbage collector)",
  );
  const originMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();
  let at = found.startTime / 1_000 - originMs;
  const { timeDeltas = [] } = found;
  return (found.samples ?? []).map((id, index) => {
    const ms = (timeDeltas[index] ?? 0) / 1_000;
    at += ms;
    return { at, ms, collection: id === collector?.id };
  });
}

function end(): LongestTask {
  isMeasuring = false;
  recordTurn();
  clearInterval(timer);
  timer = undefined;
  const samples = stopProfile();
  let first = 0;
  const lengths = gaps.map((gap) => {
    while ((samples[first]?.at ?? Infinity) < gap.start) first++;
    let [all, collections, collectionMs] = [0, 0, 0];
    for (let at = first; (samples[at]?.at ?? Infinity) <= gap.end; at++) {
      const { ms, collection } = samples[at] as Sample;
      all++;
      if (!collection) continue;
      collections++;
      collectionMs += ms;
    }
    const { ran, waited } = gap.thread;
    const working = all === 0 ? 1 : 1 - collections / all;
    const byWall = gap.end - gap.start - Math.max(collectionMs, waited);
    return Math.max(0, Math.min(ran * working, byWall));
  });
  return {
    longestMs: longest(lengths),
    wallMs: longest(gaps.map((gap) => gap.end - gap.start)),
    overTen: lengths.filter((ms) => ms > 10).length,
    collecting: samples.filter(({ collection }) => collection).length / Math.max(1, samples.length),
  };
}

function longest(lengths: readonly number[]): number {
  return lengths.reduce((most, each) => Math.max(most, each), 0);
}

function measureMemory(): ProbeMemory {
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return { heapBytes: heapUsed, externalBytes: external };
}

process.on("message", (request: ProbeRequest) => {
  if (request === "begin") begin();
  else process.send?.(request === "memory" ? measureMemory() : end());
});
process.channel?.unref();
process.once("exit", () => {
  const file = process.env["PROBE_FILE"];
  if (isMeasuring && file !== undefined) writeFileSync(file, JSON.stringify(end()));
});
