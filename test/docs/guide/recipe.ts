/** Extracts the programs from a page of docs/guide and runs them unchanged. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { transformSync } from "esbuild";
import { until } from "../../support/until.ts";

const root = join(import.meta.dirname, "../../../..");

/** Returns the text of a page of docs/guide, given its name without `.md`. */
export function readGuide(page: string): string {
  return readFileSync(join(root, "docs", "guide", `${page}.md`), "utf8");
}

/** Returns the name of the file that Node runs for a program. */
export function compiledName(program: string): string {
  return program.replace(/\.ts$/, ".js");
}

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
  readonly #compiles: boolean;

  /** `stubs` maps file names to source text, for the files that the page leaves to the reader. */
  constructor(
    page: string,
    stubs: Readonly<Record<string, string>> = {},
    // A project compiles the programs with its own tools.
    project?: string,
  ) {
    // By default the folder is inside the package, so that `quorate` resolves to the package itself.
    this.folder = mkdtempSync(join(project ?? join(root, "dist"), "guide-"));
    this.#compiles = project === undefined;
    const text = readGuide(page);
    for (const [, name = "", program = ""] of text.matchAll(/```tsx?\n\/\/ (\S+)\n([^]*?)```/g))
      this.write(name, program);
    for (const [name, program] of Object.entries(stubs)) this.write(name, program);
  }

  /** Writes a file. `name.ts` also gets a compiled `name.js`, whose imports find the stubs in JavaScript. */
  write(name: string, text: string): void {
    mkdirSync(dirname(join(this.folder, name)), { recursive: true });
    writeFileSync(join(this.folder, name), text);
    if (!name.endsWith(".ts") || !this.#compiles) return;
    const { code } = transformSync(text, { loader: "ts", target: "node26" });
    this.write(compiledName(name), code.replaceAll(/(?<="\.\/[\w-]+)\.ts"/g, '.js"'));
  }

  run(program: string, env: Readonly<Record<string, string>>): RunningProgram {
    return this.start(process.execPath, [compiledName(program)], env);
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
    const kill = (): void => void child.kill("SIGKILL");
    process.once("exit", kill);
    child.once("exit", () => process.off("exit", kill));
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
