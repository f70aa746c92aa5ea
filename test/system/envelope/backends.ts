/** The backends that a client reaches over a network. Each runs in a process of its own. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { etcdMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { CLI } from "../../support/cli.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launch } from "../../support/launch.ts";

interface Running {
  readonly url: string;
  stop(): Promise<void>;
}

export interface Backend {
  readonly name: string;
  readonly skip: string | false;
  /** The length of the largest text that the envelope covers. */
  readonly valueLength: number;
  readonly start: () => Promise<Running>;
}

const MIB = 1 << 20;

async function startServer(scheme: "quorate" | "http"): Promise<Running> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-envelope-"));
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const flags = ["--listen", address, "--data-dir", directory, "--history-keep", "20s"];
  const server = await launch(
    [process.execPath, CLI, "serve", ...flags],
    directory,
    /quorate:\/\//,
  );
  return {
    url: `${scheme}://${address}`,
    stop: async () => {
      await server.kill();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

async function startEtcdAtUrl(): Promise<Running> {
  const server = await startEtcd();
  return { url: `etcd://${server.endpoint}`, stop: () => server.stop() };
}

const USUAL = { skip: false, valueLength: MIB } as const;
export const SERVER: Backend = { ...USUAL, name: "a server", start: () => startServer("quorate") };
export const HTTP: Backend = { ...USUAL, name: "HTTP", start: () => startServer("http") };
export const POSTGRES: Backend = {
  ...USUAL,
  name: "PostgreSQL",
  skip: postgresMissing,
  start: startPostgres,
};
export const REDIS: Backend = { ...USUAL, name: "Redis", skip: redisMissing, start: startRedis };
export const ETCD: Backend = {
  name: "etcd",
  skip: etcdMissing,
  // On etcd, a whole job has at most 1 MiB, so its payload must leave room for the rest.
  valueLength: MIB - 4_096,
  start: startEtcdAtUrl,
};
export const BACKENDS: readonly Backend[] = [SERVER, HTTP, POSTGRES, REDIS, ETCD];

/** Runs `check` with the URL of a new backend, which it then stops. */
export async function withBackend(
  backend: Pick<Backend, "start">,
  check: (url: string) => Promise<void>,
): Promise<void> {
  const running = await backend.start();
  try {
    await check(running.url);
  } finally {
    await running.stop();
  }
}
