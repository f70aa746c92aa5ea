/**
 * `quorate top` shows the server's load live. Each update sends one status request, explains the
 * first queues, and reads `/metrics` if available.
 *
 * Invariants:
 * - I1 In a terminal, the command redraws one screen and restores the previous content on exit.
 *   Otherwise it prints one line per update.
 * - I2 In a terminal, the command shows an error and keeps polling if the server becomes
 *   unreachable.
 */
import type { StatusResponse } from "../../contract/requests.ts";
import { QuorateError } from "../../base/errors.ts";
import { sleep } from "../../base/ports/clock.ts";
import { urlOf } from "../../backends/remote/endpoints.ts";
import { hostClock } from "../../host/clock.ts";
import { parseServerUrl, redactUrl } from "../../sdk/address.ts";
import type { Primitives } from "../../sdk/quorate.ts";
import { callOptions, type Context, withPrimitives } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { escapeText } from "../explain-format.ts";
import { formatSize } from "./status.ts";

const SCREEN = {
  enter: "\x1b[?1049h\x1b[?25l",
  leave: "\x1b[?25h\x1b[?1049l",
  redraw: "\x1b[H\x1b[J",
};
const BAR_WIDTH = 30;
const QUEUES_MAX = 10;

interface Sample {
  readonly atMs: number;
  readonly status: StatusResponse;
  readonly roundTripMs: number;
  readonly metrics: ReadonlyMap<string, number>;
  readonly queues: Stats["queues"];
}

/** The values shown in one refresh of `quorate top`. Also the shape of the JSON output. */
interface Stats {
  readonly revision: number;
  readonly revisionsPerS: number;
  readonly flushesPerS: number | undefined;
  readonly flushMs: number | undefined;
  readonly keys: number;
  readonly bytes: number;
  readonly quotaBytes: number;
  readonly leases: number;
  readonly watchers: number;
  readonly connections: number | undefined;
  readonly loopLagP99Ms: number | undefined;
  readonly residentBytes: number | undefined;
  readonly roundTripMs: number;
  readonly alarms: readonly string[];
  /** A summary of each of the first `QUEUES_MAX` queues, by name. */
  readonly queues: Readonly<Record<string, string>>;
}

export async function run(
  context: Context,
  _operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const everyMs = flags.delayMs("every-ms", 50) ?? 1_000;
  const updates = flags.integer("updates", 1) ?? Infinity;
  const live = process.stdout.isTTY && context.terminal.format === "table";
  return await withPrimitives(context, async (q) => {
    if (live) process.stdout.write(SCREEN.enter);
    try {
      let before: Sample | undefined;
      for (let at = 0; at < updates && !context.interrupt.aborted; at++) {
        if (at > 0) await sleep(hostClock, everyMs, context.interrupt);
        if (context.interrupt.aborted) break;
        before = await show(context, q, before, live);
      }
    } finally {
      if (live) process.stdout.write(SCREEN.leave);
    }
    return EXIT.ok;
  });
}

async function show(
  context: Context,
  q: Primitives,
  before: Sample | undefined,
  live: boolean,
): Promise<Sample | undefined> {
  try {
    const now = await takeSample(context, q);
    const stats = computeStats(before, now);
    if (live)
      process.stdout.write(SCREEN.redraw + formatScreen(redactUrl(context.url), now.status, stats));
    else if (context.terminal.format === "json") context.terminal.json(stats);
    else context.terminal.line(formatLine(stats));
    return now;
  } catch (error) {
    if (!QuorateError.is(error) || context.interrupt.aborted || !live) throw error;
    process.stdout.write(`${SCREEN.redraw}${error.message}\n`);
    return undefined;
  }
}

async function takeSample(context: Context, q: Primitives): Promise<Sample> {
  const sentAt = performance.now();
  const status = await q.commitment.keyspace.call({ kind: "status" }, callOptions(context));
  const atMs = performance.now();
  const [metrics, queues] = await Promise.all([fetchMetrics(context), readQueues(context, q)]);
  return { atMs, status, roundTripMs: atMs - sentAt, metrics, queues };
}

/** Returns no queues to a user who may not list them. */
async function readQueues(context: Context, q: Primitives): Promise<Stats["queues"]> {
  const queues: (readonly [string, string])[] = [];
  try {
    const listed = q.list({ kind: "queue", limit: QUEUES_MAX, ...callOptions(context) });
    for await (const { name, summary, trouble } of listed)
      queues.push([name, trouble === undefined ? summary : `${summary} (! ${trouble})`]);
  } catch (error) {
    if (!QuorateError.is(error, "PERMISSION_DENIED")) throw error;
  }
  return Object.fromEntries(queues);
}

