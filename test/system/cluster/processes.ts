/**
 * A test cluster of real `quorate serve` processes. It uses free ports and a temporary directory.
 */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { Links } from "./fault-proxy/links.ts";
import { until } from "../../support/until.ts";
import { CLI } from "../../support/cli.ts";
import { after, before } from "node:test";

const HOST = "127.0.0.1";
/** The timeout is generous because a starting member may have a long log to read. */
const START_MS = 240_000;

/** The CLI command that runs a member: `quorate serve` or `quorate etcd`. */
export type ServerCommand = "serve" | "etcd";

export interface ProcessOptions {
  readonly name: string;
  /** `client` and `peer` are the listen addresses, as `HOST:PORT`. */
  readonly client: string;
  readonly peer: string;
  /** The address that other members dial. Defaults to `peer`. */
  readonly advertised?: string | undefined;
  readonly directory: string;
  readonly command: ServerCommand;
  readonly flags: () => readonly string[];
  /**
   * A wrapper command, such as `ip netns exec NAME`. It must exec the server rather than fork it.
   */
  readonly wrapper?: readonly string[] | undefined;
}

/** One member, whose process can be killed and restarted. */
export class Process {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
  readonly advertised: string;
  readonly directory: string;
  readonly #options: ProcessOptions;
  #child: ChildProcess | undefined;
  output = "";

  constructor(options: ProcessOptions) {
    this.#options = options;
    this.name = options.name;
    this.client = options.client;
    this.peer = options.peer;
    this.advertised = options.advertised ?? options.peer;
    this.directory = options.directory;
  }

  /**
   * Starts the member and waits until it is ready. `wrapper` is a wrapper command for this start
   * only.
   */
  async start(wrapper: readonly string[] = []): Promise<void> {
    const { command, flags: more, wrapper: always = [] } = this.#options;
    const own = command === "serve" ? this.#serveArgs() : this.#etcdArgs();
    const flags = [...own, "--name", this.name, "--data-dir", this.directory, ...more()];
    const argv = [...always, ...wrapper, process.execPath, CLI, ...flags];
    const child = spawn(argv[0] as string, argv.slice(1), {
      stdio: ["pipe", "pipe", "pipe"],
      // Makes the member exit when the test process does.
      env: { ...process.env, QUORATE_UNTIL_STDIN_ENDS: "1" },
    });
    this.#child = child;
    this.output = "";
    child.stdin?.on("error", () => {});
    for (const stream of [child.stdout, child.stderr])
      stream?.on("data", (text: Buffer) => (this.output += text.toString()));
    await until(
      () => / serves |ready to serve/.test(this.output) || this.hasEnded,
      () => `${this.name}: ${this.output}`,
      START_MS,
    );
    const end = String(child.exitCode ?? child.signalCode ?? "none");
    assert.ok(!this.hasEnded, `${this.name} ended with ${end}: ${this.output}`);
  }

  #serveArgs(): readonly string[] {
    const advertised = `http://${this.advertised}`;
    return [
      ...["serve", "--etcd-api", "--listen", this.client],
      ...["--peer-listen", this.peer, "--peer-advertise", advertised],
    ];
  }

  #etcdArgs(): readonly string[] {
    const [client, peer] = [`http://${this.client}`, `http://${this.peer}`];
    const advertised = `http://${this.advertised}`;
    return [
      "etcd",
      ...["--listen-client-urls", client, "--advertise-client-urls", client],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", advertised],
    ];
  }

  /** Whether the process has exited or was killed by a signal. */
  get hasEnded(): boolean {
    const child = this.#child;
    return child !== undefined && (child.exitCode ?? child.signalCode) !== null;
  }

  get exitCode(): number | null | undefined {
    return this.#child?.exitCode;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** Resolves when the process has ended. */
  async ended(): Promise<void> {
    const child = this.#child;
    if (child === undefined || this.hasEnded) return;
    await once(child, "exit");
  }

  async kill(): Promise<void> {
    this.signal("SIGCONT");
    this.signal("SIGKILL");
    await this.ended();
  }
}

