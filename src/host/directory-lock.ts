/**
 * Locks a data directory with a local socket inside it. Other processes reach the holder through
 * the same socket.
 *
 * The holder listens on `serving.N`, and only the highest N counts. If that socket refuses
 * connections, the holder is gone. The kernel closes the socket whenever a process exits, but keeps
 * it open while the process is paused.
 *
 * A contender listens under a temporary name and then hard-links that name to `serving.N+1`. Only
 * one contender's link can succeed. On release, the holder leaves a plain file with the next
 * number.
 *
 * Invariants:
 * - I1 A socket is listening before it is linked as `serving.N`, so a refused connection means that
 *   its holder is gone.
 * - I2 The highest N is never removed, so a contender with an outdated listing finds a higher
 *   number and withdraws.
 * - I3 Only the directory's user can connect to the socket.
 * - I4 If the holder's `serving.N` disappears, the directory was deleted, moved or replaced. The
 *   holder has lost the lock and modifies nothing at that path.
 * - I5 Only Linux tells a full backlog from a socket without a listener. Elsewhere, a contender must
 *   first get the kernel's lock on the directory, which a paused holder keeps.
 *
 * All processes must run on one machine, in any network or PID namespace. They may exit, pause or
 * be killed. Windows, filesystems shared between machines, and filesystems without sockets or hard
 * links are not supported.
 */
import { constants, type Stats } from "node:fs";
import {
  chmod,
  link,
  lstat,
  open,
  readdir,
  readFile,
  rm,
  writeFile,
  type FileHandle,
} from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join, relative } from "node:path";
import { fail } from "../base/errors.ts";
import type { DirectoryHolder, DirectoryLock } from "../base/ports/disk.ts";
import type { ByteStream, StreamHandler } from "../base/ports/network.ts";
import { hostEntropy } from "./entropy.ts";
import { makeDirectory } from "./make-directory.ts";
import { streamOf } from "./network.ts";
import { SameInode } from "./same-inode.ts";

const HOLDER = "holder.json";
const SERVING = /^serving\.(\d{1,15})$/;
const TEMPORARY_PREFIX = "applying-";
/** The longest path that fits in a socket address, excluding the terminating NUL. */
const SOCKET_PATH_BYTES_MAX = process.platform === "linux" ? 107 : 103;
/** On macOS and the BSDs, this flag makes `open` take an exclusive `flock`. Node does not name it. */
const O_EXLOCK = 0x20;

/** Reports whether the lock has created the file `name`. */
export function isLockFile(name: string): boolean {
  return name === HOLDER || SERVING.test(name) || name.startsWith(TEMPORARY_PREFIX);
}

/** A directory that this process has locked. */
export interface HeldDirectory extends DirectoryLock {
  /** Throws if the directory was deleted or replaced. */
  check(): Promise<void>;
}

type Attach = (stream: ByteStream) => StreamHandler;

/** Locks `root`, or returns its current holder. Creates the directory if it is missing. */
export async function lockDirectory(root: string): Promise<HeldDirectory | DirectoryHolder> {
  requireExactSocketErrors(root);
  await makeDirectory(root);
  if (process.platform === "linux" || process.platform === "android") return await contend(root);
  const handle = await lockInKernel(root);
  if (handle === undefined) return await readHolder(root);
  const held = await contend(root).catch((error: unknown) => closeAndThrow(handle, error));
  if ("release" in held)
    return { ...held, release: () => held.release().finally(() => handle.close()) };
  await handle.close();
  return held;
}

async function closeAndThrow(handle: FileHandle, error: unknown): Promise<never> {
  await handle.close();
  throw error;
}

/** Returns the handle that holds the lock (I5), or undefined if the lock is taken. */
async function lockInKernel(root: string): Promise<FileHandle | undefined> {
  const attempt = (): Promise<FileHandle | undefined> =>
    open(root, O_EXLOCK | constants.O_NONBLOCK).catch((error: NodeJS.ErrnoException) =>
      error.code === "EAGAIN" ? undefined : Promise.reject(error),
    );
  const handle = await attempt();
  if (handle === undefined) return undefined;
  // A system or runtime may ignore the flag, so check that the lock excludes a second attempt.
  const second = await attempt().catch((error: unknown) => closeAndThrow(handle, error));
  if (second === undefined) return handle;
  await Promise.all([handle.close(), second.close()]);
  throw fail("CONFIG", {
    object: `data directory ${root}`,
    what: "cannot be locked, because this system or runtime ignores O_EXLOCK",
    remedy: "Use Linux, or Node on macOS with a local disk, or connect to a server.",
  });
}

async function contend(root: string): Promise<HeldDirectory | DirectoryHolder> {
  for (;;) {
    const last = await highestNumber(root);
    const found = last === 0 ? "gone" : await probe(root, last);
    if (found === "moved") continue;
    if (found !== "gone") {
      if (typeof found === "object") found.destroy();
      return readHolder(root);
    }
    const made = await claim(root, last + 1);
    if (made === undefined) continue;
    return createLock(root, last + 1, made).catch((error: unknown) => {
      stop(made);
      throw error;
    });
  }
}

