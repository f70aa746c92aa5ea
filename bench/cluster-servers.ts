/**
 * Runs a local three-member cluster of etcd or Quorate. Both programs get the same arguments, so
 * only the program differs. The data is stored under `.bench` in the working directory.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { freePorts } from "../test/support/free-ports.ts";
import { Links } from "../test/system/cluster/fault-proxy/links.ts";
import { CLI, flushesOf, fetchText, scratchDirectory, type BenchServer } from "./servers.ts";

const READY_MS = 60_000;
const PAGE = 5_000;

export type ClusterProgram = "quorate" | "etcd";

const COMMANDS: Readonly<Record<ClusterProgram, readonly string[]>> = {
  etcd: ["etcd"],
  quorate: [process.execPath, CLI, "etcd"],
};

interface Ports {
  readonly name: string;
  readonly client: number;
  readonly peer: number;
  /** The port that the other members connect to. */
  readonly advertised: number;
}

interface Member {
  readonly name: string;
  readonly clientPort: number;
  readonly arguments: readonly string[];
  child: ChildProcess | undefined;
}

/** Starts three members and returns the leader as the server to load and measure. */
export async function startCluster(program: ClusterProgram): Promise<BenchServer> {
  const cluster = await ClusterServers.start(program, 3);
  const leader = await cluster.leader();
  const { port } = cluster.endpoints.find(({ name }) => name === leader) ?? { port: 0 };
  const child = cluster.process(leader);
  return {
    name: program,
    pid: child.pid ?? 0,
    host: "127.0.0.1",
    port,
    directory: cluster.directory,
    child,
    flushes: () => flushesOf(program, port),
    stop: () => cluster.remove(),
    remove: () => cluster.remove(),
  };
}

export class ClusterServers {
  readonly #program: ClusterProgram;
  readonly directory: string;
  readonly #members: readonly Member[];
  readonly #links: Links | undefined;
  readonly #killAll = (): void => this.#members.forEach(({ child }) => child?.kill("SIGKILL"));

