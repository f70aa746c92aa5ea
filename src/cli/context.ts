/**
 * The context passed to every command, and helpers for connecting and reporting errors.
 *
 * Invariants:
 * - I1 A connection is always closed, even if the command throws.
 * - I2 The first SIGINT or SIGTERM aborts `interrupt`. The second exits the process immediately.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { asFailure, fail, type Failure, failure, QuorateError } from "../base/errors.ts";
import type { CallOptions, Keyspace } from "../contract/keyspace.ts";
import { redactUrl } from "../sdk/address.ts";
import type { Backend } from "../sdk/backend.ts";
import type { Quorate, TlsConnectOptions } from "../sdk/index.ts";
import type { Primitives } from "../sdk/quorate.ts";
import { EXIT, type ExitCode, exitCodeOf } from "./exit-codes.ts";
import type { Flags } from "./flags.ts";
import type { Terminal } from "./output.ts";

/** The terminal, global flags and environment of a running command. */
export interface Context {
  readonly terminal: Terminal;
  readonly url: string;
  /** The paths of the CA certificate, the client certificate and its key. */
  readonly tls?: TlsConnectOptions | undefined;
  /** The user to authenticate as. */
  readonly credentials?: { readonly user: string; readonly password: string } | undefined;
  readonly timeoutMs: number;
  /** The path of the namespace given with `--namespace`, outermost first. */
  readonly namespace: readonly string[];
  /** Aborts at the first SIGINT or SIGTERM. */
  readonly interrupt: AbortSignal;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** Runs a CLI command and returns its exit code. The parser ensures the required operands. */
export type CommandHandler = (
  context: Context,
  operands: readonly string[],
  flags: Flags,
) => Promise<ExitCode>;

interface ConnectionOptions {
  /** Set by commands that add data. Only they may create a store. */
  readonly creates?: boolean | undefined;
  readonly sessionTtlMs?: number | undefined;
}

/** Connects, calls `use`, and closes the connection. Throws if connecting or `use` fails. */
export async function withConnection(
  context: Pick<Context, "url" | "timeoutMs" | "interrupt" | "credentials" | "tls">,
  use: (q: Quorate) => Promise<ExitCode>,
  { creates = false, sessionTtlMs }: ConnectionOptions = {},
): Promise<ExitCode> {
  const { connect } = await import("../sdk/index.ts");
  const timeout = AbortSignal.timeout(context.timeoutMs);
  const signal = AbortSignal.any([context.interrupt, timeout]);
  const { credentials, tls } = context;
  const given = { service: "quorate-cli", signal, credentials, tls, sessionTtlMs };
  const target = await targetOf(context, creates);
  const q = await connect(target, given).catch((error: unknown) => {
    const timedOut = timeout.aborted && !context.interrupt.aborted;
    throw timedOut && QuorateError.is(error, "ABORTED")
      ? connectTimeoutError(context, error)
      : error;
  });
  try {
    return await use(q);
  } finally {
    await q.close();
  }
}

/** Returns a target for `connect`. Unless `creates` is set, a missing store fails with CONFIG. */
export async function targetOf(
  { url, tls, credentials }: Pick<Context, "url" | "tls" | "credentials">,
  creates: boolean,
): Promise<string | Backend> {
  if (/^rediss?:\/\//.test(url)) {
    const { redisBackend } = await import("../sdk/redis/backend.ts");
    const { NEVER } = await import("../backends/executor/role.ts");
    return redisBackend({ url }, { tls, credentials }, { creates, policy: NEVER });
  }
  if (/^postgres(ql)?:\/\//.test(url)) {
    const { postgresBackend } = await import("../sdk/postgres-backend.ts");
    // A command may be paused or exit at any time, so it must never become the executor.
    const { NEVER } = await import("../backends/executor/role.ts");
    return postgresBackend({ url }, creates, NEVER);
  }
  if (creates || !url.startsWith("file:")) return url;
  const directory = (await import("../sdk/platform.ts")).filePath(url);
  if (hasStore(directory)) return url;
  const what = existsSync(directory) ? "is no store: it has no identity.json" : "does not exist";
  const remedy = "Check the path. Only a command that adds data creates a store.";
  throw fail("CONFIG", { object: `data directory ${directory}`, what, remedy });
}

export function hasStore(directory: string): boolean {
  return existsSync(join(directory, "identity.json"));
}

function connectTimeoutError(
  { url, timeoutMs }: Pick<Context, "url" | "timeoutMs">,
  cause: Error,
): QuorateError {
  const what = `did not accept a connection within ${timeoutMs} ms`;
  const remedy = "Check that the server listens there, or raise --timeout-ms.";
  return fail("TIMEOUT", { object: redactUrl(url), what, remedy, outcome: "definite" }, cause);
}

/** Like `withConnection`, but passes the primitives of the chosen namespace to `use`. */
export async function withPrimitives(
  context: Context,
  use: (q: Primitives) => Promise<ExitCode>,
  options?: ConnectionOptions,
): Promise<ExitCode> {
  const enter = (q: Primitives): Primitives =>
    context.namespace.reduce((outer, name) => outer.namespace(name), q);
  return await withConnection(context, (q) => use(enter(q)), options);
}

/** Like `withConnection`, but passes only the keyspace to `use`. */
export async function withKeyspace(
  context: Context,
  use: (keyspace: Keyspace) => Promise<ExitCode>,
  options?: ConnectionOptions,
): Promise<ExitCode> {
  return await withConnection(context, (q) => use(q.commitment.keyspace), options);
}

/**
 * Returns the options of a command that holds something. `--ttl-ms` is the time after which an
 * unresponsive process loses its session.
 */
export function holderOptions(flags: Flags): ConnectionOptions {
  return { creates: true, sessionTtlMs: flags.integer("ttl-ms", 100) };
}

/** Returns the signal and timeout for one call. */
export function callOptions(context: Context): CallOptions {
  return { signal: context.interrupt, timeoutMs: context.timeoutMs };
}

/** Prints an error and returns its exit code. */
export async function report(
  context: Pick<Context, "terminal" | "interrupt">,
  error: unknown,
): Promise<ExitCode> {
  const failed = isExpected(error) ? asFailure(error, "command") : bugFailure(error);
  const message = QuorateError.is(error) ? error.message : new QuorateError(failed).message;
  context.terminal.failure(failed, message);
  if (context.interrupt.aborted && failed.code === "ABORTED") return EXIT.interrupted;
  return exitCodeOf(failed);
}

/** Reports whether `error` is a `QuorateError` or a system error. Any other error is a bug. */
function isExpected(error: unknown): boolean {
  return QuorateError.is(error) || (error instanceof Error && "syscall" in error);
}

function bugFailure(error: unknown): Failure {
  const where =
    error instanceof Error ? error.stack?.split("\n").slice(0, 3).join(" ") : String(error);
  return failure("BUG", {
    object: "command",
    what: `failed because of a bug in this program: ${where ?? ""}`,
    remedy: "Check the current state before you repeat the command, and report this message.",
  });
}
