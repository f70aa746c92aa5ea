/**
 * Tests the directory lock under the rules of macOS and the BSDs. On Linux, a preloaded library gives
 * `open` the flag O_EXLOCK, and reports a full backlog as ECONNREFUSED.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";

const LIBRARY = `
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>
int open64(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int fd = syscall(SYS_openat, AT_FDCWD, path, flags & ~0x20, va_arg(rest, int));
  if (fd < 0 || !(flags & 0x20) || flock(fd, LOCK_EX | (flags & O_NONBLOCK ? LOCK_NB : 0)) == 0) return fd;
  close(fd);
  errno = EAGAIN;
  return -1;
}
int connect(int fd, const void *address, unsigned length) {
  int result = syscall(SYS_connect, fd, address, length);
  if (result < 0 && errno == EAGAIN) errno = ECONNREFUSED;
  return result;
}`;
const PROGRAM = `
import { lockDirectory } from ${JSON.stringify(join(import.meta.dirname, "directory-lock.js"))};
Object.defineProperty(process, "platform", { value: "darwin" });
const take = () => lockDirectory("data").catch(({ code }) => ({ code }));
await (await take()).release?.();
const lock = await take();
console.log("release" in lock ? "taken" : (lock.code ?? "held by " + lock.pid));
process.stdin.on("end", () => lock.release?.()).resume();`;

function directory(t: TestContext): string {
  const root = mkdtempSync(join(tmpdir(), "quorate-lock-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  return root;
}

async function contend(t: TestContext, cwd: string, LD_PRELOAD = "") {
  const env = { ...process.env, LD_PRELOAD, UV_USE_IO_URING: "0" };
  const child = spawn(process.execPath, ["--input-type=module", "-e", PROGRAM], { cwd, env });
  t.after(() => child.kill("SIGKILL"));
  return { child, said: String(await once(child.stdout, "data")).trim() };
}

const isLinux = process.platform === "linux";
const skip = !(isLinux && spawnSync("cc", ["--version"]).status === 0) && "needs Linux and cc";

test("[EXC-12] a paused holder with a full backlog keeps the directory", { skip }, async (t) => {
  const root = directory(t);
  const library = join(root, "bsd.so");
  spawnSync("cc", ["-shared", "-fPIC", "-o", library, "-x", "c", "-"], { input: LIBRARY });
  const { child, said } = await contend(t, root, library);
  assert.equal(said, "taken");
  child.kill("SIGSTOP");
  for (let isFull = false; !isFull;) {
    const socket = connect(join(root, "data", "serving.3"));
    await once(socket, "connect").catch(({ code }: NodeJS.ErrnoException) => {
      assert.equal(code, "EAGAIN");
      isFull = true;
    });
    socket.destroy();
  }
  assert.equal((await contend(t, root, library)).said, `held by ${child.pid}`);
  child.kill("SIGKILL");
  await once(child, "exit");
  assert.equal((await contend(t, root, library)).said, "taken");
});

test("[EXC-12] a system that ignores O_EXLOCK is refused", { skip: !isLinux }, async (t) => {
  assert.equal((await contend(t, directory(t))).said, "CONFIG");
});
