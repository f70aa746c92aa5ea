/**
 * Fetches the client URLs of a cluster's members from any one member.
 *
 * Invariants:
 * - I1 The query needs neither a leader nor authentication.
 * - I2 If a server does not send the URLs, the next server is tried.
 */
import { toArray } from "../base/bytes.ts";
import { Malformed } from "../base/codec.ts";
import type { Address, ByteStream, Network, StreamHandler } from "../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../wire/native/framing.ts";
import type { ClientMessage, ServerMessage } from "../wire/native/messages.ts";
import {
  CLIENT_VERSION,
  clientCodec,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
} from "../wire/native/messages.ts";

/**
 * Returns the members' client URLs from the first server that sends them, or an empty list.
 * `newSignal` creates the abort signal for each attempt.
 */
export async function memberUrls(
  addresses: readonly Address[],
  network: Network,
  newSignal: () => AbortSignal,
): Promise<readonly string[]> {
  for (const address of addresses) {
    const urls = await new MemberQuery().run(address, network, newSignal());
    if (urls.length > 0) return urls;
  }
  return [];
}

/** Connects to one server and waits for its `members` message. */
class MemberQuery implements StreamHandler {
  readonly #reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  readonly #urls: Promise<readonly string[]>;
  #resolve: (urls: readonly string[]) => void = () => {};

  constructor() {
    this.#urls = new Promise((resolve) => (this.#resolve = resolve));
  }

  async run(address: Address, network: Network, signal: AbortSignal): Promise<readonly string[]> {
    let stream: ByteStream | undefined;
    const onAbort = (): void => this.#resolve([]);
    signal.addEventListener("abort", onAbort, { once: true });
    try {
      stream = await network.dial(address, () => this, signal);
      const hello = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
      hello.add({ kind: "hello", program: "quorate-cli", version: CLIENT_VERSION });
      stream.write(toArray(MAGIC));
      stream.write(hello.take());
      return await this.#urls;
    } catch {
      return [];
    } finally {
      signal.removeEventListener("abort", onAbort);
      stream?.destroy();
    }
  }

  received(bytes: Uint8Array): void {
    try {
      this.#reader.push(bytes);
      this.#reader.take((message) => {
        if (message.kind === "members") this.#resolve(message.urls);
        return true;
      });
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.#resolve([]);
    }
  }
  drained(): void {}
  closed(): void {
    this.#resolve([]);
  }
}
