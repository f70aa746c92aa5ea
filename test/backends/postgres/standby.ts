/** Sets up streaming replication between two test servers. */
import { execFileSync } from "node:child_process";
import { appendFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { PostgresProcess } from "./postgres-process.ts";

/** Restarts both servers. `standby` becomes a copy of `primary`, and follows it at `url`. */
export async function makeStandby(
  standby: PostgresProcess,
  primary: PostgresProcess,
  url: string = primary.url,
): Promise<void> {
  await standby.restart(() =>
    primary.restart(() => {
      rmSync(standby.data, { recursive: true });
      execFileSync("cp", ["-a", primary.data, standby.data]);
      rmSync(join(standby.data, "postmaster.pid"), { force: true });
      writeFileSync(join(standby.data, "standby.signal"), "");
      appendFileSync(join(standby.data, "postgresql.conf"), `primary_conninfo = '${url}'\n`);
    }),
  );
}
