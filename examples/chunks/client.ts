/** The client library. It asks the master only where to go. Data travels to the chunk servers. */
import { randomInt } from "node:crypto";
import { retry } from "../rpc.ts";
import { CHUNK_BYTES, CODES, fetchPieces, nodeAt, type Layout, type NodeApi } from "./protocol.ts";

type OnWritten = (id: string, layout: Layout, offset: number, bytes: Uint8Array) => void;

/** Each method retries until it succeeds. */
export class Client {
  lastError = "none";
  #masterPort: number | undefined;
  readonly #ports: readonly number[];
  readonly #onWritten: OnWritten;

  /** `onWritten` gets each write that a primary has acknowledged. */
  constructor(ports: readonly number[], onWritten: OnWritten) {
    this.#ports = ports;
    this.#onWritten = onWritten;
  }

  /** Stores a file. It becomes visible when all its chunks are written. */
  async write(name: string, layout: Layout, content: Uint8Array): Promise<void> {
    const ids: string[] = [];
    for (let start = 0; start < content.length; start += CHUNK_BYTES) {
      const bytes = content.subarray(start, start + CHUNK_BYTES);
      // A failed write may still take effect, so each attempt takes a new chunk.
      const id = await this.#retry(async (master) => {
        const fresh = await master.allocate(layout);
        await this.#appendTo(master, fresh, layout, bytes);
        return fresh;
      });
      ids.push(id);
    }
    await this.#retry((master) => master.create(name, ids));
  }

  /**
   * Appends to the last chunk of a replicated file, and returns the offset in that chunk. As in GFS,
   * a retry can leave a second copy of the record.
   */
  append(name: string, record: Uint8Array): Promise<number> {
    return this.#retry(async (master) => {
      const ids = await master.open(name);
      return await this.#appendTo(master, ids.at(-1) ?? "", "replicated", record);
    });
  }

  async read(name: string): Promise<Buffer> {
    const parts: Uint8Array[] = [];
    for (const id of await this.#retry((master) => master.open(name))) {
      const part = await this.#retry(async (master) => {
        const located = await master.locate(id);
        return CODES[located.chunk.layout].decode(await fetchPieces(located));
      });
      parts.push(part);
    }
    return Buffer.concat(parts);
  }

  async #appendTo(master: NodeApi, id: string, layout: Layout, bytes: Uint8Array): Promise<number> {
    const offset = await nodeAt(await master.primaryOf(id)).append(id, bytes);
    this.#onWritten(id, layout, offset, bytes);
    return offset;
  }

  #retry<T>(attempt: (master: NodeApi) => Promise<T>): Promise<T> {
    const anyNode = (): NodeApi => nodeAt(this.#ports[randomInt(this.#ports.length)] ?? 0);
    return retry(
      async () => await attempt(nodeAt((this.#masterPort ??= await anyNode().findMaster()))),
      ({ message }) => ([this.lastError, this.#masterPort] = [message, undefined]),
    );
  }
}
