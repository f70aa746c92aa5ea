/** Packs the package and installs it, as a user would get it from the registry or from git. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

export const root: string = join(import.meta.dirname, "../../../..");

/** The dependencies of the package. */
export const LIBRARIES: readonly string[] = [
  "@prometheus-io/client",
  "cli-table3",
  "commander",
  "croner",
  "hono",
  "zod",
];

/** A program that needs croner, hono, Prometheus's client and zod. Its `outcome` is "200 true true". */
export const USES_LIBRARIES = `
  const { connect } = await import("quorate");
  const { collectMetrics } = await import("quorate/metrics");
  const { protocolHandler } = await import("quorate/protocol");
  const q = await connect("memory:");
  const { fetch } = protocolHandler(q, { authorize: () => ({ access: "write" }) });
  const headers = { "content-type": "application/json" };
  const init = { method: "POST", headers, body: '{"name":"a","by":2}' };
  const { status } = await fetch(new Request("http://localhost/v1/counter/add", init));
  await q.schedule("report", { cron: "0 2 * * *" }).addTo("reports", {});
  const explained = JSON.stringify(await q.explain("report"));
  const metrics = await collectMetrics().text();
  await q.close();
  const outcome = [status, explained.includes("T02:00"), metrics.includes("quorate_")].join(" ");
`;

export function npm(cwd: string, ...args: readonly string[]): string {
  return execFileSync("npm", args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}

/** Writes the tarball into a new temporary folder. Returns its path. */
export function pack(): string {
  const folder = mkdtempSync(join(tmpdir(), "quorate-installed-"));
  npm(root, "pack", "--ignore-scripts", "--pack-destination", folder);
  return join(folder, readdirSync(folder)[0] ?? "");
}

/** Returns a new temporary project that has installed the package and `others`. */
export function install(...others: readonly string[]): string {
  const archive = pack();
  const folder = join(archive, "..");
  writeFileSync(join(folder, "package.json"), "{}");
  npm(folder, "install", "--prefer-offline", "--no-audit", archive, ...others);
  return folder;
}

/** Returns a new temporary project that has installed the working tree from a git URL. */
export function installFromGit(): string {
  const folder = mkdtempSync(join(tmpdir(), "quorate-installed-"));
  const repository = join(folder, "quorate.git");
  execFileSync("git", ["init", "--quiet", "--bare", repository]);
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgSign=false"];
  const options = [
    ...settings.flatMap((each) => ["-c", each]),
    `--git-dir=${repository}`,
    `--work-tree=${root}`,
  ];
  execFileSync("git", [...options, "add", "--all"], { cwd: root });
  execFileSync("git", [...options, "commit", "--quiet", "--message=test"], { cwd: root });
  writeFileSync(join(folder, "package.json"), "{}");
  npm(folder, "install", "--prefer-offline", "--no-audit", `git+${pathToFileURL(repository).href}`);
  return folder;
}

/** Checks that the README's first program and the command run in the project at `folder`. */
export function assertFirstStepsWork(folder: string): void {
  const readme = readFileSync(join(root, "README.md"), "utf8");
  const [, program = "", output] = /```ts\n(.*?)```\s+```text\n(.*?)```/s.exec(readme) ?? [];
  writeFileSync(join(folder, "main.mts"), program);
  const options = { cwd: folder, encoding: "utf8" } as const;
  assert.equal(execFileSync(process.execPath, ["main.mts"], options), output);
  // With --no, npx never looks for a missing command in the registry.
  assert.match(
    execFileSync("npx", ["--no", "--", "quorate", "--help"], options),
    /^Usage: quorate/,
  );
}

/** Returns the subpaths that users can import, such as `.` and `./redis`. */
export function entryPoints(): readonly string[] {
  return readdirSync(join(root, "dist", "package"))
    .filter((name) => name.endsWith(".js"))
    .map((name) => (name === "index.js" ? "." : `./${name.slice(0, -".js".length)}`));
}

/** Returns what a user imports for a subpath: `quorate/redis` for `./redis`. */
export function specifierOf(entry: string): string {
  return `quorate${entry.slice(1)}`;
}
