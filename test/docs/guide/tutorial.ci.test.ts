/**
 * Follows docs/guide/tutorial.md, command by command.
 *
 * A link to the package replaces the installation, which `test/sdk/package` tests. Ports are free ones.
 */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { type Running, Shell } from "../../cli/shell.ts";
import { readGuide, Recipe } from "./recipe.ts";

const root = join(import.meta.dirname, "../../../..");
const page = readGuide("tutorial");

/** The reader's terminals. Each method takes the next command from the page. */
class Reader implements AsyncDisposable {
  readonly shell = new Shell();
  readonly commands = [...page.matchAll(/```sh\n([^]*?)\n```/g)]
    .flatMap(([, block = ""]) => block.split("\n"))
    .filter((line) => !/^(mkdir|npm) /.test(line))
    .map((line) => line.replace(/^npx /, ""));

  constructor() {
    for (const file of ["lock.ts", "add.ts", "worker.ts"])
      assert.ok(this.commands.join().includes(`node ${file}`), `no command runs ${file}`);
    assert.match(page, /^npm pkg set type=module$/m);
    using recipe = new Recipe("tutorial", { "package.json": '{ "type": "module" }' }, tmpdir());
    cpSync(recipe.folder, this.shell.directory, { recursive: true });
    mkdirSync(join(this.shell.directory, "node_modules"));
    symlinkSync(root, join(this.shell.directory, "node_modules", "quorate"));
  }

  next(): string {
    return this.commands.shift() ?? assert.fail("the page has no more commands");
  }

  async run(line = this.next()): Promise<string> {
    const { code, stdout, stderr } = await this.shell.run(line);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return stdout;
  }

  async exportUrl(line = this.next()): Promise<void> {
    const word = /^export QUORATE_URL=(.*)/.exec(line)?.[1] ?? assert.fail(line);
    this.shell.environment["QUORATE_URL"] = await this.run(`printf %s ${word}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.shell.close();
  }
}

async function waitFor(running: Running, pattern: RegExp): Promise<string> {
  return pattern.exec(await running.until(pattern))?.[1] ?? "";
}

async function interrupt(running: Running): Promise<string> {
  running.signal("SIGINT");
  return (await running.ended).stderr;
}

async function shareLock(reader: Reader): Promise<void> {
  const [program, explain] = [reader.next(), reader.next()];
  const first = reader.shell.start(program);
  const pid = await waitFor(first, /process (\d+) is waiting/);
  const oldToken = await waitFor(first, /got the lock, with token (\d+)\n/);
  const second = reader.shell.start(program);
  assert.doesNotMatch(await second.until(/is waiting/), /got the lock/);
  assert.match(await reader.run(explain), new RegExp(`pid ${pid}\\b`));
  await reader.run(`sh -c '${reader.next().replace("PID", pid)}'`);
  const newToken = await waitFor(second, /got the lock, with token (\d+)\n/);
  assert.ok(Number(newToken) > Number(oldToken));
  assert.equal(await interrupt(second), "");
}

async function runJobs(reader: Reader): Promise<void> {
  await reader.run();
  const worker = reader.shell.start(reader.next());
  await worker.until(/sending to ann@example.com, attempt 1/);
  await worker.until(/sending to bob, attempt 3/);
  await worker.until(/bob is not an address/);
  const explain = reader.next();
  while (!/1 failed/.test(await reader.run(explain)));
  assert.match(await reader.run(), /bob is not an address/);
  const served = reader.shell.start(`${reader.next()} --listen 127.0.0.1:0`);
  const address = await waitFor(served, /(http:\/\/127\.0\.0\.1:\d+)\D/);
  assert.match(await (await fetch(`${address}/v1/objects`)).text(), /1 failed/);
  await interrupt(served);
  await interrupt(worker);
}

async function moveToServer(reader: Reader): Promise<void> {
  const server = reader.shell.start(reader.next());
  const port = await waitFor(server, /serves \S+:(\d+), data/);
  await reader.exportUrl(reader.next().replace("2379", port));
  assert.match(await reader.run(), /1 failed/);
  await reader.run();
  await interrupt(server);
}

test(
  "[FIRST-1] the tutorial hands over a lock, runs jobs, and takes them to other backends",
  { timeout: 300_000 },
  async (t) => {
    await using reader = new Reader();
    await reader.exportUrl();
    await shareLock(reader);
    await runJobs(reader);
    await moveToServer(reader);
    if (postgresMissing) return t.diagnostic(`without the last step: ${postgresMissing}`);

    const postgres = await startPostgres();
    t.after(() => postgres.stop());
    reader.shell.environment["DATABASE_URL"] = postgres.url;
    await reader.run();
    await reader.exportUrl();
    await reader.shell.start(reader.next()).until(/sending to cy@example.com/);
    assert.deepEqual(reader.commands, []);
  },
);
