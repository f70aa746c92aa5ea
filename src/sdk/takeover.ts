/**
 * A process that finds its data directory taken: it attaches to the one that has it, over the native protocol, and
 * takes over when that one ends, however it ends.
 *
 * When the connection ends and nobody listens any more, dialling opens the directory here and then connects to that: to
 * the client it is a reconnect to the same store, because callers, leases and revisions are in the log. Such a process
 * goes on over its own socket; nothing has to be moved from one backend to another.
 * Invariants: I1 commands are sent again under their stamps, so each happens once, whoever serves. I2 a process opens
 * the directory at most once at a time, and only if it is still the store that it was attached to. I3 what was opened
 * here is closed with the connection.
 * Model: the directory's exclusion holds (host/directory-lock); processes stop, pause and are killed.
 */
import { fail, QuorateError } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { FILE_GUARANTEE } from "../backends/embedded/embedded.ts";
import { openRemote } from "../backends/remote/remote.ts";
import { hostClock } from "../host/clock.ts";
import { connectToHolder, readHolder } from "../host/directory-lock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { sleep } from "../base/ports/clock.ts";
import type { Network } from "../base/ports/network.ts";
import { StoreIdentity } from "./data-directory.ts";
import type { OwnOptions } from "./embedded.ts";
import { serveDirectory } from "./serving.ts";

/** How long a process that has the directory may take to answer the first time: it may be reading its data. */
const ATTACH_MS = 15_000;
const AGAIN_MS = 20;

/** Attaches to the process that has `directory`. Throws `inUse`, with the reason, if that cannot be. */
export async function attach(
  directory: string,
  options: OwnOptions,
  signal: AbortSignal | undefined,
  inUse: QuorateError,
): Promise<Keyspace> {
  const succession = new Succession(directory, options);
  const beganMs = hostClock.monotonicMs();
  for (;;) {
    try {
      const remote = await openRemote(
        {
          addresses: [{ kind: "local", path: directory }],
          network: succession,
          clock: hostClock,
          entropy: hostEntropy,
          label: options.label,
          guarantee: FILE_GUARANTEE,
          program: options.program,
          evaluate: options.evaluate,
        },
        signal,
      );
      await succession.remember();
      return attached(remote, succession);
    } catch (error) {
      const passedMs = hostClock.monotonicMs() - beganMs;
      const again =
        (QuorateError.is(error, "UNAVAILABLE") || QuorateError.is(error, "SHUTDOWN")) &&
        passedMs < ATTACH_MS;
      if (!again) {
        await succession.close();
        throw reasoned(inUse, error, passedMs);
      }
      await sleep(hostClock, AGAIN_MS, signal);
    }
  }
}

function attached(remote: Keyspace, succession: Succession): Keyspace {
  const close = async (): Promise<void> => {
    await remote.close();
    await succession.close();
  };
  let closed: Promise<void> | undefined;
  return {
    guarantee: remote.guarantee,
    label: remote.label,
    call: (request, options) =>
      remote.call(request, options).catch(async (error: unknown) => {
        throw await succession.explained(error);
      }),
    run: (procedure, args, options) =>
      remote.run(procedure, args, options).catch(async (error: unknown) => {
        throw await succession.explained(error);
      }),
    watch: (request, options) => remote.watch(request, options),
    observe: (listener) => remote.observe(listener),
    trouble: () => remote.trouble?.(),
    close: () => (closed ??= close()),
  };
}

/** Why the process that has the directory could not be attached to, with who it is. */
function reasoned(inUse: QuorateError, error: unknown, passedMs: number): unknown {
  if (!QuorateError.is(error)) return error;
  const { code, what } = error.failure;
  // What went wrong here, while taking over, is told as it was.
  if (code !== "UNAVAILABLE" && code !== "PROTOCOL" && code !== "SHUTDOWN")
    return QuorateError.is(error.cause) ? error.cause : error;
  if (code === "UNAVAILABLE") {
    const { pid, program } = inUse.details;
    const silence = `has not answered for ${Math.round(passedMs / 1_000)} s`;
    return new QuorateError(
      {
        ...inUse.failure,
        what: `is served by pid ${pid} (${program}), which ${silence}`,
        remedy: "It may be paused: continue or end it.",
        retry: "backoff",
        holder: undefined,
      },
      error,
    );
  }
  return new QuorateError(
    {
      ...inUse.failure,
      what: `is open in another process, which cannot be attached to: it ${what}`,
      remedy: "Stop that process or see why it does not answer, or use another directory.",
    },
    error,
  );
}

/** Reaches whoever serves the directory; if nobody does, serves it. */
class Succession implements Network {
  readonly #directory: string;
  readonly #options: OwnOptions;
  #opening: Promise<void> | undefined;
  #served: Keyspace | undefined;
  readonly #identity: StoreIdentity;
  /** Why the directory could not be opened here, until somebody serves it again. */
  #failed: QuorateError | undefined;
  #closed = false;

  constructor(directory: string, options: OwnOptions) {
    this.#directory = directory;
    this.#options = options;
    this.#identity = new StoreIdentity(directory);
  }

  async dial(...[, attach, signal]: Parameters<Network["dial"]>): ReturnType<Network["dial"]> {
    for (;;) {
      const stream = await connectToHolder(this.#directory, attach);
      if (stream !== undefined) {
        this.#failed = undefined;
        return stream;
      }
      if (this.#closed || this.#served !== undefined || signal?.aborted === true)
        throw closing(this.#options.label);
      // Giving up this dial does not give up what has begun: the next one finds it done.
      this.#opening ??= this.#open().finally(() => {
        this.#opening = undefined;
      });
      await this.#opening;
    }
  }

  /** Notes which store this is, now that somebody serves it. */
  remember(): Promise<void> {
    return this.#identity.remember();
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#opening?.catch(() => {});
    await this.#served?.close();
  }

  async #open(): Promise<void> {
    try {
      await this.#identity.check();
      const served = await serveDirectory(this.#directory, this.#options);
      this.#served = served;
      // After its disk has failed, the directory can be opened again.
      served.observe((state) => {
        if (state === "closed" && !this.#closed) this.#served = undefined;
      });
    } catch (error) {
      // Another process was faster: it is the one to reach.
      if (QuorateError.is(error, "DATA_DIR_IN_USE")) return;
      if (QuorateError.is(error)) this.#failed = error;
      throw error;
    }
  }

  /** A call that had no answer says who should have answered, or why nobody can. */
  async explained(error: unknown): Promise<unknown> {
    if (!QuorateError.is(error, "TIMEOUT")) return error;
    const { failure } = error;
    if (this.#failed === undefined) {
      const { pid, program } = await readHolder(this.#directory);
      if (pid === 0 || pid === process.pid) return error;
      const what = `${failure.what}: pid ${pid} (${program}), which serves the data directory, does not answer`;
      const remedy =
        "See whether that process is paused, for example by a debugger, or busy. If it ends, another one serves.";
      return new QuorateError({ ...failure, what, remedy }, error);
    }
    const { message, help } = this.#failed;
    const what = `${failure.what}: nobody serves, and opening it here failed: ${message}`;
    return new QuorateError({ ...failure, what, remedy: help }, this.#failed);
  }
}

function closing(label: string): QuorateError {
  return fail("UNAVAILABLE", {
    object: label,
    what: "is being closed in this process",
    remedy: "Connect again.",
    outcome: "definite",
  });
}
