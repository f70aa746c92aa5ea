/** Runs an example, and parses its result. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

const folder = join(import.meta.dirname, "../../../examples");
export const examples = readdirSync(folder).filter((name) =>
  existsSync(join(folder, name, "index.js")),
);

/** Imports a compiled file. The examples' project depends on this one, so its types are unknown. */
export function importFromExamples(...path: readonly string[]): Promise<unknown> {
  return import(pathToFileURL(join(folder, ...path)).href);
}

/** Returns the field `mesh` of an example's definition. */
export async function meshOf(name: string): Promise<string | undefined> {
  const definition = await importFromExamples(name, "index.js");
  return (definition as { default: { mesh?: string } }).default.mesh;
}

interface Run {
  readonly status: number | null;
  readonly stdout: string;
  readonly output: string;
}

export function run(...args: readonly string[]): Run {
  // Allow extra time to finish, because other test files share the machine.
  return runWith({}, [...args, "--finish-seconds", "60"]);
}

export function runWith(environment: NodeJS.ProcessEnv, args: readonly string[]): Run {
  const command = [join(folder, "runner.js"), ...args];
  const options = { encoding: "utf8", env: { ...process.env, ...environment } } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, command, options);
  return { status, stdout, output: stdout + stderr };
}

interface Result {
  /** The further counts of an example. */
  readonly [count: string]: unknown;
  readonly violations: number;
  readonly unfinished: boolean;
  readonly operations: number;
  readonly faults: Readonly<Record<"kills" | "pauses" | "outages" | "partitions", number>>;
}

export const resultOf = ({ stdout }: Run): Result =>
  JSON.parse(stdout.trimEnd().split("\n").at(-1) ?? "") as Result;

/** Tests that an example needs its protection, which `--unsafe` turns off. */
export function testUnsafe(name: string): void {
  test(`[EXA-2] ${name} violates its invariant with --unsafe (file:)`, () => {
    // The run ends at the first violation. It stays below 60 s, so that it has only kills.
    const found = run(name, "--unsafe", "--seconds", "59");
    assert.equal(found.status, 1, found.output);
    assert.ok(resultOf(found).violations > 0, found.output);
  });
}

/** Adds a test that runs an example for five seconds. */
export function testBriefly(name: string): void {
  test(`[EXA-1] ${name} keeps its invariant while its processes are killed (file:)`, () => {
    const found = run(name, "--seconds", "5");
    assert.equal(found.status, 0, found.output);
    assert.ok(resultOf(found).operations > 0, found.output);
  });
}
