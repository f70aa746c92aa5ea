/** `file:`: one data directory for all processes of a machine. The first to open it serves the others. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fail, QuorateError } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { FILE_GUARANTEE } from "../backends/embedded/embedded.ts";
import type { OwnOptions } from "./embedded.ts";
import { lazyKeyspace } from "./lazy.ts";
import { serveDirectory } from "./serving.ts";

/**
 * Opens `directory`, here or in the process that has it. If the disk fails later, for example because it is full, the next call opens it
 * again. Throws DATA_DIR_IN_USE if the process that has it cannot be attached to, and what opening throws: DISK, DAMAGED, LAYOUT, CONFIG.
 */
export async function openFile(
  directory: string,
  options: OwnOptions,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  const identity = new StoreIdentity(directory);
  const keyspace = lazyKeyspace(options.label, FILE_GUARANTEE, async () => {
    await identity.check();
    const opened = await serveOrAttach(directory, options, signal);
    await identity.remember();
    return opened;
  });
  await keyspace.ready();
  return keyspace;
}

async function serveOrAttach(
  directory: string,
  options: OwnOptions,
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

/** Which store a directory holds: one that was deleted must not come back as an empty store. */
export class StoreIdentity {
  readonly #directory: string;
  #known: string | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Notes which store it is. */
  async remember(): Promise<void> {
    this.#known ??= await this.#read();
  }

  /** Throws DISK (definite) if it is no longer the store that was noted. */
  async check(): Promise<void> {
    if (this.#known === undefined || (await this.#read()) === this.#known) return;
    throw fail("DISK", {
      object: `data directory ${this.#directory}`,
      what: "was deleted or replaced while it was in use",
      remedy: "Put it back, or connect again to use what is there now.",
      outcome: "definite",
    });
  }

  async #read(): Promise<string | undefined> {
    return await readFile(join(this.#directory, "identity.json"), "utf8").catch(() => undefined);
  }
}
