/**
 * The `file:` backend, a data directory shared by the processes of one machine. The first process
 * to open it serves the others.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fail, QuorateError } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { FILE_GUARANTEE } from "../backends/embedded/embedded.ts";
import type { LocalOptions } from "./embedded.ts";
import { lazyKeyspace } from "./lazy.ts";
import { serveDirectory } from "./serve-directory.ts";

/**
 * Opens the directory, or attaches to the process that has it open. After a disk error, such as a
 * full disk, the next call reopens the directory.
 *
 * Throws DATA_DIR_IN_USE if attaching fails. Throws DISK, DAMAGED, LAYOUT or CONFIG if opening
 * fails.
 */
export async function openFile(
  identity: StoreIdentity,
  options: LocalOptions,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  const keyspace = lazyKeyspace(options.label, FILE_GUARANTEE, async () => {
    await identity.check();
    const opened = await serveOrAttach(identity.directory, options, signal);
    await identity.remember();
    return opened;
  });
  await keyspace.ready();
  return keyspace;
}

async function serveOrAttach(
  directory: string,
  options: LocalOptions,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  try {
    return await serveDirectory(directory, options);
  } catch (error) {
    if (!QuorateError.is(error, "DATA_DIR_IN_USE")) throw error;
    const { attach } = await import("./takeover.ts");
    return await attach(directory, options, signal, error);
  }
}

/**
 * Detects that a directory's store was deleted or replaced, so that reopening does not silently
 * create an empty store.
 */
export class StoreIdentity {
  readonly directory: string;
  #known: string | undefined;

  constructor(directory: string) {
    this.directory = directory;
  }

  /** Records the store's identity, unless it is already known. */
  async remember(): Promise<void> {
    this.#known ??= await this.#read();
  }

  /** Throws DISK (definite) if the directory no longer contains the recorded store. */
  async check(): Promise<void> {
    if (this.#known === undefined || (await this.#read()) === this.#known) return;
    throw fail("DISK", {
      object: `data directory ${this.directory}`,
      what: "was deleted or replaced while it was in use",
      remedy: "Put it back, or connect again to use what is there now.",
      outcome: "definite",
    });
  }

  async #read(): Promise<string | undefined> {
    return await readFile(join(this.directory, "identity.json"), "utf8").catch(() => undefined);
  }
}
