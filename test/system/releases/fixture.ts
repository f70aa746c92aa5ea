/**
 * Reads and writes the fixtures. `fixtures/format-N` holds what a release of data format N has stored:
 * the files of a data directory, a backup and an export of it, and dumps of PostgreSQL, Redis and etcd.
 * The files are compressed.
 */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { promisify } from "node:util";
import { brotliCompressSync, brotliDecompressSync } from "node:zlib";
import type { Clock } from "../../../src/base/ports/clock.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { openReplica } from "../../../src/sdk/embedded.ts";
import { Quorate } from "../../../src/sdk/index.ts";
import { CLI } from "../../support/cli.ts";
import { HOUR_MS } from "./samples.ts";

const FIXTURES = join(import.meta.dirname, "../../../../test/system/releases/fixtures");
/** The wall clock while a fixture is written, and while it is checked. */
export const WRITTEN_AT_MS = Date.UTC(2026, 0, 1);
export const CHECKED_AT_MS: number = WRITTEN_AT_MS + 2 * HOUR_MS;
/** The namespace that has the samples and the unfinished work. */
export const NAMESPACE = "app";
/** A data directory also has the samples in this namespace, in a snapshot. The rest is in its log. */
export const IN_SNAPSHOT = "snapshot";

export interface Release {
  /** The commit that has written the fixture. */
  readonly commit: string;
  /** The samples that it holds. */
  readonly samples: readonly string[];
  readonly work: readonly string[];
}

/** Returns the formats that have a fixture, oldest first. */
export function frozenFormats(): readonly number[] {
  return readdirSync(FIXTURES)
    .map((name) => Number(name.slice("format-".length)))
    .sort((a, b) => a - b);
}

export function folderOf(format: number): string {
  return join(FIXTURES, `format-${format}`);
}

export function readRelease(format: number): Release {
  return JSON.parse(readFileSync(join(folderOf(format), "release.json"), "utf8")) as Release;
}

export function writeRelease(format: number, release: Release): void {
  write(join(folderOf(format), "release.json"), `${JSON.stringify(release, undefined, 2)}\n`);
}

export function readFile(format: number, file: string): Buffer {
  return brotliDecompressSync(readFileSync(join(folderOf(format), `${file}.br`)));
}

export function writeFile(format: number, file: string, content: Buffer): void {
  write(join(folderOf(format), `${file}.br`), brotliCompressSync(content));
}

export function packData(format: number, directory: string): void {
  for (const path of listFiles(directory))
    writeFile(format, join("data", path), readFileSync(join(directory, path)));
}

export function unpackData(format: number, directory: string): void {
  for (const packed of listFiles(join(folderOf(format), "data"))) {
    const path = packed.replace(/\.br$/, "");
    write(join(directory, path), readFile(format, join("data", path)));
  }
}

export function temporaryDirectory(): string {
  return mkdtempSync(join(tmpdir(), "quorate-fixture-"));
}

/** Returns a clock that starts at `nowMs`. */
export function clockAt(nowMs: number): Clock {
  const offsetMs = nowMs - Date.now();
  return { ...hostClock, wallMs: () => Date.now() + offsetMs };
}

/** Opens `directory` with the wall clock set to `nowMs`. Its session outlasts any test. */
export async function openAt(
  directory: string,
  nowMs: number,
  warn: (message: string) => void,
): Promise<Quorate> {
  const clock = clockAt(nowMs);
  const options = { label: "fixture", program: "fixture", strict: false, clock, logger: { warn } };
  const { keyspace } = await openReplica(hostDisk(directory), options);
  const identity = { service: "fixture", host: "fixture", pid: 1 };
  return new Quorate(keyspace, { identity, sessionTtlMs: 600_000, clock, entropy: hostEntropy });
}

/** Runs the `quorate` command with the wall clock set to `nowMs`. */
export async function quorateAt(nowMs: number, ...args: readonly string[]): Promise<void> {
  const shift = `const { now } = Date; const by = ${nowMs} - now(); Date.now = () => now() + by;`;
  const preload = `--import=data:text/javascript,${encodeURIComponent(shift)}`;
  await promisify(execFile)(process.execPath, [preload, CLI, ...args]);
}

/** Lists the files that hold data. The directory's lock describes a running process. */
function listFiles(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)))
    .filter((path) => !/^(holder\.json|serving\.)/.test(path));
}

function write(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}