/**
 * Before 1.5, Bun reports a full backlog and a lack of file descriptors as it reports a socket
 * without a listener. A contender would take the directory from a holder that is alive (I1).
 */
function requireExactSocketErrors(root: string): void {
  const version = process.versions["bun"];
  if (version === undefined || !/^(0|1\.[0-4])\./.test(version)) return;
  throw fail("CONFIG", {
    object: `data directory ${root}`,
    what: `cannot be locked on Bun ${version}, which cannot tell a busy holder from a dead one`,
    remedy: "Use Bun 1.5 or later, or connect to a server.",
  });
}

/**
 * Opens a stream to the holder of `root`. Returns undefined if there is no holder. Rejects with
 * DATA_DIR_IN_USE if the socket belongs to another user, even if that user's process has died.
 */
export async function connectToHolder(
  root: string,
  attach: Attach,
): Promise<ByteStream | undefined> {
  for (;;) {
    const last = await highestNumber(root);
    const found = last === 0 ? "gone" : await probe(root, last);
    if (typeof found === "object") return streamOf(found, `the process that holds ${root}`, attach);
    if (found === "gone") return undefined;
    if (found === "forbidden") throw await otherUserError(root, last);
    if (found === "busy") throw await backlogFullError(root);
  }
}

/**
 * Returns the highest N among the lock files named `serving.N`. Returns 0 if there are none or the
 * directory is missing.
 */
async function highestNumber(root: string): Promise<number> {
  const names = await readdir(root).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return [];
    throw error;
  });
  return Math.max(0, ...names.map((name) => Number(SERVING.exec(name)?.[1] ?? 0)));
}

/**
 * Connects to `serving.N`. Returns the socket, or the reason why the connection failed:
 * - `gone`: no process is listening.
 * - `moved`: a higher number has replaced the file, or the holder stopped listening before it
 *   accepted the connection. The caller must look again.
 * - `busy`: the listen backlog is full.
 * - `forbidden`: the socket belongs to another user.
 */
async function probe(
  root: string,
  n: number,
): Promise<Socket | "gone" | "moved" | "busy" | "forbidden"> {
  const place = await addressOf(root, `serving.${n}`);
  const socket = connect({ path: place.path });
  // The error listener stays attached, so the caller sees a later reset only as the end of the
  // stream.
  const code = await new Promise<string>((done) => {
    socket.on("error", (error: NodeJS.ErrnoException) => done(error.code ?? error.message));
    socket.once("connect", () => done(""));
  });
  await place.handle?.close();
  switch (code) {
    case "":
      return socket;
    case "ECONNREFUSED":
    case "ENOTSOCK":
      return "gone";
    case "ENOENT":
    case "ECONNRESET":
      return "moved";
    case "EAGAIN":
      return "busy";
    case "EACCES":
    case "EPERM":
      return "forbidden";
    default:
      throw new Error(`connect ${code} ${join(root, `serving.${n}`)}`);
  }
}

/** A listening socket, and the connections that arrived before `accept` was called. */
interface Listener {
  readonly server: Server;
  readonly early: Set<Socket>;
  readonly keep: (socket: Socket) => void;
}

function listener(): Listener {
  const early = new Set<Socket>();
  const keep = (socket: Socket): void => {
    early.add(socket);
    socket.unref();
    socket.on("error", () => {});
    socket.once("close", () => early.delete(socket));
  };
  const server = createServer(keep);
  server.unref();
  return { server, early, keep };
}

/** Stops listening and destroys the waiting connections. Accepted connections stay open. */
function stop({ server, early }: Listener): void {
  server.close();
  for (const socket of early) socket.destroy();
}

/**
 * Starts listening as `serving.N`. Returns undefined if another process has already claimed N or a
 * higher number.
 */
export async function claim(root: string, n: number): Promise<Listener | undefined> {
  const own = `${TEMPORARY_PREFIX}${process.pid}-${hostEntropy.u32()}`;
  const made = listener();
  const place = await addressOf(root, own);
  try {
    await listen(made.server, place.path);
    await chmod(join(root, own), 0o600);
    await link(join(root, own), join(root, `serving.${n}`));
    // List the directory twice. While the lock changes hands, a single listing can miss both the
    // old holder's socket and the new holder's.
    if ((await highestNumber(root)) === n && (await highestNumber(root)) === n) {
      await removeStale(root, n - 1);
      return made;
    }
    await rm(join(root, `serving.${n}`), { force: true });
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // EEXIST: another process claimed this number. ENOENT: a new holder removed this process's
    // temporary socket.
    if (code !== "EEXIST" && code !== "ENOENT") {
      stop(made);
      throw error;
    }
  } finally {
    await place.handle?.close();
    await rm(join(root, own), { force: true });
  }
  stop(made);
  return undefined;
}

