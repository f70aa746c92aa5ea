/**
 * Runs each member in its own network namespace, connected to one bridge by a veth pair. The kernel
 * drops real packets, so TCP behaves as it does between machines. Needs root and iproute2.
 *
 * To block one direction, the sender is given a wrong MAC address for the receiver. This drops
 * packets silently, whereas a reject route would give the sender an immediate error.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Process } from "../processes.ts";
import type { DirectedRule } from "../../../../src/cli/up/proxy/rules.ts";
import type { Network } from "./faults.ts";

const UNUSED_MAC = "02:00:00:00:00:fe";
const DEVICE = "eth0";

/** Runs `ip`. Throws its error output if it fails. */
function ip(...words: readonly string[]): void {
  const { status, stderr, error } = spawnSync("ip", [...words], { encoding: "utf8" });
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`ip ${words.join(" ")}: ${stderr.trim()}`);
}

/** Returns the reason why network namespaces are unavailable, or false if they are available. */
export function namespacesMissing(): string | false {
  if (process.getuid?.() !== 0) return "network namespaces need root";
  const name = `quorate-try-${process.pid}`;
  try {
    ip("netns", "add", name);
    ip("netns", "del", name);
    return false;
  } catch (error) {
    return `no network namespaces: ${error instanceof Error ? error.message : String(error)}`;
  }
}

export class NamespacedCluster implements Network {
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-namespaces-"));
  readonly members: Process[] = [];
  readonly #bridge = `qb${process.pid}`;
  readonly #subnet = `10.213.${process.pid % 256}`;
  readonly #addresses = new Map<string, string>();

  static async start(count: number): Promise<NamespacedCluster> {
    const cluster = new NamespacedCluster();
    try {
      cluster.#createBridge();
      for (let at = 1; at <= count; at++) cluster.#add(`m${at}`, at);
      await Promise.all(cluster.members.map((member) => member.start()));
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  get url(): string {
    return `quorate://${this.members.map(({ client }) => client).join(",")}`;
  }

  /** Applies the rules. Every kind of rule except `pass` drops packets. */
  rule(...rulings: readonly DirectedRule[]): Promise<void> {
    for (const { from, to, rule } of rulings) {
      const at = this.#addresses.get(to) ?? "";
      const inside = ["-n", this.#namespace(from), "neigh"];
      if (rule.kind === "pass") this.#deleteNeighbour(inside, at);
      else ip(...inside, "replace", at, "lladdr", UNUSED_MAC, "dev", DEVICE, "nud", "permanent");
    }
    return Promise.resolve();
  }

  async heal(): Promise<void> {
    const names = this.members.map(({ name }) => name);
    for (const from of names)
      for (const to of names)
        if (from !== to) await this.rule({ from, to, rule: { kind: "pass" } });
  }

  async close(): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
    for (const name of this.#addresses.keys())
      spawnSync("ip", ["netns", "del", this.#namespace(name)]);
    spawnSync("ip", ["link", "del", this.#bridge]);
    rmSync(this.directory, { recursive: true, force: true });
  }

  #namespace(name: string): string {
    return `quorate-${process.pid}-${name}`;
  }

  #createBridge(): void {
    ip("link", "add", this.#bridge, "type", "bridge");
    ip("addr", "add", `${this.#subnet}.254/24`, "dev", this.#bridge);
    ip("link", "set", this.#bridge, "up");
  }

  #add(name: string, number: number): void {
    const namespace = this.#namespace(name);
    const address = `${this.#subnet}.${number}`;
    const [outside, inside] = [`qo${process.pid}-${number}`, `qi${process.pid}-${number}`];
    ip("netns", "add", namespace);
    this.#addresses.set(name, address);
    ip("link", "add", outside, "type", "veth", "peer", "name", inside);
    ip("link", "set", outside, "master", this.#bridge, "up");
    ip("link", "set", inside, "netns", namespace, "name", DEVICE);
    ip("-n", namespace, "addr", "add", `${address}/24`, "dev", DEVICE);
    for (const device of [DEVICE, "lo"]) ip("-n", namespace, "link", "set", device, "up");
    this.members.push(
      new Process({
        name,
        client: `${address}:2379`,
        peer: `${address}:2380`,
        directory: join(this.directory, name),
        command: "serve",
        flags: () => ["--insecure-bind", "--initial-cluster", this.#initial()],
        wrapper: ["ip", "netns", "exec", namespace],
      }),
    );
  }

  #initial(): string {
    return this.members.map(({ name, peer }) => `${name}=http://${peer}`).join(",");
  }

  /**
   * Deletes the neighbour entry of `address`. Errors are ignored because the entry may not exist.
   */
  #deleteNeighbour(inside: readonly string[], address: string): void {
    spawnSync("ip", [...inside, "del", address, "dev", DEVICE]);
  }
}
