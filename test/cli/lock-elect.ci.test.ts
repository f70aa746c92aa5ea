/** Tests `lock`, `semaphore`, `elect` and `explain` as real processes. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { Shell } from "./shell.ts";

describe("locks, semaphores and elections from a shell", () => {
  const shell = new Shell();
  before(async () => void (await shell.serve("--data-dir ./data")));
  after(() => shell.close());

  test("[CLI-13] `quorate lock` runs the command with the lock's token and name, and returns the command's exit code", async () => {
    const script = `'echo "$QUORATE_LOCK $QUORATE_TOKEN"; exit 7'`;
    const first = await shell.run(`quorate lock job --wait-ms 0 -- sh -c ${script}`);
    const second = await shell.run(`quorate lock job --wait-ms 0 -- sh -c ${script}`);
    for (const { code, stdout, stderr } of [first, second]) {
      assert.equal(code, 7, stderr);
      assert.match(stdout, /^job \d+\n$/);
    }
    const token = (text: string): number => Number(text.split(" ")[1]);
    assert.ok(token(second.stdout) > token(first.stdout));
  });

  test("[CLI-33] `lock NAME explain` describes the lock, but `lock NAME -- explain` runs a program named explain", async () => {
    await shell.run("quorate lock shown --hold 1h");
    assert.match((await shell.run("quorate lock shown explain")).stdout, /lock shown: held/);
    assert.equal((await shell.run("quorate semaphore shown explain")).code, 1);
    assert.match((await shell.run("quorate semaphore shown -- true")).stderr, /needs --permits/);
    writeFileSync(`${shell.directory}/explain`, "#!/bin/sh\nexit 7\n", { mode: 0o755 });
    const ran = await shell.run("quorate lock free -- explain");
    assert.equal(ran.code, 7, ran.stderr);
  });

  test("[SEL-38] `lock NAME revoke` takes --if-token, and checks its value", async () => {
    await shell.run("quorate lock leased --hold 1h");
    const revoke = "quorate lock leased revoke --reason x --if-token";
    assert.match((await shell.run(`${revoke} 1`)).stderr, /with another token/);
    assert.match((await shell.run(`${revoke} one`)).stderr, /INVALID.*--if-token/);
  });

  test("[CLI-13] lock exits with 1 and names the holder if the lock is taken", async () => {
    const holder = shell.start("quorate lock busy --label nightly");
    await holder.until(/holding busy/);
    const { code, stderr } = await shell.run("quorate lock busy --wait-ms 0 -- echo never");
    assert.equal(code, 1);
    assert.match(stderr, /not acquired: .*quorate-cli/);
    const explained = await shell.run("quorate explain lock/busy --output json");
    assert.equal(explained.code, 0, explained.stderr);
    assert.match(explained.stdout, /nightly/);
    holder.signal("SIGTERM");
    assert.equal((await holder.ended).code, 0);
    assert.equal((await shell.run("quorate explain lock/busy")).code, 1);
  });

  test("[CLI-13] the default label is the program, without its arguments", async () => {
    await shell.run("quorate lock dump --hold 1h -- true postgres://app:secret@db/app");
    const { stderr } = await shell.run("quorate lock dump --wait-ms 0 -- true");
    assert.match(stderr, /\(pid \d+, true\)/);
  });

  test("[CLI-13] semaphore waits until a permit is free, and explain shows the waiter", async () => {
    const first = shell.start("quorate semaphore slots --permits 2");
    const second = shell.start("quorate semaphore slots --permits 2 --label second");
    await Promise.all([first.until(/holding slots/), second.until(/holding slots/)]);
    const third = shell.start("quorate semaphore slots --permits 2 -- echo third");
    for (;;) {
      const { stdout } = await shell.run("quorate explain semaphore/slots --output json");
      const { object } = JSON.parse(stdout) as { object: { permits: number } };
      assert.equal(object.permits, 2);
      if (/"position":1/.test(stdout)) break;
    }
    second.signal("SIGTERM");
    const { code, stdout } = await third.ended;
    assert.equal(code, 0);
    assert.equal(stdout, "third\n");
    first.signal("SIGTERM");
    await Promise.all([first.ended, second.ended]);
  });

  test("[CLI-13] `quorate lock` releases the lock and exits with 2 if the program does not exist", async () => {
    const { code, stderr } = await shell.run("quorate lock ghost --wait-ms 0 -- no-such-program");
    assert.equal(code, 2);
    assert.match(stderr, /command no-such-program: cannot be started/);
    assert.equal((await shell.run("quorate lock ghost --wait-ms 0 -- true")).code, 0);
  });

  test("[CLI-30] --hold keeps the lock after the command exits, so a second run is refused", async () => {
    const line = "quorate lock nightly --hold 1h -- echo reported";
    const first = await shell.run(line);
    assert.deepEqual([first.code, first.stdout], [0, "reported\n"], first.stderr);
    const second = await shell.run(line);
    assert.deepEqual([second.code, second.stdout], [1, ""]);
    assert.match(second.stderr, /not acquired: held by quorate-cli@.*, echo\)/);
    const failed = await shell.run("quorate lock failing --hold 1h -- sh -c 'exit 7'");
    assert.equal(failed.code, 7);
    assert.equal((await shell.run("quorate lock failing --hold 1h")).code, 1);
  });

  test("[CLI-30] --hold releases the lock if the command cannot start, and stops a command that outlasts the duration", async () => {
    assert.equal((await shell.run("quorate lock typo --hold 1h -- no-such-program")).code, 2);
    assert.match((await shell.run("quorate lock typo --hold 1h")).stdout, /^typo is locked until /);
    const { code, stderr } = await shell.run("quorate lock long --hold 1s -- sleep 60");
    assert.equal(code, 5);
    assert.match(stderr, /^EXPIRED .* lock long: .* the --hold time was about to expire/);
    assert.equal((await shell.run("quorate lock x --hold 1h --wait-ms 5")).code, 2);
    assert.equal((await shell.run("quorate lock x --hold 25d")).code, 2);
  });

  test("[CLI-30] a command that ignores SIGTERM does not outlast --hold", async () => {
    const command = `'trap "" TERM; sleep 15; echo late'`;
    const line = `quorate lock slow --hold 1s --kill-after-ms 60000 -- sh -c ${command}`;
    const { code, stdout } = await shell.run(line);
    assert.deepEqual([code, stdout], [5, ""]);
  });

  test("[CLI-14] losing the lock kills the command and its children, and the exit code is 5", async () => {
    const stubborn = `'trap "" TERM; echo started; sleep 60 & wait; sleep 60'`;
    const line = `quorate lock fragile --ttl-ms 3000 --kill-after-ms 200 -- sh -c ${stubborn}`;
    const holder = shell.start(line);
    await holder.until(/started/);
    const { stdout } = await shell.run("quorate lease list");
    for (const id of stdout.trim().split("\n")) await shell.run(`quorate lease revoke ${id}`);
    const { code, stderr } = await holder.ended;
    assert.equal(code, 5, stderr);
    assert.match(stderr, /^(LOST|EXPIRED) \(definite\)/m);
  });

  test("[CLI-13] the first ^C signals the command, and the second kills it and exits with 130", async () => {
    // Use short sleeps. A sleep forked just before the signal survives and keeps stdout open.
    const command = `'trap "echo heard" TERM; echo on; while :; do sleep 0.1; done'`;
    const holder = shell.start(`quorate lock rude --ttl-ms 600000 -- sh -c ${command}`);
    await holder.until(/^on$/m);
    holder.signal("SIGINT");
    await holder.until(/heard/);
    holder.signal("SIGINT");
    // The command shares the CLI's stdout, so `ended` resolves only after both have exited.
    assert.equal((await holder.ended).code, 130);
    // The lock was not released, so it becomes free only when its lease expires.
    assert.equal((await shell.run("quorate lock rude --wait-ms 0 -- true")).code, 1);
  });

  test("[CLI-14] the command and its children end when `quorate lock` is killed", async () => {
    const command = `'(sleep 1; echo on; sleep 20; echo survived) & wait'`;
    const holder = shell.start(`quorate lock orphan -- sh -c ${command}`);
    await holder.until(/^on$/m);
    process.kill(-holder.pid, "SIGKILL");
    // The command shares the CLI's stdout, so `ended` resolves only after both have exited.
    assert.equal((await holder.ended).stdout, "on\n");
  });

  test("[CLI-15] the next candidate becomes leader when the first resigns", async () => {
    const first = shell.start("quorate elect chief one");
    await first.until(/leading chief/);
    const second = shell.start("quorate elect chief two");
    const queued = async (): Promise<boolean> =>
      /"position":1/.test((await shell.run("quorate explain election/chief --output json")).stdout);
    while (!(await queued()));
    const observer = shell.start("quorate elect chief --observe --events 2 --output json");
    await observer.until(/one/);
    first.signal("SIGINT");
    assert.equal((await first.ended).code, 0);
    await second.until(/leading chief/);
    const { code, stdout } = await observer.ended;
    assert.equal(code, 0);
    assert.match(stdout, /one[^]*two/);
    second.signal("SIGINT");
    assert.equal((await second.ended).code, 0);
  });
});
