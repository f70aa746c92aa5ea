/** Sends one cluster membership command to a server, over a dedicated connection. */
import { toArray } from "../../base/bytes.ts";
import { Malformed } from "../../base/codec.ts";
import type { ErrorCode, Failure } from "../../base/errors.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { ClusterResponse, ClusterCommand } from "../../contract/cluster.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Address, ByteStream, Network, StreamHandler } from "../../base/ports/network.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { FrameReader, FrameWriter } from "../../wire/native/framing.ts";
import type { ClientMessage, ServerMessage } from "../../wire/native/messages.ts";
import {
  CLIENT_VERSION,
  clientCodec,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
} from "../../wire/native/messages.ts";

export interface MemberCommandOptions {
  readonly addresses: readonly Address[];
  readonly network: Network;
  readonly clock: Clock;
  readonly label: string;
  readonly program: string;
  readonly credentials?: { readonly user: string; readonly password: string } | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** The result of a membership command. */
export interface MemberCommandResult {
  /** The cluster id, in decimal. */
  readonly cluster: string;
  readonly answer: ClusterResponse;
}

/**
 * Runs the command on the first reachable server.
 *
 * Rejects with the server's error, or with UNAVAILABLE, TIMEOUT or ABORTED. These three are
 * indefinite if a command other than `list` was already sent.
 */
export async function sendMemberCommand(
  options: MemberCommandOptions,
  command: ClusterCommand,
): Promise<MemberCommandResult> {
  let last: unknown;
  for (const address of options.addresses) {
    try {
      return await new CommandConnection(options, command).run(address);
    } catch (error) {
      last = error;
      const canTryNext = QuorateError.is(error, "UNAVAILABLE") && error.outcome === "definite";
      if (!canTryNext) break;
    }
  }
  throw last;
}

class CommandConnection implements StreamHandler {
  readonly #options: MemberCommandOptions;
  readonly #command: ClusterCommand;
  readonly #reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  readonly #finished = new AbortController();
  #stream: ByteStream | undefined;
  #cluster: string | undefined;
  /** The reason in the server's `goAway` message. */
  #goAwayReason: Failure | undefined;
  #resolve: (outcome: MemberCommandResult) => void = () => {};
  #reject: (error: unknown) => void = () => {};

  constructor(options: MemberCommandOptions, command: ClusterCommand) {
    this.#options = options;
    this.#command = command;
  }

  run(address: Address): Promise<MemberCommandResult> {
    const { network, clock, timeoutMs, signal } = this.#options;
    return new Promise<MemberCommandResult>((resolve, reject) => {
      const cancelLate = clock.after(timeoutMs, () =>
        this.#fail("TIMEOUT", `got no reply within ${timeoutMs} ms`),
      );
      const stopWaiting = onAbort(signal, () =>
        this.#fail("ABORTED", "was interrupted", signal?.reason),
      );
      const end = (): void => {
        cancelLate();
        stopWaiting();
        this.#finished.abort();
        this.#stream?.destroy();
      };
      this.#resolve = (outcome) => {
        resolve(outcome);
        end();
      };
      this.#reject = (error) => {
        reject(error);
        end();
      };
      network
        .dial(address, () => this, this.#finished.signal)
        .then(
          (stream) => this.#begin(stream),
          (error: unknown) => this.#reject(error),
        );
    });
  }

  received(bytes: Uint8Array): void {
    try {
      this.#reader.push(bytes);
      this.#reader.take((message) => this.#handleMessage(message));
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.#fail("PROTOCOL", `replied in another protocol (${error.message})`, error);
    }
  }
  drained(): void {}
  closed(reason: Error | undefined): void {
    const { code = "UNAVAILABLE", what = "closed the connection before replying" } =
      this.#goAwayReason ?? {};
    this.#fail(code, what, reason);
  }

  #begin(stream: ByteStream): void {
    this.#stream = stream;
    stream.write(toArray(MAGIC));
  }

  #handleMessage(message: ServerMessage): boolean {
    if (message.kind === "hello") {
      this.#cluster = message.cluster;
      this.#sendCommand();
    } else if (message.kind === "goAway") {
      // A server that is shutting down still replies to the requests that it has already received.
      if (this.#cluster === undefined) this.#reject(new QuorateError(message.failure));
      else this.#goAwayReason = message.failure;
    } else if (message.kind === "ordered") {
      const { reply } = message;
      if (reply.ok) this.#resolve({ cluster: this.#cluster ?? "", answer: reply.answer });
      else this.#reject(new QuorateError(reply.failure));
    }
    return true;
  }

  #sendCommand(): void {
    const { program, credentials } = this.#options;
    const writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
    writer.add({ kind: "hello", program, version: CLIENT_VERSION });
    if (credentials !== undefined) writer.add({ kind: "authenticate", ...credentials });
    writer.add({ kind: "order", id: 1, order: this.#command });
    this.#stream?.write(writer.take());
  }

  #fail(code: ErrorCode, what: string, cause?: unknown): void {
    const mayHaveRun = this.#cluster !== undefined && this.#command.kind !== "list";
    const remedy = mayHaveRun
      ? "Check the output of quorate cluster members before you retry."
      : "Nothing happened; check that a Quorate server listens there.";
    const outcome = mayHaveRun ? "indefinite" : "definite";
    this.#reject(fail(code, { object: this.#options.label, what, remedy, outcome }, cause));
  }
}
