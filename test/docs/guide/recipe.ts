/** Extracts the programs from a page of docs/guide and runs them unchanged. */
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/until.ts";

const root = join(import.meta.dirname, "../../../..");

/** A child process and its output. */
export interface RunningProgram {
  readonly child: ChildProcess;
  readonly output: () => string;
  /** Waits for the process to exit and returns its output. Fails if the exit code is not `code`. */
  waitForExit(code?: number | null): Promise<string>;
  waitForOutput(text: string): Promise<void>;
}

/** A temporary folder with the programs of one page, and stubs for the modules that they import. */
export class Recipe implements Disposable {
  readonly folder: string;

  /** `stubs` maps file names to source text, for the files that the page leaves to the reader. */
  constructor(page: string, stubs: Readonly<Record<string, string>> = {}) {
    // The folder is inside the package, so that imports of `quorate` resolve to the package itself.
    this.folder = mkdtempSync(join(root, "dist", "guide-"));
    const text = readFileSync(join(root, "docs", "guide", `${page}.md`), "utf8");
    for (const [, name = "", program = ""] of text.matchAll(/```ts\n\/\/ (\S+)\n([^]*?)```/g))
      writeFileSync(join(this.folder, name), program);
    for (const [name, program] of Object.entries(stubs))
      writeFileSync(join(this.folder, name), program);
  }

  run(program: string, env: Readonly<Record<string, string>>): RunningProgram {
    return this.start(process.execPath, [program], env);
  }

  /** Runs a program, and checks that each `console.log` prints the comment at the end of its line. */
  async assertPrintsComments(
    program: string,
    env: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    const source = readFileSync(join(this.folder, program), "utf8");
    const lines = [...source.matchAll(/console\.log.* \/\/ (.*\n)/g)].map(([, line]) => line);
    assert.notEqual(lines.length, 0, `${program} shows no output`);
    assert.equal(await this.run(program, env).waitForExit(), lines.join(""));
  }

  start(
    command: string,
    args: readonly string[],
    env: Readonly<Record<string, string>>,
  ): RunningProgram {
    const child = spawn(command, args, { cwd: this.folder, env: { ...process.env, ...env } });
    let text = "";
    const take = (part: Buffer): void => {
      text += part.toString();
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    const exit = new Promise<number | null>((resolve) => child.once("close", resolve));
    process.once("exit", () => child.kill("SIGKILL"));
    return {
      child,
      output: () => text,
      waitForExit: async (code = 0) => {
        assert.equal(await exit, code, text);
        return text;
      },
      waitForOutput: async (line) => {
        await until(
          () => text.includes(line),
          () => `"${line}" in: ${text}`,
        );
      },
    };
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
