/**
 * The status pages: `/health`, `/livez`, `/readyz`, their individual checks, `/metrics` and
 * `/version`. All accept GET and HEAD.
 *
 * Source of the check names and output format: etcd `server/etcdserver/api/etcdhttp/health.go`.
 */
import type { Client } from "../../base/ports/network.ts";
import type { StatusResponse } from "../../contract/requests.ts";
import { VERSION } from "../../store/driver/version.ts";

/** The credentials of a request. Every page is public, but `/metrics` shows more to some users. */
export interface Caller {
  readonly authorization: string | undefined;
  readonly client: Client;
}

/** Supplies the data for the status pages. */
export interface PageSource {
  /** The etcd version to report. */
  readonly etcdVersion: string;
  status(): StatusResponse;
  metrics(caller: Caller): Promise<string>;
  /** Returns whether this member is a non-voting learner. */
  isLearner(): boolean;
  /** Returns whether this member is receiving or loading a snapshot. */
  awaitsSnapshot(): boolean;
  /** False while the server drains. */
  ready(): boolean;
  /** Performs a linearizable read, and rejects if it fails. */
  read(): Promise<void>;
}

export interface Page {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

const TEXT = "text/plain; charset=utf-8";
const JSON_TYPE = "application/json";

/** Matches etcd 3.5 and later, where `/health` includes a reason. */
const GIVES_REASON = /^(3\.([5-9]|\d\d)|[4-9])\./;

/** Returns a description of the problem, or undefined if the check passes. */
type Check = (source: PageSource) => Promise<string | undefined>;

const alwaysPasses: Check = () => Promise.resolve(undefined);
const CHECKS: Readonly<Record<string, Check>> = {
  data_corruption: (source) =>
    Promise.resolve(source.status().alarms.includes("CORRUPT") ? "alarm CORRUPT" : undefined),
  serializable_read: alwaysPasses,
  linearizable_read: (source) =>
    source.read().then(
      () => undefined,
      (error: unknown) => (error instanceof Error ? error.message : String(error)),
    ),
  non_learner: (source) =>
    Promise.resolve(source.isLearner() ? "this member is a learner" : undefined),
  snapshot: (source) =>
    Promise.resolve(source.awaitsSnapshot() ? "this member is catching up" : undefined),
  serving: (source) => Promise.resolve(source.ready() ? undefined : "draining"),
};
const LIVE = ["serializable_read"];
const READY = [
  "data_corruption",
  "serializable_read",
  "linearizable_read",
  "non_learner",
  "snapshot",
  "serving",
];

/** Returns the page at `path`, or undefined if there is none. */
export async function pageAt(
  path: string,
  query: URLSearchParams,
  source: PageSource,
  caller: Caller,
): Promise<Page | undefined> {
  const [, root = "", one, ...more] = path.split("/");
  const names = root === "livez" ? LIVE : root === "readyz" ? READY : undefined;
  if (names === undefined)
    return Object.hasOwn(PAGES, path) ? await PAGES[path]?.(source, query, caller) : undefined;
  if (one === undefined) return await runChecks(names, source, query.has("verbose"));
  return names.includes(one) && more.length === 0
    ? await runChecks([one], source, query.has("verbose"))
    : undefined;
}

/** Returns whether `/readyz` passes. */
export async function isReady(source: PageSource): Promise<boolean> {
  return (await runChecks(READY, source, false)).status === 200;
}

async function runChecks(
  names: readonly string[],
  source: PageSource,
  verbose: boolean,
): Promise<Page> {
  const found = await Promise.all(
    names.map(async (name) => ({ name, problem: await CHECKS[name]?.(source) })),
  );
  const lines = found.map(({ name, problem }) =>
    problem === undefined ? `[+]${name} ok\n` : `[-]${name} failed: ${problem}\n`,
  );
  if (found.some(({ problem }) => problem !== undefined))
    return { status: 503, type: TEXT, body: `${lines.join("")}not ok\n` };
  return { status: 200, type: TEXT, body: verbose ? `${lines.join("")}ok\n` : "ok\n" };
}

const PAGES: Readonly<
  Record<
    string,
    (source: PageSource, query: URLSearchParams, caller: Caller) => Page | Promise<Page>
  >
> = {
  "/health": (source, query) => {
    const excluded = query.getAll("exclude");
    const status = source.status();
    const alarms = status.alarms.filter((kind) => !excluded.includes(kind));
    // With `serializable=true`, the probe checks only this process, so it must pass without a
    // leader.
    const isServing = status.leader !== 0n || query.get("serializable") === "true";
    // A full store stays in service, because it needs its workers to drain.
    const healthy = source.ready() && isServing && !alarms.includes("CORRUPT");
    const alarm = alarms.length === 0 ? "" : `ALARM ${alarms.join(",")}`;
    const reason = isServing ? alarm : "RAFT NO LEADER";
    const health = String(healthy);
    return {
      status: healthy ? 200 : 503,
      type: JSON_TYPE,
      body: `${JSON.stringify(GIVES_REASON.test(source.etcdVersion) ? { health, reason } : { health })}\n`,
    };
  },
  "/metrics": async (source, _query, caller) => ({
    status: 200,
    type: "text/plain; version=0.0.4; charset=utf-8",
    body: await source.metrics(caller),
  }),
  "/version": ({ etcdVersion }) => ({
    status: 200,
    type: JSON_TYPE,
    body: `${JSON.stringify({
      etcdserver: etcdVersion,
      etcdcluster: etcdVersion.replace(/\d+$/, "0"),
      quorate: VERSION,
      pid: process.pid,
    })}\n`,
  }),
};