/** Fetches the server's metrics. Returns an empty map if they are unavailable. */
async function fetchMetrics({ url, timeoutMs }: Context): Promise<ReadonlyMap<string, number>> {
  if (!url.startsWith("quorate://")) return new Map();
  try {
    const [server, ...others] = parseServerUrl(url).addresses.flatMap(urlOf);
    // With several addresses, the metrics could describe another member than the status does.
    if (server === undefined || others.length > 0) return new Map();
    const page = `${server.replace("quorate", "http")}/metrics`;
    const response = await fetch(page, { signal: AbortSignal.timeout(timeoutMs) });
    const lines = (await response.text()).split("\n").filter((each) => /^\w/.test(each));
    return new Map(lines.map((each) => [each.split(" ")[0] ?? "", Number(each.split(" ")[1])]));
  } catch {
    return new Map();
  }
}

function computeStats(before: Sample | undefined, now: Sample): Stats {
  const { status, metrics, roundTripMs } = now;
  const elapsedS = before === undefined ? 0 : (now.atMs - before.atMs) / 1_000;
  const delta = (name: string): number | undefined => {
    const value = metrics.get(name);
    return value === undefined ? undefined : value - (before?.metrics.get(name) ?? value);
  };
  const flushes = delta("quorate_log_flush_seconds_count");
  const flushSeconds = delta("quorate_log_flush_seconds_sum");
  const native = metrics.get("quorate_connections");
  return {
    revision: status.revision,
    revisionsPerS:
      rate(status.revision - (before?.status.revision ?? status.revision), elapsedS) ?? 0,
    flushesPerS: rate(flushes, elapsedS),
    flushMs:
      flushes === undefined || flushSeconds === undefined || flushes === 0
        ? undefined
        : round((1_000 * flushSeconds) / flushes),
    keys: status.keys,
    bytes: status.bytes,
    quotaBytes: status.quotaBytes,
    leases: status.leases,
    watchers: status.watchers,
    connections:
      native === undefined ? undefined : native + (metrics.get("quorate_grpc_connections") ?? 0),
    loopLagP99Ms: mapDefined(metrics.get("quorate_event_loop_lag_p99_seconds"), (s) =>
      round(s * 1_000),
    ),
    residentBytes: metrics.get("process_resident_memory_bytes"),
    roundTripMs: round(roundTripMs),
    alarms: status.alarms,
    queues: now.queues,
  };
}

function rate(delta: number | undefined, elapsedS: number): number | undefined {
  return mapDefined(delta, (count) => (elapsedS === 0 ? 0 : Math.round(count / elapsedS)));
}

function mapDefined<T>(value: number | undefined, of: (value: number) => T): T | undefined {
  return value === undefined ? undefined : of(value);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}

function formatScreen(url: string, { version, term, time }: StatusResponse, stats: Stats): string {
  const rows: readonly (readonly [string, string | undefined])[] = [
    ["revisions", `${stats.revisionsPerS}/s, now at ${stats.revision}`],
    [
      "flushes",
      mapDefined(stats.flushesPerS, (count) => `${count}/s${formatFlush(stats.flushMs)}`),
    ],
    ["round trip", `${stats.roundTripMs} ms`],
    ["loop lag", mapDefined(stats.loopLagP99Ms, (ms) => `${ms} ms (p99)`)],
    ["keys", String(stats.keys)],
    ["store", formatBar(stats.bytes, stats.quotaBytes)],
    ["memory", mapDefined(stats.residentBytes, formatSize)],
    ["leases", String(stats.leases)],
    ["watchers", String(stats.watchers)],
    ["connections", mapDefined(stats.connections, String)],
    ["alarms", stats.alarms.length === 0 ? "none" : stats.alarms.join(", ")],
    ...Object.entries(stats.queues).map(
      ([name, state]) => ["queue", escapeText(`${name}: ${state}`)] as const,
    ),
  ];
  const shown = rows.flatMap(([name, text]) =>
    text === undefined ? [] : [`  ${name.padEnd(12)}${text}`],
  );
  const head = `${url}   version ${version}   term ${term}   ${new Date(time).toISOString()}`;
  return `${head}\n\n${shown.join("\n")}\n\n  ^C ends\n`;
}

function formatFlush(ms: number | undefined): string {
  return ms === undefined ? "" : `, ${ms} ms each`;
}

function formatBar(bytes: number, quota: number): string {
  if (quota === 0) return formatSize(bytes);
  const filled = Math.min(BAR_WIDTH, Math.round((BAR_WIDTH * bytes) / quota));
  return `[${"#".repeat(filled)}${".".repeat(BAR_WIDTH - filled)}] ${formatSize(bytes)} of ${formatSize(quota)}`;
}

function formatLine(stats: Stats): string {
  return Object.entries(stats)
    .filter(([name, value]) => value !== undefined && name !== "queues")
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(" ");
}
