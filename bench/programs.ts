/** The external programs that the benchmarks need. */
import { spawnSync } from "node:child_process";
import { postgresMissing } from "../test/backends/postgres/postgres-process.ts";
import { exitWithError } from "../tools/command-line.ts";

/** Maps each program to its Debian and Ubuntu package. */
const PACKAGES = {
  etcd: "etcd-server",
  h2load: "nghttp2-client",
  "redis-server": "redis-server",
  serf: "serf",
} as const;

/**
 * Exits with installation instructions if a program is missing. Call this before starting any
 * server.
 */
export function requirePrograms(programs: readonly (keyof typeof PACKAGES)[]): void {
  const missing = programs.filter((each) => spawnSync(each, ["--version"]).error !== undefined);
  if (missing.length === 0) return;
  const packages = missing.map((each) => PACKAGES[each]).join(" ");
  exitWithError(
    `this benchmark needs ${missing.join(" and ")}. To install: apt-get install ${packages}`,
  );
}

export function requirePostgres(): void {
  if (postgresMissing !== false) exitWithError(`${postgresMissing}: apt-get install postgresql`);
}
