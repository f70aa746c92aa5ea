/** Computes and formats the status of a local cluster. */
import type { ProcessState, MemberProcess } from "./processes.ts";
import { urlOf } from "./plan.ts";

/** The status of one member. The metrics are absent if the member did not respond. */
export interface MemberStatus {
  readonly name: string;
  readonly url: string;
  readonly pid: number | undefined;
  readonly condition: ProcessState;
  readonly role?: "leader" | "follower" | undefined;
  readonly term?: number | undefined;
  readonly applied?: number | undefined;
  /** The number of log entries by which this member trails the most up-to-date member. */
  readonly behind?: number | undefined;
  readonly requestsPerS?: number | undefined;
  readonly said?: string | undefined;
}

/** The metrics that one member reported. */
export interface MemberMetrics {
  readonly isLeader: boolean;
  readonly term: number;
  readonly applied: number;
  /** The number of requests since the member started. */
  readonly requests: number;
  readonly atMs: number;
}

export function computeStatuses(
  members: readonly MemberProcess[],
  metrics: ReadonlyMap<string, MemberMetrics>,
  before: ReadonlyMap<string, MemberMetrics>,
): readonly MemberStatus[] {
  const last = Math.max(0, ...[...metrics.values()].map(({ applied }) => applied));
  return members.map(({ plan, pid, condition, stderr }) => {
    const { name } = plan;
    const shown = { name, url: urlOf(plan), pid, condition };
    const now = metrics.get(name);
    if (now === undefined) return { ...shown, said: condition === "ended" ? stderr : undefined };
    const { isLeader, term, applied } = now;
    const role = isLeader ? "leader" : "follower";
    return {
      ...shown,
      role,
      term,
      applied,
      behind: last - applied,
      requestsPerS: rateOf(now, before.get(name)),
    };
  });
}

function rateOf(now: MemberMetrics, before: MemberMetrics | undefined): number | undefined {
  // A lower count means that the member has restarted.
  if (before === undefined || now.requests < before.requests) return undefined;
  const seconds = (now.atMs - before.atMs) / 1_000;
  return seconds > 0 ? Math.round((now.requests - before.requests) / seconds) : undefined;
}

/** Formats the status of all members as one line. */
export function formatLine(statuses: readonly MemberStatus[]): string {
  return statuses
    .map(({ name, condition, role, term, applied }) =>
      role === undefined
        ? `${name}=${condition}`
        : `${name}=${role} term=${term} applied=${applied}`,
    )
    .join("  ");
}

const HEAD = ["", "member", "url", "pid", "state", "term", "applied", "behind", "requests/s"];
const WIDTHS = [2, 8, 28, 8, 10, 6, 12, 8, 12];

/** Formats the full-screen view and marks the selected member. */
export function formatScreen(statuses: readonly MemberStatus[], selected: number): string {
  const rows = statuses.map((status, at) => {
    const { name, url, pid, condition, role, term, applied, behind, requestsPerS } = status;
    const state = condition === "running" ? (role ?? "no reply") : condition;
    const figures = [term, applied, behind, requestsPerS].map((each) => String(each ?? ""));
    return [at === selected ? ">" : "", name, url, String(pid ?? ""), state, ...figures];
  });
  const text = [HEAD, ...rows].map((cells) =>
    cells
      .map((cell, at) => cell.padEnd(WIDTHS[at] ?? 0))
      .join("")
      .trimEnd(),
  );
  const messages = statuses.flatMap((status) =>
    status.said ? [`${status.name}: ${status.said.split("\n").at(-1)}`] : [],
  );
  const all = statuses.map(({ url }) => url.replace("quorate://", "")).join(",");
  return `${[
    ...text,
    "",
    ...messages,
    `  quorate status --url quorate://${all}`,
    "",
    `  1-${statuses.length} select   k kill or start   s pause or resume   q or ^C quit`,
  ].join("\n")}\n`;
}
