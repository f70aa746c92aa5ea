/**
 * Chooses the names and ports of a local cluster's members. The plan is saved in the data
 * directory, because the members' URLs must not change between runs.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { fail } from "../../base/errors.ts";
import { makeDirectory } from "../../host/make-directory.ts";

/** One member of the cluster. */
export interface MemberPlan {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
  /** The port on which the member listens for peers if a proxy listens on `peerPort`. */
  readonly proxiedPort?: number;
  /** Whether the member serves the etcd API in this run. It is not saved. */
  readonly etcdApi?: boolean;
}

const FILE = "up.json";
const HOST = "127.0.0.1";
/** The client ports of etcd's own local cluster. Further members get any free port. */
const DEFAULT_PORTS = [2_379, 22_379, 32_379];
/** The maximum number of members that `quorate up` starts. */
export const NODES_MAX = 9;

/**
 * Loads the plan from `directory`, or creates a plan with `nodes` members. Throws CONFIG
 * (definite).
 */
export async function loadOrCreatePlan(
  directory: string,
  nodes: number | undefined,
): Promise<readonly MemberPlan[]> {
  const before = read(directory);
  if (before !== undefined && (nodes ?? before.length) !== before.length)
    throw fail("CONFIG", {
      object: `cluster in ${directory}`,
      what: `has ${before.length} members, not ${nodes}`,
      remedy: "Leave out --nodes, or give another --data-dir.",
    });
  if (before !== undefined)
    return before.map((each) => ({ ...each, dataDir: join(directory, each.name) }));
  const count = nodes ?? 3;
  const plan: MemberPlan[] = [];
  for (let at = 0; at < count; at++) {
    const preferred = DEFAULT_PORTS[at];
    const [clientPort, peerPort] = [
      await findFreePort(preferred, plan),
      await findFreePort(preferred && preferred + 1, plan),
    ];
    const name = `m${at + 1}`;
    plan.push({ name, clientPort, peerPort, dataDir: join(directory, name) });
  }
  await makeDirectory(directory);
  const kept = plan.map(({ name, clientPort, peerPort }) => ({ name, clientPort, peerPort }));
  writeFileSync(join(directory, `${FILE}.new`), `${JSON.stringify(kept, undefined, 2)}\n`);
  renameSync(join(directory, `${FILE}.new`), join(directory, FILE));
  return plan;
}

/** Moves each member's peer listener to a free port, so that a proxy can take its usual port. */
export async function behindProxy(plan: readonly MemberPlan[]): Promise<readonly MemberPlan[]> {
  const moved = [...plan];
  for (const [at, member] of plan.entries())
    moved[at] = { ...member, proxiedPort: await findFreePort(undefined, moved) };
  return moved;
}

/** Returns the `quorate serve` arguments for one member. */
export function argumentsOf(member: MemberPlan, all: readonly MemberPlan[]): readonly string[] {
  const cluster = all.map(({ name, peerPort }) => `${name}=http://${HOST}:${peerPort}`);
  return [
    "serve",
    ...["--name", member.name],
    ...["--listen", `${HOST}:${member.clientPort}`],
    ...["--peer-listen", `${HOST}:${member.proxiedPort ?? member.peerPort}`],
    ...["--data-dir", member.dataDir],
    ...["--initial-cluster", cluster.join(",")],
    ...(member.etcdApi === true ? ["--etcd-api"] : []),
  ];
}

export function urlOf({ clientPort }: MemberPlan): string {
  return `quorate://${HOST}:${clientPort}`;
}

export function clusterUrl(plan: readonly MemberPlan[]): string {
  return `quorate://${plan.map(({ clientPort }) => `${HOST}:${clientPort}`).join(",")}`;
}

function read(directory: string): readonly Omit<MemberPlan, "dataDir">[] | undefined {
  let text: string;
  try {
    text = readFileSync(join(directory, FILE), "utf8");
  } catch {
    return undefined;
  }
  try {
    return JSON.parse(text) as readonly Omit<MemberPlan, "dataDir">[];
  } catch (error) {
    const remedy = "Restore the file, or give another --data-dir.";
    const what = "cannot be read";
    throw fail("CONFIG", { object: join(directory, FILE), what, remedy }, error);
  }
}

/** Returns the preferred port if it is free, or else any free port. */
async function findFreePort(
  wanted: number | undefined,
  taken: readonly MemberPlan[],
): Promise<number> {
  const isTaken = (port: number): boolean =>
    taken.some((each) => [each.clientPort, each.peerPort, each.proxiedPort].includes(port));
  const preferred = wanted === undefined ? undefined : await tryListen(wanted);
  if (preferred !== undefined && !isTaken(preferred)) return preferred;
  for (;;) {
    const port = await tryListen(0);
    if (port !== undefined && !isTaken(port)) return port;
  }
}

function tryListen(port: number): Promise<number | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(undefined));
    server.listen(port, HOST, () => {
      const got = server.address();
      server.close(() => resolve(typeof got === "object" && got !== null ? got.port : undefined));
    });
  });
}
