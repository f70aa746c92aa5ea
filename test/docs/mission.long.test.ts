/**
 * Runs the commands of docs/mission.md, as a user would, beside a server on a free port. It leaves out
 * the examples without options, unless `--effort` is above 5.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { startServer, type RunningServer } from "../../src/server/index.ts";
import { etcdMissing, startEtcd } from "../backends/etcd/etcd-process.ts";
import { postgresMissing } from "../backends/postgres/postgres-process.ts";
import { redisMissing } from "../backends/redis/redis-process.ts";
import { isFull } from "../support/effort.ts";
import { examples } from "./examples/run.ts";
import { Recipe } from "./guide/recipe.ts";

const root = join(import.meta.dirname, "../../..");
const [topics = ""] = readFileSync(join(root, "docs/mission.md"), "utf8").split("\n## Systems");
const rows = topics
  .split("\n")
  .filter((line) => line.startsWith("| ") && !line.startsWith("| topic"))
  .map((line) => line.slice(2, -2).split(" | "));
const commandsOf = (cells: readonly string[]): string[] =>
  cells[3]?.match(/(?<=`)\w[^`]+(?=`)/g) ?? [];

test("[DOC-4] the page has 67 topics, each with a link to its code and a command", () => {
  assert.equal(rows.length, 67);
  for (const cells of rows)
    assert.ok(/]\(\.\.\//.test(cells[2] ?? "") && commandsOf(cells).length > 0, cells[0]);
});

/** Returns the shortest form of a command. It leaves out the build, which other tests would notice. */
function shortest(command: string): string {
  return command
    .replace(/^npx quorate/, `node "${root}/dist/package/cli/main.js"`)
    .replace(/^npm run guide --/, `node "${root}/dist/examples/guide.js"`)
    .replace(
      /^npm run example -- (.*)/,
      `node "${root}/dist/examples/runner.js" $1 --seconds 5 --finish-seconds 60`,
    );
}

/** `testBriefly` runs each example with the same arguments as `shortest`. */
function hasOwnTest(command: string): boolean {
  return examples.some((name) => command === `npm run example -- ${name}`);
}

function reasonToSkip(command: string): string | false {
  if (/postgres|transactions\/|outbox\//.test(command)) return postgresMissing;
  if (command.includes("etcd://")) return etcdMissing;
  if (command.includes("redis")) return redisMissing;
  const [program = ""] = command.split(" ");
  // `shortest` replaces these two, which are slow to start.
  if (program === "npm" || program === "npx") return false;
  return spawnSync(program, ["--help"]).error !== undefined && `install ${program}`;
}

/** Returns the comments in which a guide's program shows its output. */
function shownOutput(command: string): string[] {
  const [, page, file = ""] = /^npm run guide -- (.+)\/(.+)/.exec(command) ?? [];
  if (page === undefined) return [];
  using recipe = new Recipe(page);
  return (
    readFileSync(join(recipe.folder, file), "utf8").match(/(?<=console\.log.*; \/\/ ).*/g) ?? []
  );
}

describe("the commands of mission.md", () => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-mission-"));
  let server: RunningServer;
  before(async () => void (server = await startServer({ listen: "127.0.0.1:0", etcdApi: true })));
  after(async () => {
    await server.close();
    rmSync(cwd, { recursive: true });
  });

  const commands = rows.flatMap(commandsOf).filter((command) => isFull || !hasOwnTest(command));
  for (const command of new Set(commands))
    test(`[DOC-4] ${command}`, { skip: reasonToSkip(command) }, async (t) => {
      const etcd = command.includes("etcd://") ? await startEtcd() : undefined;
      t.after(() => etcd?.stop());
      const address = etcd?.endpoint ?? server.url.replace("quorate://", "");
      const url = command.startsWith("npx") ? { QUORATE_URL: server.url } : {};
      const env = { ...process.env, ...url, ETCDCTL_ENDPOINTS: address };
      const line = shortest(command).replace("127.0.0.1:2379", address);
      const child = spawn(`${line} 2>&1`, {
        shell: true,
        cwd,
        env,
        stdio: ["ignore", "pipe", "ignore"],
      });
      let output = "";
      child.stdout.on("data", (part: Buffer) => (output += part.toString()));
      await once(child, "close");
      assert.equal(child.exitCode, command.includes("--unsafe") ? 1 : 0, output);
      assert.notEqual(output, "");
      for (const shown of shownOutput(command))
        assert.ok(output.includes(shown), `${shown} in:\n${output}`);
      if (command.includes("example")) assert.match(output, /"operations":[1-9]/);
    });
});