  private constructor(
    program: ClusterProgram,
    directory: string,
    members: readonly Member[],
    links: Links | undefined,
  ) {
    this.#program = program;
    this.directory = directory;
    this.#members = members;
    this.#links = links;
    process.once("exit", this.#killAll);
  }

  /**
   * Starts a cluster. With `isProxied`, the members connect to each other through a fault proxy.
   */
  static async start(
    program: ClusterProgram,
    size: number,
    isProxied = false,
  ): Promise<ClusterServers> {
    const directory = scratchDirectory(`${program}-cluster`);
    const links = isProxied ? new Links() : undefined;
    const ports: Ports[] = [];
    for (let at = 1; at <= size; at++) {
      const [client = 0, peer = 0] = await freePorts(2);
      const advertised = (await links?.add(`m${at}`, peer)) ?? peer;
      ports.push({ name: `m${at}`, client, peer, advertised });
    }
    const initial = ports
      .map(({ name, advertised }) => `${name}=http://127.0.0.1:${advertised}`)
      .join(",");
    const members = ports.map(({ name, client, peer, advertised }) => ({
      name,
      clientPort: client,
      child: undefined,
      arguments: [
        ["--name", name, "--data-dir", join(directory, name)],
        ["--listen-client-urls", `http://127.0.0.1:${client}`],
        ["--advertise-client-urls", `http://127.0.0.1:${client}`],
        ["--listen-peer-urls", `http://127.0.0.1:${peer}`],
        ["--initial-advertise-peer-urls", `http://127.0.0.1:${advertised}`],
        ["--initial-cluster", initial, "--initial-cluster-state", "new"],
        ["--quota-backend-bytes", String(8 * 2 ** 30), "--log-level", "error"],
      ].flat(),
    }));
    const cluster = new ClusterServers(program, directory, members, links);
    for (const { name } of members) cluster.launch(name);
    for (const { name } of members) await cluster.waitUntilHealthy(name);
    if (links !== undefined && program === "etcd") await cluster.#registerIds(links);
    return cluster;
  }

  get endpoints(): readonly { readonly name: string; readonly port: number }[] {
    return this.#members.map(({ name, clientPort }) => ({ name, port: clientPort }));
  }

  process(name: string): ChildProcess {
    const { child } = this.#member(name);
    if (child === undefined) throw new Error(`${name} was not launched`);
    return child;
  }

  launch(name: string): void {
    const member = this.#member(name);
    const [command = "", ...before] = COMMANDS[this.#program];
    member.child = spawn(command, [...before, ...member.arguments], {
      // etcd logs every election to stderr.
      stdio: ["ignore", "ignore", this.#program === "etcd" ? "ignore" : "inherit"],
    });
  }

  /** Resolves when the member's health check reports that the cluster can commit. */
  async waitUntilHealthy(name: string): Promise<void> {
    const { clientPort, child } = this.#member(name);
    for (const end = Date.now() + READY_MS; Date.now() < end; await pause(20)) {
      if (child?.exitCode !== null) throw new Error(`${name} exited with code ${child?.exitCode}`);
      const health = await fetchText(clientPort, "/health").catch(() => "");
      if (health.includes('"true"')) return;
    }
    throw new Error(`${name} of ${this.#program} was not healthy after ${READY_MS} ms`);
  }

  /** Returns the name of the member that reports itself as the leader. */
  async leader(): Promise<string> {
    for (const end = Date.now() + READY_MS; Date.now() < end; await pause(20)) {
      // A paused or partitioned leader may not know yet that it was replaced, so pick the highest
      // term.
      let found: { readonly name: string; readonly term: number } | undefined;
      for (const { name, clientPort } of this.#members) {
        const status = await post<StatusReply>(clientPort, "maintenance/status", {}).catch(
          () => undefined,
        );
        const term = Number(status?.raftTerm ?? 0);
        if (status === undefined || status.leader !== status.header.member_id) continue;
        if (found === undefined || term > found.term) found = { name, term };
      }
      if (found !== undefined) return found.name;
    }
    throw new Error(`the ${this.#program} cluster has no leader`);
  }

  /** Deletes the keys that begin with `prefix` and returns them. The read is linearizable. */
  async takeKeys(prefix: string): Promise<ReadonlySet<string>> {
    const end = btoa(
      `${prefix.slice(0, -1)}${String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1)}`,
    );
    const found = new Set<string>();
    // Delete page by page, because a transaction may change at most 10,000 keys.
    for (let more = true; more;) {
      const page = await this.#request<RangeReply>("kv/range", {
        ...{ key: btoa(prefix), range_end: end, limit: PAGE, keys_only: true },
      });
      const keys = (page.kvs ?? []).map(({ key }) => atob(key));
      for (const key of keys) found.add(key);
      more = page.more === true;
      const last = keys.at(-1);
      if (last === undefined) break;
      await this.#request("kv/deleterange", { key: btoa(prefix), range_end: btoa(`${last}\0`) });
    }
    return found;
  }

  async signal(name: string, signal: NodeJS.Signals): Promise<void> {
    const { child } = this.#member(name);
    child?.kill(signal);
    if (signal === "SIGKILL" && child?.signalCode === null) await once(child, "close");
  }

  /** Partitions `name` from all other members, or heals the partition. */
  async setPartitioned(name: string, isPartitioned: boolean): Promise<void> {
    if (this.#links === undefined) throw new Error("the cluster was started without a fault proxy");
    await this.#links.ruleAllLinks(name, { kind: isPartitioned ? "hold" : "pass" });
  }

  async remove(): Promise<void> {
    for (const { name } of this.#members) {
      await this.signal(name, "SIGCONT");
      await this.signal(name, "SIGKILL");
    }
    await this.#links?.close();
    process.off("exit", this.#killAll);
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Registers each member's id with the proxy, because etcd members identify each other by id. */
  async #registerIds(links: Links): Promise<void> {
    for (const { name, clientPort } of this.#members) {
      const { header } = await post<StatusReply>(clientPort, "maintenance/status", {});
      await links.rename(BigInt(header.member_id).toString(16), name);
    }
  }

  #member(name: string): Member {
    const found = this.#members.find((each) => each.name === name);
    if (found === undefined) throw new Error(`unknown member: ${name}`);
    return found;
  }

  /** Sends the request to each member in turn until one replies. */
  async #request<T>(path: string, body: object): Promise<T> {
    for (const end = Date.now() + READY_MS; Date.now() < end; await pause(20)) {
      for (const { clientPort } of this.#members) {
        const reply = await post<T>(clientPort, path, body).catch(() => undefined);
        if (reply !== undefined) return reply;
      }
    }
    throw new Error(`${this.#program}: no member replied to ${path}`);
  }
}

interface StatusReply {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
  readonly raftTerm?: string;
}

interface RangeReply {
  readonly kvs?: readonly { readonly key: string }[];
  readonly more?: boolean;
}

/** Calls the JSON gateway, which both etcd and Quorate provide. */
async function post<T>(port: number, path: string, body: object): Promise<T> {
  const reply = await fetch(`http://127.0.0.1:${port}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(2_000),
  });
  if (!reply.ok) throw new Error(await reply.text());
  return (await reply.json()) as T;
}
