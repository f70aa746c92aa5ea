/**
 * An export file as the target of `quorate export`, and as the source of `quorate import`.
 *
 * Invariants:
 * - I1 A file gets its `end` frame and its final name only after the source store has moved. Until
 *   then the file cannot be imported, so it is still safe to reopen the source.
 * - I2 Each read for an import verifies the whole file, and throws unless the last frame is `end`.
 */
import { randomBytes } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { type FileHandle, open, readdir, rename, rm } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import { type MoveChange, type MoveState, NO_MOVE, stateAfter } from "../../contract/move.ts";
import {
  damaged,
  encodeFrame,
  type Frame,
  type Header,
  MAGIC,
  isOldExport,
  readFrames,
} from "./frames.ts";
import {
  identityOf,
  sidesOf,
  type Batch,
  type Facts,
  type SideState,
  type Source,
  type Target,
} from "./side.ts";
import { upgraded } from "./upgraded.ts";

const labelOf = (path: string): string => `the export file ${basename(path)}`;

async function readHeader(path: string): Promise<Header> {
  for await (const frame of readFrames(path)) {
    if (frame.kind === "header") return frame;
    break;
  }
  throw damaged(path, "has no header");
}

/** Writes an export file. A restarted export rewrites the file from the beginning. */
export class ExportTarget implements Target {
  readonly kind = "export";
  readonly label: string;
  readonly #path: string;
  readonly #partial: string;
  #state: MoveState = NO_MOVE;
  #file: FileHandle | undefined;
  #checksum = 0;

  constructor(path: string) {
    this.label = labelOf(path);
    this.#path = resolve(path);
    this.#partial = `${this.#path}.${randomBytes(4).toString("hex")}.partial`;
  }

  async state(): Promise<SideState> {
    const own = { identity: identityOf(this.#path), revision: 0, tokenBase: 0 };
    if (!existsSync(dirname(this.#path))) throw this.#refuse("is in no existing directory");
    if (!existsSync(this.#path)) return { ...own, ...this.#state };
    const { id, other } = await readHeader(this.#path).catch(() => {
      throw this.#refuse("already exists");
    });
    return { ...own, phase: "opened", id, other };
  }

  /** Creates a test file, so that the plan refuses a directory that is not writable. */
  async facts(): Promise<Facts> {
    if (this.#file === undefined) await this.#create().finally(() => this.close());
    return { quotaBytes: 0, usersAndRoles: 0 };
  }

  async *read(): AsyncGenerator<Batch> {
    if (this.#file === undefined && existsSync(this.#path)) throw this.#refuse("already exists");
    if (this.#file === undefined) return;
    // The source is about to give up its data, so the copy must be on the disk.
    await this.#written(this.#file.sync());
    for await (const frame of readFrames(this.#partial))
      if (frame.kind === "keys" || frame.kind === "rows") yield frame;
  }

  async begin(step: MoveChange & { readonly kind: "begin" }, source: Facts): Promise<void> {
    this.#state = stateAfter(this.#state, step);
    if (this.#file !== undefined) return;
    await this.#create();
    await this.#append({ ...step, ...source, kind: "header" });
  }

  load(_id: string, batch: Batch): Promise<void> {
    return this.#append(batch);
  }

  async end({ kind }: Parameters<Target["end"]>[0]): Promise<void> {
    if (kind === "open") {
      await this.#append({ kind: "end" });
      await this.#file?.sync();
      await rename(this.#partial, this.#path);
      const directory = await open(dirname(this.#path));
      await directory.sync().finally(() => directory.close());
    }
    await this.close();
    await this.removePartials();
  }

  /** Removes the files that killed commands have left. */
  async removePartials(): Promise<void> {
    const [directory, name] = [dirname(this.#path), basename(this.#path)];
    for (const each of await readdir(directory))
      if (each.startsWith(name) && /^\.[\da-f]{8}\.partial$/.test(each.slice(name.length)))
        await rm(join(directory, each), { force: true });
  }

  async close(): Promise<void> {
    await this.#file?.close();
    [this.#file, this.#state, this.#checksum] = [undefined, NO_MOVE, 0];
    if (existsSync(this.#partial)) await rm(this.#partial, { force: true });
  }

  async #create(): Promise<void> {
    this.#file = await this.#written(open(this.#partial, "wx", 0o600));
    await this.#written(this.#file.appendFile(MAGIC));
  }

  async #append(frame: Frame): Promise<void> {
    const { bytes, checksum } = encodeFrame(frame, this.#checksum);
    this.#checksum = checksum;
    await this.#written(must(this.#file, "the export has begun").appendFile(bytes));
  }

  /** Reports a write error, such as a full disk, as CONFIG. The move then reopens its source. */
  #written<R>(writing: Promise<R>): Promise<R> {
    return writing.catch((error: Error) => {
      throw this.#refuse(`cannot be written: ${error.message}`);
    });
  }

  #refuse(what: string): Error {
    return fail("CONFIG", { object: this.#path, what, remedy: "Give another path." });
  }
}

/**
 * Returns the file as a source. An import never writes to the file, so the source's phase is
 * derived from the phase of `target`.
 */
export async function exportSource(path: string, target: Target): Promise<Source> {
  if (!existsSync(path))
    throw fail("CONFIG", { object: path, what: "does not exist", remedy: "Check the path." });
  const { id, revision, tokenBase, guarantee, usersAndRoles } = await readHeader(path);
  const identity = identityOf(id);
  let own = NO_MOVE;
  const state = async (): Promise<SideState> => {
    const to = await target.state();
    if (sidesOf(to.id).source === identity) {
      const adopted = { id: to.id, other: target.label };
      if (to.phase === "opened") own = { ...adopted, phase: "moved" };
      else if (to.phase === "loading" && to.id !== own.id) own = { ...adopted, phase: "closed" };
    }
    return { ...own, identity, revision, tokenBase };
  };
  return {
    kind: "export",
    label: labelOf(path),
    state,
    facts: () => Promise.resolve({ guarantee, usersAndRoles, quotaBytes: 0 }),
    change: async (step) => void (own = stateAfter(await state(), step)),
    async *read() {
      const batches = readBatches(path, id);
      if (await isOldExport(path)) yield* upgraded(batches, revision, statSync(path).mtimeMs);
      else yield* batches;
    },
  };
}

async function* readBatches(path: string, id: string): AsyncGenerator<Batch> {
  let last: Frame["kind"] | undefined;
  for await (const frame of readFrames(path)) {
    const isExpected = frame.kind === "header" ? frame.id === id : last !== undefined;
    if (!isExpected || last === "end") throw damaged(path, "has a part that does not belong");
    last = frame.kind;
    if (frame.kind === "keys" || frame.kind === "rows") yield frame;
  }
  if (last !== "end") throw damaged(path, "is cut short");
}
