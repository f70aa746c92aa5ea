/**
 * Fixture for the error cases. It opens connections, servers and shells, and closes them after each
 * case. The helper functions capture the resulting error.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { QuorateError, type Failure } from "../../../../src/base/errors.ts";
import { exitCodeOf } from "../../../../src/cli/exit-codes.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import { hostClock } from "../../../../src/host/clock.ts";
import { hostEntropy } from "../../../../src/host/entropy.ts";
import type { Reply } from "../../../../src/contract/requests.ts";
import {
  connect,
  type ConnectOptions,
  type Backend,
  type Quorate,
} from "../../../../src/sdk/index.ts";
import {
  startServer,
  type RunningServer,
  type ServerOptions,
} from "../../../../src/server/index.ts";
import { Shell } from "../../../cli/shell.ts";
import { optimisticKeyspace } from "../../../support/optimistic-keyspace.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";

/** A captured error and the CLI exit code for it. */
export interface CapturedError {
  readonly failure: Failure;
  readonly exit: number;
}

/** One way to trigger an error, and the fields that the error must have. */
export interface ErrorCase {
  readonly title: string;
  readonly outcome: Failure["outcome"];
  readonly object: RegExp;
  readonly what?: RegExp;
  readonly remedy: RegExp;
  /**
   * Matches the holder that the error must name. If this field is omitted, the error must name no
   * holder.
   */
  readonly holder?: RegExp;
  readonly exit: number;
  trigger(fixture: Fixture): Promise<CapturedError>;
}

/** Returns a keyspace that runs procedures in the client, as on etcd and PostgreSQL. */
export function inClient(keyspace: Keyspace): Keyspace {
  return optimisticKeyspace(keyspace, { clock: hostClock, entropy: hostEntropy, delayMs: () => 0 });
}

export class Fixture {
  readonly #closing: (() => unknown)[] = [];

  /** Closes all resources in reverse order of opening. */
  async close(): Promise<void> {
    for (const each of this.#closing.splice(0).reverse()) await each();
  }

  defer(close: () => unknown): void {
    this.#closing.push(close);
  }

  async connect(url: string | Backend = "memory:", options: ConnectOptions = {}): Promise<Quorate> {
    const q = await connect(url, { service: "provoked", ...options });
    this.defer(() => q.close());
    return q;
  }

  async server(options: ServerOptions = {}): Promise<RunningServer> {
    const server = await startServer({ listen: "127.0.0.1:0", ...options });
    this.defer(() => server.close());
    return server;
  }

  /** Starts an in-memory server and returns a proxy in front of it. */
  async proxy(): Promise<TcpProxy> {
    const proxy = await TcpProxy.start((await this.server()).url);
    this.defer(() => proxy.close());
    return proxy;
  }

  /** Returns a shell whose CLI commands connect to `url`. */
  shell(url = "quorate://127.0.0.1:1"): Shell {
    const shell = new Shell();
    shell.environment["QUORATE_URL"] = url;
    this.defer(() => shell.close());
    return shell;
  }

  directory(): string {
    const directory = mkdtempSync(join(tmpdir(), "quorate-provoked-"));
    this.defer(() => rmSync(directory, { recursive: true, force: true }));
    return directory;
  }
}

/** Runs `work` and captures the error that it throws. See `captureError`. */
export async function captureThrown(work: () => unknown): Promise<CapturedError> {
  try {
    await work();
  } catch (error) {
    return captureError(error);
  }
  return assert.fail("nothing was thrown");
}

/** Asserts that `error` is a `QuorateError` with the documented message format, and captures it. */
export function captureError(error: unknown): CapturedError {
  assert.ok(QuorateError.is(error), String(error));
  const { failure, message } = error as QuorateError;
  const held = failure.holder === undefined ? "" : ` Held by ${failure.holder}.`;
  assert.equal(
    message,
    `${failure.code} (${failure.outcome}) ${failure.object}: ${failure.what}.${held} ` +
      `${failure.remedy} quorate help ${failure.code}`,
  );
  return { failure, exit: exitCodeOf(failure) };
}

/** Captures the error in `reply`. Fails if the request succeeded. */
export function captureReplyError(reply: Reply): CapturedError {
  return reply.ok
    ? assert.fail("the request succeeded")
    : captureError(new QuorateError(reply.failure));
}

/** Runs a CLI command and captures its JSON error and its actual exit code. */
export async function captureCliError(
  shell: Shell,
  line: string,
  input = "",
): Promise<CapturedError> {
  shell.environment["QUORATE_OUTPUT"] = "json";
  const { code, stderr } = await shell.run(line, input);
  const last = stderr.trimEnd().split("\n").at(-1) ?? "";
  const { error } = JSON.parse(last) as { readonly error: Failure };
  return { failure: error, exit: code ?? -1 };
}
