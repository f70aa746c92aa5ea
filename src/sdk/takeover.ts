/**
 * Attaches to the process that has a data directory open, and takes over when that process exits or
 * crashes.
 *
 * If no process is listening when the client reconnects, `dial` opens the directory in this process
 * and connects to its socket. The client sees an ordinary reconnect, because callers, leases and
 * revisions are stored in the log. It keeps using the native protocol, so no state has to move
 * between backends.
 *
 * Invariants:
 * - I1 Commands are resent with their original caller stamps, so each takes effect once, even
 *   across a takeover.
 * - I2 A process opens the directory at most once at a time, and only if the directory still
 *   contains the same store.
 * - I3 Closing the connection also closes a directory that this process has taken over.
 *
 * Assumes: the directory lock is exclusive (host/directory-lock). Processes may exit, pause or be
 * killed.
 */
import { fail, QuorateError } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { FILE_GUARANTEE } from "../backends/embedded/embedded.ts";
import { DIAL_BACKOFF } from "../backends/remote/dialer.ts";
import { openRemote } from "../backends/remote/remote.ts";
import { hostClock } from "../host/clock.ts";
import { connectToHolder, readHolder } from "../host/directory-lock.ts";
import { hostEntropy } from "../host/entropy.ts";
import { Backoff } from "../base/ports/backoff.ts";
import type { Network } from "../base/ports/network.ts";
import { StoreIdentity } from "./data-directory.ts";
import type { LocalOptions } from "./embedded.ts";
import { serveDirectory } from "./serve-directory.ts";

/**
 * How long to wait for the first reply from the serving process, which may still be loading its
 * data.
 */
const ATTACH_MS = 15_000;
/** If the serving process exits too, the last request must wait until another has loaded the data. */
const CLOSE_MS = 5_000;

/**
 * Attaches to the process that serves `directory`. If that fails, throws `inUse` with the reason
 * added.
 */
export async function attach(
  directory: string,
  options: LocalOptions,
  signal: AbortSignal | undefined,
  inUse: QuorateError,
): Promise<Keyspace> {
  const takeover = new Takeover(directory, options);
  const beganMs = hostClock.monotonicMs();
  const backoff = new Backoff({ clock: hostClock, entropy: hostEntropy }, DIAL_BACKOFF);
  for (;;) {
    try {
      const remote = await openRemote(
        {
          addresses: [{ kind: "local", path: directory }],
          network: takeover,
          clock: hostClock,
          entropy: hostEntropy,
          label: options.label,
          guarantee: FILE_GUARANTEE,
          program: options.program,
        },
        signal,
      );
      await takeover.remember();
      return wrapRemote(remote, takeover);
    } catch (error) {
      const passedMs = hostClock.monotonicMs() - beganMs;
      const shouldRetry =
        (QuorateError.is(error, "UNAVAILABLE") || QuorateError.is(error, "SHUTDOWN")) &&
        passedMs < ATTACH_MS;
      if (!shouldRetry) {
        await takeover.close();
        throw attachError(inUse, error, passedMs);
      }
      await backoff.pause(signal);
    }
  }
}

function wrapRemote(remote: Keyspace, takeover: Takeover): Keyspace {
  const close = async (): Promise<void> => {
    await remote.close();
    await takeover.close();
  };
  let closed: Promise<void> | undefined;
  return {
    guarantee: remote.guarantee,
    label: remote.label,
    call: (request, options) =>
      remote.call(request, options).catch(async (error: unknown) => {
        throw await takeover.explainTimeout(error);
      }),
    run: (procedure, args, options) =>
      remote.run(procedure, args, options).catch(async (error: unknown) => {
        throw await takeover.explainTimeout(error);
      }),
    watch: (request, options) => remote.watch(request, options),
    observe: (listener) => remote.observe(listener),
    status: () => ({ ...remote.status(), closeTimeoutMs: CLOSE_MS }),
    close: () => (closed ??= close()),
  };
}

/** Returns an error that explains why attaching failed and names the serving process. */
function attachError(inUse: QuorateError, error: unknown, passedMs: number): unknown {
  if (!QuorateError.is(error)) return error;
  const { code, what } = error.failure;
  // Any other error code comes from this process's own attempt to open the directory. Report such
  // errors unchanged.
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

/**
 * A `Network` that connects to the process serving the directory. If there is none, this process
 * starts serving.
 */
class Takeover implements Network {
  readonly #directory: string;
  readonly #options: LocalOptions;
  #opening: Promise<void> | undefined;
  #served: Keyspace | undefined;
  readonly #identity: StoreIdentity;
  /**
   * The error of this process's last failed attempt to take over the directory. It is cleared when
   * a connection succeeds.
   */
  #openError: QuorateError | undefined;
  #closed = false;

  constructor(directory: string, options: LocalOptions) {
    this.#directory = directory;
    this.#options = options;
    this.#identity = new StoreIdentity(directory);
  }

  async dial(...[, attach, signal]: Parameters<Network["dial"]>): ReturnType<Network["dial"]> {
    for (;;) {
      const stream = await connectToHolder(this.#directory, attach);
      if (stream !== undefined) {
        this.#openError = undefined;
        return stream;
      }
      if (this.#closed || this.#served !== undefined || signal?.aborted === true)
        throw closingError(this.#options.label);
      // If this dial is aborted, opening the directory continues, and the next dial waits for the
      // same attempt.
      this.#opening ??= this.#open().finally(() => {
        this.#opening = undefined;
      });
      await this.#opening;
    }
  }

  /** Records the store's identity. Call this once a process serves the directory. */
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
      // If the store stops after a disk error, let the next dial reopen it.
      served.observe((state) => {
        if (state === "closed" && !this.#closed) this.#served = undefined;
      });
    } catch (error) {
      // Another process took over first, so `dial` will connect to that process.
      if (QuorateError.is(error, "DATA_DIR_IN_USE")) return;
      if (QuorateError.is(error)) this.#openError = error;
      throw error;
    }
  }

  /**
   * Adds context to a TIMEOUT error: the process that should have replied, or the reason why the
   * takeover failed.
   */
  async explainTimeout(error: unknown): Promise<unknown> {
    if (!QuorateError.is(error, "TIMEOUT")) return error;
    const { failure } = error;
    if (this.#openError === undefined) {
      const { pid, program } = await readHolder(this.#directory);
      if (pid === 0 || pid === process.pid) return error;
      const what = `${failure.what}: pid ${pid} (${program}), which serves the data directory, does not answer`;
      const remedy =
        "Check whether that process is busy or paused, for example by a debugger. If it exits, another process takes over.";
      return new QuorateError({ ...failure, what, remedy }, error);
    }
    const { message, help } = this.#openError;
    const what = `${failure.what}: no process serves the data directory, and opening it here failed: ${message}`;
    return new QuorateError({ ...failure, what, remedy: help }, this.#openError);
  }
}

function closingError(label: string): QuorateError {
  return fail("UNAVAILABLE", {
    object: label,
    what: "is being closed in this process",
    remedy: "Connect again.",
    outcome: "definite",
  });
}
