/**
 * Runs PgBouncer in transaction mode. It assigns its few server connections round-robin, which
 * breaks any code that relies on session state.
 */
import { spawn } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { ownedDirectory, owner } from "./postgres-process.ts";

/**
 * Starts a pooler in front of `url`, and calls `use` with the pooler's URL. `redirect` points the
 * pooler at the server on another port.
 */
export async function withPooler(
  url: string,
  use: (url: string, redirect: (port: number) => void) => Promise<void>,
  poolSize = 6,
): Promise<void> {
  const [target, port, directory] = [new URL(url), await freePort(), ownedDirectory()];
  const file = join(directory, "pgbouncer.ini");
  const settings = `[databases]
postgres = host=127.0.0.1 port=${target.port} user=test
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = ${poolSize}
server_round_robin = 1
server_login_retry = 1
max_client_conn = 300
; Prisma 8 sends this parameter.
ignore_startup_parameters = options
`;
  writeFileSync(file, settings);
  const pooler = spawn("/usr/sbin/pgbouncer", [file], { ...owner(), cwd: directory });
  let log = "";
  pooler.stderr.on("data", (part: Buffer) => (log += part.toString()));
  const redirect = (to: number): void => {
    writeFileSync(file, settings.replace(/port=\d+/, `port=${to}`));
    pooler.kill("SIGHUP");
  };
  const kill = (): void => {
    pooler.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  };
  process.once("exit", kill);
  try {
    await until(
      () => log.includes("process up"),
      () => log,
    );
    target.port = String(port);
    await use(target.href, redirect);
  } finally {
    kill();
    process.off("exit", kill);
  }
}