/**
 * Listens on `path`. Without `exclusive`, node:cluster workers would share the primary's socket,
 * and each would appear to hold the lock.
 */
function listen(server: Server, path: string): Promise<void> {
  return new Promise((done, failed) => {
    server.once("error", failed);
    server.listen({ path, exclusive: true }, () => {
      server.removeListener("error", failed);
      done();
    });
  });
}

/** Removes every `serving.N` below `n`, and any temporary sockets left by killed contenders. */
async function removeStale(root: string, n: number): Promise<void> {
  for (const name of await readdir(root)) {
    const number = SERVING.exec(name)?.[1];
    const old = number !== undefined && Number(number) < n;
    if (old || name.startsWith(TEMPORARY_PREFIX)) await rm(join(root, name), { force: true });
  }
}

async function createLock(root: string, n: number, made: Listener): Promise<HeldDirectory> {
  const { server, early, keep } = made;
  const name = await SameInode.of(join(root, `serving.${n}`));
  const announce = (url: string): Promise<void> =>
    writeFile(
      join(root, HOLDER),
      JSON.stringify({ pid: process.pid, program: process.argv[1] ?? "node", url }),
    );
  await announce("");
  return {
    check: async () => {
      if (!(await name.exists())) throw new Error("it was deleted or replaced while it was in use");
    },
    onLost: (listener) => name.onGone(listener),
    announce,
    accept: (attach) => {
      const begin = (socket: Socket): void =>
        streamOf(socket, "a local process", attach).keepAlive(false);
      server.off("connection", keep);
      server.on("connection", begin);
      for (const socket of early) begin(socket);
      early.clear();
    },
    release: async () => {
      name.stopWatching();
      // An error here, such as a full disk, is harmless. The closed socket also marks the directory
      // as free.
      if (await name.exists()) await vacate(root, n + 1).catch(() => {});
      stop(made);
    },
  };
}

/**
 * Marks the directory as free by creating `serving.N` as a plain file, and removes the old sockets.
 */
async function vacate(root: string, n: number): Promise<void> {
  await rm(join(root, HOLDER), { force: true });
  const vacant = join(root, `serving.${n}`);
  await writeFile(vacant, "", { flag: "wx" });
  await chmod(vacant, 0o666);
  await removeStale(root, n);
}

/**
 * Returns a path to `name` that fits in a socket address. Tries the full path, then the relative
 * path, then (on Linux) a path through an open directory handle. The caller must close that handle.
 */
async function addressOf(
  root: string,
  name: string,
): Promise<{ readonly path: string; readonly handle?: FileHandle }> {
  const path = join(root, name);
  const near = join(relative(process.cwd(), root), name);
  for (const each of [path, near])
    if (Buffer.byteLength(each) <= SOCKET_PATH_BYTES_MAX) return { path: each };
  if (process.platform === "linux") {
    const handle = await open(root, "r");
    return { path: `/proc/self/fd/${handle.fd}/${name}`, handle };
  }
  throw fail("CONFIG", {
    object: `data directory ${root}`,
    what: `has a path that is too long for a local socket (the limit is ${SOCKET_PATH_BYTES_MAX} bytes)`,
    remedy: "Use a shorter path, or a working directory closer to the data directory.",
  });
}

/**
 * Reads the holder's identity from `holder.json`. The pid is 0 if the file has not been written
 * yet.
 */
export async function readHolder(root: string): Promise<DirectoryHolder> {
  try {
    const read = JSON.parse(await readFile(join(root, HOLDER), "utf8")) as Partial<DirectoryHolder>;
    return {
      pid: Number(read.pid ?? 0),
      program: String(read.program ?? "unknown"),
      url: String(read.url ?? ""),
    };
  } catch {
    // The holder has taken the lock but has not written the file yet.
    return { pid: 0, program: "unknown", url: "" };
  }
}

async function backlogFullError(root: string): Promise<Error> {
  const { pid, program } = await readHolder(root);
  return fail("UNAVAILABLE", {
    object: `data directory ${root}`,
    what: "is open in a process that does not respond, and its connection backlog is full",
    holder: `pid ${pid} (${program})`,
    remedy: "Check whether that process is paused or busy.",
    outcome: "definite",
  });
}

async function otherUserError(root: string, n: number): Promise<Error> {
  const owner = await lstat(join(root, `serving.${n}`)).then(
    ({ uid }: Stats) => `user ${uid}`,
    () => "another user",
  );
  const { pid, program } = await readHolder(root);
  return fail("DATA_DIR_IN_USE", {
    object: `data directory ${root}`,
    what: `was last opened by ${owner}, and only that user's processes can attach`,
    holder: `pid ${pid} (${program})`,
    remedy: `Run as that user. If none of that user's processes is running, remove serving.${n} from the directory.`,
  });
}