export interface ClusterOptions {
  readonly command?: ServerCommand | undefined;
  /** If true, the members connect to each other through the fault proxy. */
  readonly linked?: boolean | undefined;
  /** Extra flags for every member. */
  readonly flags?: readonly string[] | undefined;
  /** See `ProcessOptions.wrapper`. */
  readonly wrapper?: readonly string[] | undefined;
}

export class ProcessCluster {
  readonly directory: string;
  readonly members: Process[] = [];
  readonly #links: Links | undefined;

  private constructor({ linked = false }: ClusterOptions) {
    this.directory = mkdtempSync(join(tmpdir(), "quorate-cluster-"));
    this.#links = linked ? new Links() : undefined;
  }

  /** Starts `count` members and waits until they are ready. */
  static async start(count: number, options: ClusterOptions = {}): Promise<ProcessCluster> {
    const cluster = new ProcessCluster(options);
    try {
      await cluster.#start(count, options);
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  /** Returns a cluster of three that has a leader when the enclosing suite starts, and ends with it. */
  static forSuite(options: ClusterOptions = {}): ProcessCluster {
    const cluster = new ProcessCluster(options);
    before(async () => {
      await cluster.#start(3, options);
      await cluster.leader();
    });
    after(() => cluster.close());
    return cluster;
  }

  async #start(
    count: number,
    { command = "serve", flags = [], wrapper }: ClusterOptions,
  ): Promise<void> {
    const initial = (): readonly string[] => ["--initial-cluster", this.initial, ...flags];
    for (let at = 1; at <= count; at++)
      await this.createMember(`m${at}`, command, initial, wrapper);
    await Promise.all(this.members.map((member) => member.start()));
  }

  /** Creates another member without starting it. */
  async createMember(
    name: string,
    command: ServerCommand,
    flags: () => readonly string[],
    wrapper?: readonly string[],
  ): Promise<Process> {
    const [client = 0, peer = 0] = await freePorts(2);
    const through = await this.#links?.add(name, peer);
    const member = new Process({
      name,
      client: `${HOST}:${client}`,
      peer: `${HOST}:${peer}`,
      advertised: through === undefined ? undefined : `${HOST}:${through}`,
      directory: join(this.directory, name),
      command,
      flags,
      wrapper,
    });
    this.members.push(member);
    return member;
  }

  /** The value for `--initial-cluster`. */
  get initial(): string {
    return this.members.map(({ name, advertised }) => `${name}=http://${advertised}`).join(",");
  }

  get links(): Links {
    return this.#links ?? assert.fail("the cluster was started without `linked`");
  }

  get url(): string {
    return `quorate://${this.members.map(({ client }) => client).join(",")}`;
  }

  /** Waits until all members in `among` agree on a leader, and returns it. */
  async leader(among: readonly Process[] = this.members): Promise<Process> {
    let found: Process | undefined;
    await until(
      async () => {
        const reported = await Promise.all(among.map((member) => statusOf(member)));
        const [first] = reported;
        const isAgreed = reported.every(
          (each) => each !== undefined && each.leader === first?.leader,
        );
        const at = reported.findIndex((each) => each !== undefined && each.id === each.leader);
        found = isAgreed ? among[at] : undefined;
        return found !== undefined;
      },
      () => among.map(({ name, output }) => `${name}: ${output}`).join("\n"),
    );
    return found ?? assert.fail("no leader was found");
  }

  async close(): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
    await this.#links?.close();
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** The status that a member reports. */
export interface MemberStatus {
  readonly id: string;
  /** The leader's id, or empty if the member knows no leader. */
  readonly leader: string;
  readonly term: number;
}

/** Fetches a member's status from the JSON gateway. Returns undefined if the request fails. */
export async function statusOf({ client }: Process): Promise<MemberStatus | undefined> {
  try {
    const signal = AbortSignal.timeout(1_000);
    const url = `http://${client}/v3/maintenance/status`;
    const response = await fetch(url, { method: "POST", body: "{}", signal });
    const reported = (await response.json()) as {
      readonly header: { readonly member_id: string };
      readonly leader?: string;
      readonly raftTerm?: string;
    };
    const { header, leader = "", raftTerm } = reported;
    return { id: header.member_id, leader, term: Number(raftTerm ?? 0) };
  } catch {
    return undefined;
  }
}
