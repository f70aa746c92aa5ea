/** Tests `quorate up`, which starts, monitors and stops a local cluster. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { Shell, type Running } from "../../cli/shell.ts";
import { until } from "../../support/until.ts";

interface ClusterStatus {
  readonly members: readonly {
    readonly name: string;
    readonly url: string;
    readonly pid: number;
    readonly condition: string;
    readonly role?: string;
    readonly term?: number;
    readonly applied?: number;
    readonly behind?: number;
  }[];
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    // A zombie process counts as dead.
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
  } catch {
    return false;
  }
}

describe("quorate up", { timeout: 480_000 }, () => {
  const shell = new Shell();
  before(() => {
    delete shell.environment["QUORATE_LISTEN"];
  });
  after(() => shell.close());

  /**
   * Starts `quorate up` and waits for a status update in which all members respond and one is the
   * leader.
   */
  async function up(
    flags: string,
  ): Promise<{ readonly running: Running; readonly shown: ClusterStatus }> {
    const running = shell.start(`quorate up ${flags} --every-ms 50 --output json`);
    let shown: ClusterStatus | undefined;
    await until(
      async () => {
        const text = await running.until(/\n/);
        const updates = text.split("\n").filter((each) => each.startsWith('{"members"'));
        shown = updates.map((each) => JSON.parse(each) as ClusterStatus).findLast(isHealthy);
        return shown !== undefined;
      },
      () => "no status update shows a healthy cluster",
    );
    return { running, shown: shown ?? assert.fail("no status update was found") };
  }

  function isHealthy({ members }: ClusterStatus): boolean {
    return (
      members.every(({ role, pid }) => role !== undefined && pid > 0) &&
      members.filter(({ role }) => role === "leader").length === 1
    );
  }

  const pidsOf = ({ members }: ClusterStatus): readonly number[] => members.map(({ pid }) => pid);
  const waitForExit = (pids: readonly number[]): Promise<unknown> =>
    until(
      () => !pids.some(isAlive),
      () => `${pids.filter(isAlive).join(", ")} are still running`,
    );

  test("[UP-1] `up` starts and stops a cluster, and a second run reuses its data and addresses", async () => {
    const first = await up("--nodes 3 --data-dir ./one");
    assert.equal(first.shown.members.length, 3);
    const url = first.shown.members.map((each) => each.url.replace("quorate://", "")).join(",");
    {
      await using q = await connect(`quorate://${url}`);
      const held = await q.lock("of the first").acquire();
      assert.ok(held.token > 0);
    }
    first.running.signal("SIGINT");
    assert.equal((await first.running.ended).code, 0);
    await waitForExit(pidsOf(first.shown));
    const second = await up("--data-dir ./one");
    assert.deepEqual(
      second.shown.members.map((each) => each.url),
      first.shown.members.map((each) => each.url),
    );
    assert.ok(second.shown.members.every(({ applied = 0 }) => applied > 3));
    second.running.signal("SIGTERM");
    assert.equal((await second.running.ended).code, 0);
    await waitForExit(pidsOf(second.shown));
    const other = await shell.run("quorate up --nodes 5 --data-dir ./one");
    assert.equal(other.code, 2, other.stderr);
    assert.match(other.stderr, /has 3 members, not 5/);
  });

  test("[UP-5] a second `up` on the same directory prints the running cluster's URL and exits with 3", async () => {
    const first = await up("--nodes 1 --data-dir ./once");
    const [member] = first.shown.members;
    const second = await shell.run("quorate up --data-dir ./once");
    assert.equal(second.code, 3, second.stderr);
    assert.match(second.stderr, /^DATA_DIR_IN_USE .* is already running at (\S+)\. /);
    assert.ok(second.stderr.includes(`at ${member?.url}.`), second.stderr);
    assert.equal(second.stderr.trim().split("\n").length, 1);
    assert.equal((await shell.run(`quorate put alive 1 --url ${member?.url}`)).code, 0);
    first.running.signal("SIGINT");
    assert.equal((await first.running.ended).code, 0);
    assert.equal((await shell.run("quorate up --updates 1 --data-dir ./once")).code, 0);
  });

  test("[UP-2] all members exit when `up` is killed, and one that somebody else paused exits when it resumes", async () => {
    const { running, shown } = await up("--nodes 3 --data-dir ./two");
    const pids = pidsOf(shown);
    const stopped = pids[0] ?? assert.fail("expected three members");
    process.kill(stopped, "SIGSTOP");
    running.signal("SIGKILL");
    await running.ended;
    await until(
      () => !pids.slice(1).some(isAlive),
      () => "members are still running",
    );
    // The kernel sends SIGCONT to the paused processes of an orphaned process group. No group is
    // orphaned here, so the test sends it.
    process.kill(stopped, "SIGCONT");
    await waitForExit(pids);
  });

  test("[UP-2] [UP-7] `up --chaos` reports a paused leader, and resumes it even if `up` is killed", async () => {
    // The first faults of this seed are a partition and a pause, both of the leader.
    const running = shell.start("quorate up --chaos --seed 49 --every-ms 10 --data-dir ./five");
    const output = await running.until(/pause m\d \(leader\) for [\d.]+ s\n/);
    assert.match(output, /partition m\d \(leader\) [^]* outage: a client waited [\d.]+ s/);
    const pids = ["m1", "m2", "m3"].map((name) => {
      const holder = readFileSync(join(shell.directory, "five", name, "holder.json"), "utf8");
      return (JSON.parse(holder) as { readonly pid: number }).pid;
    });
    const isPaused = (pid: number): boolean =>
      /^State:\s+T/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
    await until(
      () => pids.some(isPaused),
      () => "no member is paused",
    );
    running.signal("SIGKILL");
    await waitForExit(pids);
  });

  test("[UP-3] `up` prints the cluster's URL, how to stop it, and one line per status update", async () => {
    const { code, stdout, stderr } = await shell.run(
      "quorate up --nodes 1 --updates 2 --every-ms 50 --data-dir ./three",
    );
    assert.equal(code, 0, stderr);
    assert.match(stderr, /a cluster of 1 serves quorate:\/\/127\.0\.0\.1:\d+; \^C stops/);
    const lines = stdout.trim().split("\n");
    assert.equal(lines.length, 2);
    for (const line of lines) assert.match(line, /^m1=leader term=\d+ applied=\d+$/);
    const kept = JSON.parse(
      readFileSync(join(shell.directory, "three", "up.json"), "utf8"),
    ) as unknown;
    assert.ok(Array.isArray(kept));
  });

  test("[UP-4] `up` shows each member's status without a password when authentication is enabled", async () => {
    const first = await up("--nodes 3 --data-dir ./four");
    const url = first.shown.members.map((each) => each.url.replace("quorate://", "")).join(",");
    const at = `--url quorate://${url}`;
    const steps = ["user add root", "user grant root root", "enable"];
    for (const words of steps) {
      const { code, stderr } = await shell.run(`quorate auth ${words} ${at}`, "secret\n");
      assert.equal(code, 0, `${words}: ${stderr}`);
    }
    first.running.signal("SIGINT");
    await first.running.ended;
    const second = await up("--data-dir ./four");
    for (const { role, term = 0, applied = 0 } of second.shown.members) {
      assert.ok(role === "leader" || role === "follower");
      assert.ok(term > 0 && applied > 3, `term ${term}, applied ${applied}`);
    }
    second.running.signal("SIGINT");
    assert.equal((await second.running.ended).code, 0);
    await waitForExit(pidsOf(second.shown));
  });
});
