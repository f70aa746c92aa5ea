/** Runs a server in a child process, so that a test can pause it. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CLI } from "../../support/cli.ts";

export interface ServerProcess {
  readonly child: ChildProcess;
  readonly url: string;
}

/** Starts a server. The server is killed when the test ends, even if it is paused. */
export async function serve(test: {
  after(cleanup: () => Promise<void>): void;
}): Promise<ServerProcess> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-serving-"));
  const flags = ["serve", "--data-dir", directory, "--listen", "127.0.0.1:0", "--output", "json"];
  const child = spawn(process.execPath, [CLI, ...flags], { stdio: ["ignore", "pipe", "inherit"] });
  const gone = once(child, "exit");
  test.after(async () => {
    child.kill("SIGKILL");
    await gone;
    rmSync(directory, { recursive: true, force: true });
  });
  const [line] = (await once(child.stdout, "data")) as [Buffer];
  return { child, url: (JSON.parse(line.toString()) as { readonly url: string }).url };
}
