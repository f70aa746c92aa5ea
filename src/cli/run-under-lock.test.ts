/** Tests `runHolding` with real processes and a simulated lock. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test, type TestContext } from "node:test";
import { setTimeout as wait } from "node:timers/promises";
import { recordingTerminal } from "../../test/support/terminal.ts";
import { until } from "../../test/support/until.ts";
import { fail, type QuorateError } from "../base/errors.ts";
import { runHolding } from "./run-under-lock.ts";

const lost = (): QuorateError =>
  fail("LOST", { object: "lock a", what: "renewal stopped", remedy: "Acquire again." });

function pretendTerminal(t: TestContext): void {
  const { isTTY } = process.stdin;
  process.stdin.isTTY = true;
  t.after(() => void (process.stdin.isTTY = isTTY));
}

function setVariable(t: TestContext, name: string, value: string): void {
  const before = process.env[name];
  process.env[name] = value;
  t.after(() => {
    if (before === undefined) Reflect.deleteProperty(process.env, name);
    else process.env[name] = before;
  });
}

describe("running a command while holding a lock", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-held-"));
  after(() => rmSync(directory, { recursive: true }));
  const terminal = recordingTerminal("table");
  // The scripts need only `sh` and `sleep`, whatever the PATH of the test run has.
  const environment = { PATH: `/usr/bin:/bin:${process.env["PATH"]}` };
  const never = new AbortController().signal;
  const script = (text: string): readonly string[] => ["sh", "-c", `cd ${directory}; ${text}`];

  async function waitForFile(name: string): Promise<string> {
    const path = join(directory, name);
    while (!existsSync(path) || readFileSync(path, "utf8") === "") await wait(5);
    return readFileSync(path, "utf8").trim();
  }
  function isAlive(pid: number): boolean {
    try {
      return process.kill(pid, 0);
    } catch {
      return false;
    }
  }

  test("[CLI-13] the exit code is 128 + n if signal n kills the command", async () => {
    const context = { terminal, environment, interrupt: never };
    const held = { token: 1, signal: never };
    assert.equal(await runHolding(context, "a", held, script("kill -9 $$"), 100), 137);
  });

  test("[CLI-14] losing the lock kills the command and its children, even if they ignore SIGTERM", async () => {
    const context = { terminal, environment, interrupt: never };
    const loss = new AbortController();
    const command = script('trap "" TERM; sleep 60 & echo $! >child; wait; sleep 60');
    const ended = runHolding(context, "a", { token: 1, signal: loss.signal }, command, 50);
    const child = Number(await waitForFile("child"));
    assert.ok(isAlive(child));
    loss.abort(lost());
    assert.equal(await ended, 5);
    assert.match(terminal.printed.at(-1) ?? "", /^LOST /);
    while (isAlive(child)) await wait(5);
  });

  for (const cause of ["loss", "SIGHUP"] as const)
    test(`[CLI-14] after a ${cause}, a child that ignores SIGTERM does not outlive its shell`, async () => {
      const context = { terminal, environment, interrupt: never };
      const loss = new AbortController();
      const command = script(`sh -c 'trap "" TERM; echo $$ >${cause}; exec sleep 600' & wait`);
      const ended = runHolding(context, "a", { token: 1, signal: loss.signal }, command, 500);
      const child = Number(await waitForFile(cause));
      if (cause === "loss") loss.abort(lost());
      else process.emit(cause, cause);
      await ended;
      await until(
        () => !isAlive(child),
        () => "the child still runs",
      );
    });

  test("[CLI-14] the command is stopped immediately if the lock is already lost", async () => {
    const context = { terminal, environment, interrupt: never };
    const loss = new AbortController();
    loss.abort(lost());
    const held = { token: 1, signal: loss.signal };
    assert.equal(await runHolding(context, "a", held, script("exec sleep 60"), 50), 5);
  });

  test("[CLI-13] an interrupt sends SIGTERM to the command, which can choose its exit code", async () => {
    const interruption = new AbortController();
    const context = { terminal, environment, interrupt: interruption.signal };
    // Use short sleeps, because a child misses a signal that arrives between fork and exec.
    const command = script('trap "exit 9" TERM; echo on >ready; while :; do sleep 0.05; done');
    const ended = runHolding(context, "a", { token: 1, signal: never }, command, 50);
    await waitForFile("ready");
    interruption.abort();
    assert.equal(await ended, 9);
  });

  test("[CLI-14] in a terminal, a loss also stops the children of the command", async (t) => {
    if (spawnSync("ps").error !== undefined) return t.skip("ps (procps) is not installed");
    pretendTerminal(t);
    const context = { terminal, environment, interrupt: never };
    const loss = new AbortController();
    const command = script(`sh -c 'trap "" TERM; echo $$ >nested; exec sleep 120' & wait`);
    const ended = runHolding(context, "a", { token: 1, signal: loss.signal }, command, 50);
    const child = Number(await waitForFile("nested"));
    loss.abort(lost());
    assert.equal(await ended, 5);
    await until(
      () => !isAlive(child),
      () => "the child still runs",
    );
  });

  test("[CLI-13] in a terminal, ^C is not forwarded, because the command has received it", async (t) => {
    pretendTerminal(t);
    const interruption = new AbortController();
    const context = { terminal, environment, interrupt: interruption.signal };
    const command = script("echo on >typed; until [ -e cleaned ]; do sleep 0.02; done");
    const ended = runHolding(context, "a", { token: 1, signal: never }, command, 50);
    await waitForFile("typed");
    interruption.abort("SIGINT");
    writeFileSync(join(directory, "cleaned"), "");
    assert.equal(await ended, 0);
  });

  test("[CLI-14] in a terminal, a process that reuses the id of a descendant gets no signal", async (t) => {
    pretendTerminal(t);
    setVariable(t, "PATH", `${directory}:${environment.PATH}`);
    const listProcess = (row: string): void =>
      writeFileSync(join(directory, "ps"), `#!/bin/sh\necho ${row}\n`, { mode: 0o755 });
    const other = spawn("sleep", ["60"]);
    const otherEnded = once(other, "exit");
    const [interruption, loss] = [new AbortController(), new AbortController()];
    const context = { terminal, environment, interrupt: interruption.signal };
    const command = script("echo $$ >parent; exec sleep 60");
    const ended = runHolding(context, "a", { token: 1, signal: loss.signal }, command, 50);
    listProcess(`${other.pid} ${await waitForFile("parent")} Monday`);
    interruption.abort("SIGINT");
    listProcess(`${other.pid} 1 Tuesday`);
    loss.abort(lost());
    assert.equal(await ended, 5);
    other.kill("SIGALRM");
    assert.deepEqual(await otherEnded, [null, "SIGALRM"]);
  });

  test("[CLI-13] a normal exit leaves the command's background process alone", async () => {
    const context = { terminal, environment, interrupt: never };
    const command = script("(sleep 0.2; echo on >survived) &");
    assert.equal(await runHolding(context, "a", { token: 1, signal: never }, command, 1), 0);
    await until(
      () => existsSync(join(directory, "survived")),
      () => "the background process was killed",
    );
  });

  // Only a system whose /bin/sh is bash can fail this test.
  test("[CLI-13] the watchdog ignores the shell's idle timeout", async (t) => {
    setVariable(t, "TMOUT", "0.02");
    const context = { terminal, environment, interrupt: never };
    const held = { token: 1, signal: never };
    assert.equal(await runHolding(context, "a", held, ["sleep", "0.2"], 50), 0);
  });
});
