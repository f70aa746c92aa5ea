/**
 * Runs a single-member etcd for a test file, on free ports and with a temporary data directory. The
 * program is either the real etcd or `quorate etcd`, which takes the same flags.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { CLI } from "../../support/cli.ts";
import { launch, type Launched } from "../../support/launch.ts";

export interface EtcdProcess {
  /** The client address, as `host:port`. */
  readonly endpoint: string;
  /** Sends SIGKILL and keeps the data directory. */
  kill(): Promise<void>;
  restart(): Promise<void>;
  /** Restarts with the data of a file from `etcdctl snapshot save`. */
  restore(snapshot: string): Promise<void>;
  stop(): Promise<void>;
}

/** The reason to skip tests that need etcd, or false if etcd is installed. */
export const etcdMissing: string | false =
  spawnSync("etcd", ["--version"]).error === undefined ? false : "etcd is not installed";

/** The reason to skip tests that need both etcd and `etcdctl`, or false if both are installed. */
export const etcdctlMissing: string | false =
  etcdMissing !== false || spawnSync("etcdctl", ["version"]).error === undefined
    ? etcdMissing
    : "etcdctl is not installed";

/** The command that starts etcd, without flags. */
export type EtcdCommand = readonly [string, ...string[]];
export const ETCD: EtcdCommand = ["etcd"];
export const QUORATE_ETCD: EtcdCommand = [process.execPath, CLI, "etcd"];

/** Starts etcd in a new directory under `parent`. Resolves when etcd is ready for clients. */
export async function startEtcd(
  command: EtcdCommand = ETCD,
  parent: string = tmpdir(),
  scheme: "http" | "https" = "http",
): Promise<EtcdProcess> {
  const directory = mkdtempSync(join(parent, "quorate-etcd-"));
  const [client = 0, peer = 0] = await freePorts(2);
  const endpoint = `127.0.0.1:${client}`;
  const flags = [
    `--data-dir=${directory}`,
    `--listen-client-urls=${scheme}://${endpoint}`,
    `--advertise-client-urls=${scheme}://${endpoint}`,
    `--listen-peer-urls=http://127.0.0.1:${peer}`,
    `--initial-advertise-peer-urls=http://127.0.0.1:${peer}`,
    `--initial-cluster=default=http://127.0.0.1:${peer}`,
  ];
  const start = (): Promise<Launched> =>
    launch([...command, ...flags], directory, /ready to serve client requests/);
  let running = await start();
  return {
    endpoint,
    kill: () => running.kill(),
    restart: async () => {
      await running.kill();
      running = await start();
    },
    restore: async (snapshot) => {
      await running.kill();
      await rm(directory, { recursive: true });
      const own = flags.filter((flag) => /^--(data-dir|initial-)/.test(flag));
      const tool = spawnSync("etcdutl", ["version"]).error === undefined ? "etcdutl" : "etcdctl";
      execFileSync(tool, ["snapshot", "restore", snapshot, ...own], { stdio: "ignore" });
      running = await start();
    },
    stop: async () => {
      await running.kill();
      await rm(directory, { recursive: true, force: true });
    },
  };
}
