/**
 * Reads and writes the fixtures of releases. Each folder of `fixtures/` has a `release.json`, the
 * files of a data directory, and dumps of PostgreSQL and Redis. The data is compressed.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { hostClock } from "../../../src/host/clock.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { openReplica } from "../../../src/sdk/embedded.ts";
import { Quorate } from "../../../src/sdk/index.ts";
import { PROTOCOL } from "../../../src/wire/native/messages.ts";

const FIXTURES = join(import.meta.dirname, "../../../../test/system/releases/fixtures");
/** The only folder that may be rewritten. A release copies it to its version. */
export const UNRELEASED = "unreleased";
/** The wall clock while a fixture is written. */
export const WRITTEN_AT_MS = Date.UTC(2026, 0, 1);
/** Each sample is stored twice: once in a snapshot, and once in the log after that snapshot. */
export const NAMESPACES = ["snapshot", "log"] as const;

export interface Release {
  readonly protocol: number;
  readonly primitives: readonly string[];
  /** The procedures that clients call. */
  readonly calls: readonly string[];
  /** The procedures that deadlines run. */
  readonly deadlines: readonly string[];
}

export function currentRelease(): Release {
  const namesOf = (list: readonly { readonly name: string }[]): readonly string[] =>
    list.map(({ name }) => name).sort();
  return {
    protocol: PROTOCOL,
    primitives: namesOf(descriptors),
    calls: namesOf(allProcedures.filter(({ isDeadline }) => isDeadline !== true)),
    deadlines: namesOf(allProcedures.filter(({ isDeadline }) => isDeadline === true)),
  };
}

/** Returns the released versions, oldest first. */
export function releasedVersions(): readonly string[] {
  const versions = readdirSync(FIXTURES).filter((name) => name !== UNRELEASED);
  return versions.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
}

export function readRelease(version: string): Release {
  return JSON.parse(readFileSync(join(FIXTURES, version, "release.json"), "utf8")) as Release;
}

/** Replaces the unreleased fixture with the current release and the files of `directory`. */
export function writeUnreleased(directory: string): void {
  const folder = join(FIXTURES, UNRELEASED);
  rmSync(join(folder, "data"), { recursive: true, force: true });
  for (const path of listFiles(directory))
    write(join(folder, "data", `${path}.gz`), gzipSync(readFileSync(join(directory, path))));
  write(join(folder, "release.json"), `${JSON.stringify(currentRelease(), undefined, 2)}\n`);
}

export function writeDump(file: string, dump: Buffer): void {
  write(join(FIXTURES, UNRELEASED, `${file}.gz`), gzipSync(dump));
}

export function readDump(version: string, file: string): Buffer {
  return gunzipSync(readFileSync(join(FIXTURES, version, `${file}.gz`)));
}

export function unpackData(version: string, directory: string): void {
  const data = join(FIXTURES, version, "data");
  for (const path of listFiles(data))
    write(join(directory, path.replace(/\.gz$/, "")), gunzipSync(readFileSync(join(data, path))));
}

/** Opens `directory` with the wall clock set to `nowMs`. Its session outlasts any test. */
export async function openAt(
  directory: string,
  nowMs: number,
  warn: (message: string) => void,
): Promise<Quorate> {
  const offsetMs = nowMs - hostClock.wallMs();
  const clock = { ...hostClock, wallMs: () => hostClock.wallMs() + offsetMs };
  const options = { label: "fixture", program: "fixture", strict: false, clock, logger: { warn } };
  const { keyspace } = await openReplica(hostDisk(directory), options);
  const identity = { service: "fixture", host: "fixture", pid: 1 };
  return new Quorate(keyspace, { identity, sessionTtlMs: 600_000, clock, entropy: hostEntropy });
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
