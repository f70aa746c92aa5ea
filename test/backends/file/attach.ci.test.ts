/**
 * Tests connections that share one data directory, within a process and across processes:
 * attaching, takeover and errors.
 */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { text, utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { lockDirectory } from "../../../src/host/directory-lock.ts";
import { connect } from "../../../src/sdk/index.ts";
import type { Quorate } from "../../../src/sdk/quorate.ts";
import type { StreamHandler } from "../../../src/base/ports/network.ts";
import { Shell } from "../../cli/shell.ts";
import { until } from "../../support/until.ts";
import { holderPid } from "./processes.ts";

const SDK = join(import.meta.dirname, "../../../src/sdk/index.js");
/**
 * The time allowed for another connection to take over the directory. It is shorter than the
 * handshake timeout (5 s) and the silence timeout (8 s), to show that a takeover waits for neither.
 */
const PROMPT_MS = 4_000;

async function put(q: Quorate, key: string, value: string): Promise<void> {
  const request = { kind: "put", key: utf8(key), value: utf8(value) } as const;
  await q.commitment.keyspace.call(request, { timeoutMs: 60_000 });
}

async function get(q: Quorate, key: string): Promise<string | undefined> {
  const request = { kind: "range", key: utf8(key) } as const;
  const { kvs } = await q.commitment.keyspace.call(request, { timeoutMs: 60_000 });
  return kvs[0] === undefined ? undefined : text(kvs[0].value);
}

describe("many processes on one data directory", { timeout: 240_000 }, () => {
  let directory = "";
  const open: Quorate[] = [];
  const children: ChildProcess[] = [];
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "quorate-attach-"));
  });
  afterEach(async () => {
    for (const q of open.splice(0)) await q.close();
    for (const child of children.splice(0)) child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  });

  async function attach(options: Parameters<typeof connect>[1] = {}): Promise<Quorate> {
    const q = await connect(`file:${directory}`, options);
    open.push(q);
    return q;
  }

  /** Starts a process that runs `body` with `q` connected to the directory. */
  function spawnProgram(body: string, options: Parameters<typeof connect>[1] = {}): ChildProcess {
    const lines = [
      `import { connect } from ${JSON.stringify(SDK)};`,
      `const q = await connect(${JSON.stringify(`file:${directory}`)}, ${JSON.stringify(options)});`,
      `const put = (key) => q.commitment.keyspace.call({ kind: "put", key, value: "x" });`,
      body,
    ];
    const child = spawn(process.execPath, ["--input-type=module", "-e", lines.join("\n")], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    children.push(child);
    return child;
  }

  /** Starts a process that serves the directory until the test ends. */
  async function spawnServing(): Promise<ChildProcess> {
    const child = spawnProgram(
      "await put('a'); console.log('ready'); setTimeout(() => {}, 600_000);",
    );
    await once(child.stdout ?? assert.fail(), "data");
    return child;
  }

  test("[ATT-1] a second connection attaches to the first and shares its locks and keys", async () => {
    const first = await attach({ service: "first" });
    const second = await attach({ service: "second" });
    const held = await first.lock("deploy").acquire();
    const refused = await second.lock("deploy").tryAcquire();
    assert.ok(!refused.ok);
    assert.match(refused.why, /held by first@/);
    const waiting = second.lock("deploy").acquire();
    await held.release();
    assert.ok((await waiting).token > held.token);
    await put(second, "key", "from second");
    assert.equal(await get(first, "key"), "from second");
  });

  test("[ATT-4] [ATT-5] [ATT-6] when the serving connection closes, another takes over quickly and no lock, waiter or watch is lost", async () => {
    const [first, second, third] = [await attach(), await attach(), await attach()];
    const held = await second.lock("second").acquire();
    const seen: string[] = [];
    const seeing = (async (): Promise<void> => {
      const range = { key: utf8("n/"), end: utf8("n0") };
      for await (const { events } of second.commitment.keyspace.watch(range))
        for (const { kv } of events) {
          seen.push(text(kv.value));
          if (text(kv.value) === "end") return;
        }
    })();
    const waiting = third.lock("second").acquire();
    const expected: string[] = [];
    let closing: Promise<void> | undefined;
    let slowestMs = 0;
    for (let number = 0; number < 60; number++) {
      if (number === 20) closing = first.close();
      const from = performance.now();
      await put(third, `n/${number % 7}`, String(number));
      slowestMs = Math.max(slowestMs, performance.now() - from);
      expected.push(String(number));
    }
    await closing;
    await put(third, "n/0", "end");
    await seeing;
    assert.deepEqual(seen, [...expected, "end"]);
    assert.ok(!held.signal.aborted);
    assert.ok(slowestMs < PROMPT_MS, `a call took ${slowestMs.toFixed(0)} ms`);
    await held.release();
    assert.ok((await waiting).token > held.token);
  });

  test("[ATT-2] [ATT-3] each command is executed exactly once while five connections close in turn", async (t) => {
    const all: Quorate[] = [];
    for (let n = 0; n < 6; n++) all.push(await attach());
    const last = all.at(-1) ?? assert.fail();
    const from = performance.now();
    let going = true;
    let sent = 0;
    const sending = Promise.all(
      Array.from({ length: 8 }, async () => {
        while (going) await put(last, `once/${sent++}`, "x");
      }),
    );
    for (const q of all.slice(0, -1)) {
      const goal = sent + 50;
      await until(
        () => sent >= goal,
        () => `${sent} commands`,
      );
      await q.close();
    }
    const goal = sent + 50;
    await until(
      () => sent >= goal,
      () => `${sent} commands`,
    );
    going = false;
    await sending;
    const { kvs } = await last.commitment.keyspace.call({
      kind: "range",
      key: utf8("once/"),
      end: utf8("once0"),
    });
    assert.equal(kvs.length, sent);
    for (const kv of kvs) assert.equal(kv.version, 1, text(kv.key));
    t.diagnostic(`5 hand-overs, ${sent} commands in ${(performance.now() - from).toFixed(0)} ms`);
  });

  test("[ATT-7] neither serving a directory nor attaching to it keeps a process alive", async () => {
    const untilSignal =
      "const t = setTimeout(() => {}, 600_000); process.once('SIGUSR2', () => clearTimeout(t));";
    const serving = spawnProgram(`${untilSignal} await put('a'); console.log('ready');`);
    await once(serving.stdout ?? assert.fail(), "data");
    const attached = spawnProgram("await put('b');");
    const [code] = (await once(attached, "exit")) as [number];
    assert.equal(code, 0);
    // The serving process exits without calling `close`, and the test process takes over.
    const q = await attach();
    assert.equal(holderPid(directory), serving.pid);
    serving.kill("SIGUSR2");
    const [ended] = (await once(serving, "exit")) as [number];
    assert.equal(ended, 0);
    assert.equal(await get(q, "a"), "x");
    assert.equal(await get(q, "b"), "x");
    assert.equal(holderPid(directory), process.pid);
  });

  test("[EXC-2] [ATT-2] a paused process keeps the directory, and replies to pending requests when it resumes", async () => {
    const serving = await spawnServing();
    const q = await attach();
    serving.kill("SIGSTOP");
    let answered = false;
    const call = put(q, "asked", "1").then(() => {
      answered = true;
    });
    const other = connect(`file:${directory}`);
    // There is no event to wait for. A wrong reply or takeover would happen within this delay.
    await new Promise((resolve) => setTimeout(resolve, 300));
    assert.equal(answered, false);
    assert.equal(holderPid(directory), serving.pid);
    serving.kill("SIGCONT");
    await call;
    open.push(await other);
    assert.equal(await get(q, "asked"), "1");
    assert.equal(holderPid(directory), serving.pid);
  });

  test("[ATT-11] if the serving process is paused, the timeout error names its pid", async () => {
    const serving = await spawnServing();
    const q = await attach();
    await put(q, "b", "1");
    serving.kill("SIGSTOP");
    const call = q.commitment.keyspace.call({ kind: "status" }, { timeoutMs: 100 });
    await assert.rejects(call, (error: unknown) => {
      assert.ok(QuorateError.is(error, "TIMEOUT"), String(error));
      assert.match(error.message, new RegExp(`pid ${serving.pid} \\(.*does not answer`));
      return true;
    });
    serving.kill("SIGKILL");
  });

  test("[ATT-8] attaching to an incompatible or unresponsive process fails with an error that names its pid", async () => {
    const lock = await lockDirectory(directory);
    assert.ok("release" in lock);
    await lock.announce("quorate://127.0.0.1:1");
    const silent: StreamHandler = { received: () => {}, drained: () => {}, closed: () => {} };
    const refused = async (pattern: RegExp, retry: string): Promise<void> => {
      const error: unknown = await connect(`file:${directory}`).catch((each: unknown) => each);
      assert.ok(QuorateError.is(error, "DATA_DIR_IN_USE"), String(error));
      assert.equal(error.outcome, "definite");
      assert.match(error.message, new RegExp(` pid ${process.pid} \\(`));
      assert.match(error.message, pattern);
      assert.equal(error.details["url"], "quorate://127.0.0.1:1");
      assert.equal(error.retry, retry);
    };
    let greeting = "\0\0\0\u0004????";
    lock.accept((stream) => {
      if (greeting !== "") stream.write(Buffer.from(greeting));
      return silent;
    });
    await refused(/cannot be attached to: it replied in another protocol/, "never");
    greeting = "";
    const silence = /which has not answered for \d+ s\. It may be paused: continue or end it\./;
    await refused(silence, "backoff");
    await lock.release();
  });

  test("[ATT-6] processes that all receive SIGTERM at once release their locks and exit", async () => {
    const names = ["a", "b", "c", "d"];
    const processes = names.map((name) =>
      spawnProgram(`const held = await q.lock("own/${name}").acquire(); console.log("holds");`, {
        closeOn: ["SIGTERM"],
      }),
    );
    await Promise.all(processes.map((child) => once(child.stdout ?? assert.fail(), "data")));
    const ended = processes.map(async (child): Promise<unknown> => (await once(child, "exit"))[1]);
    for (const child of processes) child.kill("SIGTERM");
    assert.deepEqual(await Promise.all(ended), Array(4).fill("SIGTERM"));
    const q = await attach();
    for (const name of names) assert.ok((await q.lock(`own/${name}`).tryAcquire()).ok, name);
  });

  test("[ATT-6] a connection that closes during a slow takeover releases its locks", async () => {
    const serving = await spawnServing();
    const q = await attach({ sessionTtlMs: 60_000 });
    await q.lock("own").acquire();
    serving.kill("SIGSTOP");
    await Promise.all([q.close(), delay(1_200).then(() => serving.kill("SIGKILL"))]);
    assert.ok((await (await attach()).lock("own").tryAcquire()).ok);
  });

  test("[ATT-9] if a corrupt log prevents taking over the directory, a waiting call's error names the corruption", async () => {
    const serving = await spawnServing();
    const q = await attach();
    for (let n = 0; n < 3; n++) await put(q, "b", String(n));
    const segment = readdirSync(directory).find((name) => name.startsWith("log-"));
    const path = join(directory, segment ?? assert.fail("no log"));
    const bytes = readFileSync(path);
    bytes.writeUInt8(bytes.readUInt8(600) ^ 0x40, 600);
    writeFileSync(path, bytes);
    serving.kill("SIGKILL");
    await once(serving, "exit");
    const request = { kind: "put", key: utf8("c"), value: utf8("1") } as const;
    const error: unknown = await q.commitment.keyspace
      .call(request, { timeoutMs: 2_000 })
      .catch((each: unknown) => each);
    assert.ok(QuorateError.is(error, "TIMEOUT"), String(error));
    assert.match(
      error.message,
      /no process serves the data directory, and opening it here failed: DAMAGED /,
    );
    assert.ok(QuorateError.is(error.cause, "DAMAGED"));
  });

  test("[ATT-9] a connection that tries to take over a deleted directory does not recreate it", async () => {
    const [first, second] = [await attach(), await attach()];
    await put(second, "a", "1");
    rmSync(directory, { recursive: true });
    await assert.rejects(first.close(), (error: unknown) => QuorateError.is(error, "DISK"));
    open.splice(open.indexOf(first), 1);
    const request = { kind: "put", key: utf8("b"), value: utf8("1") } as const;
    const call = second.commitment.keyspace.call(request, { timeoutMs: 1_000 });
    await assert.rejects(call, /TIMEOUT .*opening it here failed: DISK .*deleted or replaced/);
    assert.equal(existsSync(directory), false);
  });

  test("[ATT-1] [ATT-2] when `quorate serve` exits, an attached program takes over its directory and serves the CLI", async () => {
    const shell = new Shell();
    try {
      const server = await shell.serve(`--data-dir ${directory}`);
      const q = await attach();
      const held = await q.lock("own").acquire();
      assert.equal((await shell.run("quorate put over-tcp 1")).code, 0);
      assert.equal((await shell.run(`quorate put over-file 2 --url file:${directory}`)).code, 0);
      assert.equal(await get(q, "over-tcp"), "1");
      server.signal("SIGTERM");
      assert.equal((await server.ended).code, 0);
      // The test process now serves the directory, and the CLI attaches to it.
      const got = await shell.run(`quorate get over-file --raw --url file:${directory}`);
      assert.equal(got.stdout, "2", got.stderr);
      const taken = await shell.run(`quorate lock own --wait-ms 0 --url file:${directory} -- true`);
      assert.equal(taken.code, 1, taken.stderr);
      const second = await shell.run(`quorate serve --data-dir ${directory}`);
      assert.match(second.stderr, new RegExp(`^DATA_DIR_IN_USE .*pid ${process.pid} `));
      assert.ok(!held.signal.aborted);
    } finally {
      await shell.close();
    }
  });

  test("[ATT-10] authentication applies to network clients, but not to programs that open the directory", async () => {
    const shell = new Shell();
    try {
      await shell.serve(`--data-dir ${directory}`);
      const attached = await attach();
      const runAuth = async (...words: readonly string[]): Promise<void> => {
        const done = await shell.run(`quorate auth ${words.join(" ")}`, "secret\n");
        assert.equal(done.code, 0, done.stderr);
      };
      await runAuth("user add root");
      await runAuth("role add root");
      await runAuth("user grant root root");
      await runAuth("enable");
      await put(attached, "inside", "1");
      assert.equal(await get(attached, "inside"), "1");
      const refused = await shell.run("quorate get inside");
      assert.equal(refused.code, 3, refused.stdout);
      assert.match(refused.stderr, /^(UNAUTHENTICATED|PERMISSION_DENIED) /);
      const call = await shell.run("quorate get inside --raw --user root:secret");
      assert.equal(call.stdout, "1", call.stderr);
    } finally {
      await shell.close();
    }
    // The test process now serves the directory. It has full access although authentication is
    // still enabled.
    const alone = await attach();
    await put(alone, "inside", "2");
  });

  test("[EXC-7] [ATT-2] node:cluster workers share a directory and continue after the serving worker is killed", async () => {
    const worker = join(import.meta.dirname, "worker.js");
    const child = spawn(process.execPath, [worker, directory, "4", "15"]);
    children.push(child);
    let errors = "";
    child.stderr.on("data", (part: Buffer) => (errors += part.toString()));
    const [printed] = (await once(child.stdout, "data")) as [Buffer];
    const { heard, count } = JSON.parse(printed.toString()) as { heard: number; count: number };
    assert.ok(heard >= 45, `the surviving three counted 15 each: ${heard}\n${errors}`);
    // The killed worker may have written its last increment without reporting it.
    assert.ok(
      count === heard || count === heard + 1,
      `${count} increments stored, ${heard} reported`,
    );
  });
});
