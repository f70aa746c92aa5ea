/**
 * Tests that only one process holds a data directory at a time, even if the holder is paused or
 * killed.
 */
import assert from "node:assert/strict";
import {
  chmodSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { spawn } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import type { DirectoryLock } from "../base/ports/disk.ts";
import type { ByteStream, StreamHandler } from "../base/ports/network.ts";
import { claim, lockDirectory, connectToHolder } from "./directory-lock.ts";

const MODULE = join(import.meta.dirname, "directory-lock.js");

/** Creates a stream handler that passes received text to `onText`. */
function textHandler(onText: (text: string) => void): (stream: ByteStream) => StreamHandler {
  return () => ({
    received: (bytes) => onText(Buffer.from(bytes).toString()),
    drained: () => {},
    closed: () => {},
  });
}

async function mustLock(root: string): Promise<DirectoryLock> {
  const lock = await lockDirectory(root);
  assert.ok("release" in lock, "the directory is free");
  return lock;
}

describe("directory lock", () => {
  let root = "";
  const at = (name: string): string => join(root, name);
  const sockets = (name: string): readonly string[] =>
    readdirSync(at(name)).filter((each) => lstatSync(join(at(name), each)).isSocket());
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "quorate-lock-"));
  });

  test("[EXC-9] a lock that cannot record its holder leaves the directory free", async () => {
    mkdirSync(at("holder.json"));
    await assert.rejects(lockDirectory(root), { code: "EISDIR" });
    rmSync(at("holder.json"), { recursive: true });
    await (await mustLock(root)).release();
  });

  test("[EXC-11] Bun before 1.5 is refused, and later versions are not", async (t) => {
    t.after(() => delete process.versions["bun"]);
    for (const version of ["1.2.23", "1.4.5"]) {
      process.versions["bun"] = version;
      await assert.rejects(lockDirectory(at("a")), { code: "CONFIG", message: /Use Bun 1\.5/ });
    }
    assert.deepEqual(readdirSync(root), []);
    for (const version of ["1.5.0", "1.10.0", "2.0.0"]) {
      process.versions["bun"] = version;
      await (await mustLock(at("a"))).release();
    }
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  /**
   * Spawns a process that tries to lock directory `name`, prints the result and runs until it is
   * killed.
   */
  function spawnContender(name: string, user?: number): ReturnType<typeof spawn> {
    const program = [
      `import { lockDirectory } from ${JSON.stringify(MODULE)};`,
      // Switch users after the import, because the new user may not be allowed to read the module.
      ...(user === undefined ? [] : [`process.setgid(${user}); process.setuid(${user});`]),
      `const lock = await lockDirectory(${JSON.stringify(at(name))}).catch((e) => ({ code: e.code }));`,
      `console.log("release" in lock ? "taken" : JSON.stringify(lock));`,
      `setInterval(() => {}, 1e6);`,
    ].join("\n");
    return spawn(process.execPath, ["--input-type=module", "-e", program], {
      stdio: ["ignore", "pipe", "inherit"],
      cwd: "/",
    });
  }
  async function readOutput(child: ReturnType<typeof spawn>): Promise<string> {
    const [text] = (await once(child.stdout ?? assert.fail("no output"), "data")) as [Buffer];
    return text.toString().trim();
  }

  test("[EXC-10] locking fails instead of hanging if the directory cannot be created", async () => {
    writeFileSync(at("file"), "");
    for (const path of ["/proc/none", "/proc/none/below", at("file"), at("file/below")])
      await assert.rejects(lockDirectory(path), { code: /^E/ }, path);
    const lock = await mustLock(at("one/two/three"));
    await lock.release();
  });

  test("[EXC-1] exactly one of 24 concurrent attempts gets the lock, and a later attempt learns the holder's pid", async () => {
    const outcomes = await Promise.all(Array.from({ length: 24 }, () => lockDirectory(at("data"))));
    const locks = outcomes.filter((each) => "release" in each);
    assert.equal(locks.length, 1);
    assert.deepEqual(sockets("data"), ["serving.1"]);
    const again = await lockDirectory(at("data"));
    assert.ok(!("release" in again));
    assert.equal(again.pid, process.pid);
    await locks[0]?.release();
  });

  test("[EXC-2] a paused holder keeps the lock, and a killed holder loses it immediately", async () => {
    for (let round = 0; round < 3; round++) {
      const child = spawnContender("data");
      assert.equal(await readOutput(child), "taken");
      child.kill("SIGSTOP");
      assert.ok(!("release" in (await lockDirectory(at("data")))));
      child.kill("SIGKILL");
      await once(child, "exit");
    }
    const lock = await mustLock(at("data"));
    assert.deepEqual(sockets("data"), ["serving.3", "serving.4"]);
    await lock.release();
  });

  test("[EXC-2] a holder that dies before it accepts a connection counts as gone", async (t) => {
    /** Starts a holder that stops listening once the next connection is in its backlog. */
    const startDyingHolder = async (name: string): Promise<void> => {
      mkdirSync(at(name));
      const holder = createServer().listen(at(`${name}/socket`));
      await once(holder, "listening");
      linkSync(at(`${name}/socket`), at(`${name}/serving.1`));
      const die = (): void => queueMicrotask(() => holder.close());
      subscribe("net.client.socket", die);
      t.after(() => unsubscribe("net.client.socket", die));
    };
    await startDyingHolder("a");
    await (await mustLock(at("a"))).release();
    await startDyingHolder("b");
    const ignore = textHandler(() => {});
    assert.equal(await connectToHolder(at("b"), ignore), undefined);
  });

  test("[EXC-2] releasing the lock leaves a plain file and no socket, so the directory can be copied", async () => {
    await (await mustLock(at("data"))).release();
    assert.deepEqual(readdirSync(at("data")), ["serving.2"]);
    assert.deepEqual(sockets("data"), []);
    await (await mustLock(at("data"))).release();
    assert.deepEqual(readdirSync(at("data")), ["serving.4"]);
  });

  test("[EXC-3] a connection made before accept() is served once accept() is called", async () => {
    const lock = await mustLock(at("data"));
    let answer = (_text: string): void => {};
    const answered = new Promise<string>((resolve) => (answer = resolve));
    const stream = await connectToHolder(at("data"), textHandler(answer));
    stream?.write(Buffer.from("early"));
    const heard = await new Promise<string>((resolve) => {
      lock.accept((peer) =>
        textHandler((text) => {
          resolve(text);
          peer.write(Buffer.from("heard"));
        })(peer),
      );
    });
    assert.equal(heard, "early");
    assert.equal(await answered, "heard");
    stream?.destroy();
    await lock.release();
    assert.equal(
      await connectToHolder(
        at("data"),
        textHandler(() => {}),
      ),
      undefined,
    );
  });

  test(
    "[EXC-4] locking works when the path is too long for a socket address",
    {
      skip: process.platform === "linux" ? false : "needs /proc",
    },
    async () => {
      const long = join("d".repeat(100), "e".repeat(100));
      const lock = await mustLock(at(long));
      assert.ok(!("release" in (await lockDirectory(at(long)))));
      lock.accept(textHandler(() => {}));
      const stream = await connectToHolder(
        at(long),
        textHandler(() => {}),
      );
      assert.ok(stream !== undefined);
      stream.destroy();
      await lock.release();
    },
  );

  test(
    "[EXC-5] another user's process is refused and gets the holder's pid",
    {
      skip: process.getuid?.() === 0 ? false : "switching users requires root",
    },
    async () => {
      const lock = await mustLock(at("data"));
      assert.equal(lstatSync(join(at("data"), "serving.1")).mode & 0o777, 0o600);
      // The other user is refused even if the directory is world-writable.
      chmodSync(root, 0o777);
      chmodSync(at("data"), 0o777);
      const child = spawnContender("data", 65_534);
      assert.match(await readOutput(child), new RegExp(`"pid":${process.pid}`));
      child.kill("SIGKILL");
      await lock.release();
      // Releasing the lock replaces the socket with a plain file, so any user can see that the
      // directory is free.
      const next = spawnContender("data", 65_534);
      assert.equal(await readOutput(next), "taken");
      next.kill("SIGKILL");
      await once(next, "exit");
    },
  );

  test("[EXC-6] a process that was paused while locking gives up if a newer lock socket exists", async () => {
    await (await mustLock(at("data"))).release();
    const holder = await mustLock(at("data"));
    // Simulate a process that listed the directory while it was still empty. It now claims the
    // first socket name, `serving.1`, which has been removed in the meantime.
    assert.equal(await claim(at("data"), 1), undefined);
    assert.deepEqual(sockets("data"), ["serving.3"]);
    assert.ok(!("release" in (await lockDirectory(at("data")))));
    await holder.release();
  });

  test("[EXC-7] only one of three node:cluster workers gets the lock", async () => {
    const program = join(root, "workers.mjs");
    writeFileSync(
      program,
      [
        `import cluster from "node:cluster";`,
        `import { lockDirectory } from ${JSON.stringify(MODULE)};`,
        `if (cluster.isPrimary) {`,
        `  const found = [];`,
        `  for (let n = 0; n < 3; n++) cluster.fork().on("message", (each) => {`,
        `    found.push(each);`,
        `    if (found.length === 3) { console.log(found.sort().join(" ")); process.exit(0); }`,
        `  });`,
        `} else {`,
        `  const lock = await lockDirectory(${JSON.stringify(at("data"))});`,
        `  process.send("release" in lock ? "taken" : "refused");`,
        `}`,
      ].join("\n"),
    );
    const primary = spawn(process.execPath, [program], { stdio: ["ignore", "pipe", "inherit"] });
    assert.equal(await readOutput(primary), "refused refused taken");
  });
});
