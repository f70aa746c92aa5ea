/**
 * Runs the same calls on a real etcd and on Quorate, and compares the replies. Cluster ids, member
 * ids and the term are ignored. Ids that a server generates are numbered in order of first
 * appearance.
 */
import assert from "node:assert/strict";
import { startEtcd, type EtcdProcess } from "../../backends/etcd/etcd-process.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { GrpcClient } from "./grpc-client.ts";
import { after, afterEach, before, beforeEach } from "node:test";

/** The shortest lease TTL that etcd grants with its default election timeout. */
const MIN_LEASE_TTL_S = 2;

export interface Side {
  readonly name: "etcd" | "quorate";
  readonly endpoint: string;
  readonly client: GrpcClient;
}

/** Create it inside `describe`. It starts and stops both servers in the suite's hooks. */
export class TwoServers {
  #running: { readonly etcd: EtcdProcess; readonly quorate: RunningServer } | undefined;
  #sides: readonly [Side, Side] | undefined;

  constructor(lifetime: "suite" | "test" = "suite") {
    (lifetime === "suite" ? before : beforeEach)(() => this.#start());
    (lifetime === "suite" ? after : afterEach)(() => this.#stop());
  }

  get sides(): readonly [Side, Side] {
    return this.#sides ?? assert.fail("the servers have not started");
  }

  async #start(): Promise<void> {
    const quorate = await startServer({
      listen: "127.0.0.1:0",
      etcdApi: true,
      minLeaseTtlS: MIN_LEASE_TTL_S,
      historyKeep: 0,
    });
    const etcd = await startEtcd();
    const ours = quorate.url.replace("quorate://", "");
    this.#running = { etcd, quorate };
    this.#sides = [
      { name: "etcd", endpoint: etcd.endpoint, client: new GrpcClient(etcd.endpoint) },
      { name: "quorate", endpoint: ours, client: new GrpcClient(ours) },
    ];
  }

  async #stop(): Promise<void> {
    for (const side of this.sides) side.client.close();
    await Promise.all([this.#running?.etcd.stop(), this.#running?.quorate.close()]);
  }

  /** Runs `conversation` on both servers and asserts that the results are equal. */
  async compare(
    what: string,
    conversation: (side: Side) => Promise<readonly unknown[]>,
  ): Promise<readonly unknown[]> {
    const [theirs = [], ours = []] = await Promise.all(
      this.sides.map(async (side) => maskIds(await conversation(side)) as readonly unknown[]),
    );
    // Compare one result at a time, so that a failure shows only the first difference.
    for (const [at, each] of theirs.entries())
      assert.deepEqual(ours[at], each, `${what}, result ${at}: quorate (+) and etcd (-)`);
    assert.equal(ours.length, theirs.length, what);
    return ours;
  }
}

/** Returns the reply to a call, or its gRPC error as plain data. */
export async function outcome(call: Promise<unknown>): Promise<unknown> {
  try {
    return await call;
  } catch (error) {
    const { code, details } = error as { readonly code?: number; readonly details?: string };
    if (typeof code !== "number") throw error;
    return { code, details };
  }
}

const CHOSEN_IDS_FROM = 1n << 40n;

/** Numbers generated ids in order of first appearance, and reduces each header to its revision. */
function maskIds(results: unknown): unknown {
  const names = new Map<bigint, string>();
  const walk = (value: unknown): unknown => {
    if (typeof value === "bigint") {
      if (value < CHOSEN_IDS_FROM && value > -CHOSEN_IDS_FROM) return `${value}n`;
      const name = names.get(value) ?? `id ${names.size + 1}`;
      names.set(value, name);
      return name;
    }
    if (Array.isArray(value)) return value.map(walk);
    if (typeof value !== "object" || value === null) return value;
    const given = value as Readonly<Record<string, unknown>>;
    if ("raftTerm" in given && "revision" in given) return { revision: given["revision"] };
    return Object.fromEntries(Object.entries(given).map(([key, each]) => [key, walk(each)]));
  };
  return walk(results);
}
