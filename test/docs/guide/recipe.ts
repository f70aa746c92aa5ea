/** The programs of the pages in docs/guide, executed as they are printed. */
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/until.ts";

const root = join(import.meta.dirname, "../../../..");

/** A program that runs, and what it has printed. */
export interface Running {
  readonly child: ChildProcess;
  readonly printed: () => string;
  /** Resolves with all that it printed; fails if the exit code is not `code`. */
  ended(code?: number | null): Promise<string>;
  says(text: string): Promise<void>;
}

/** A folder with the programs of one page and the files that the page calls yours. */
export class Recipe implements Disposable {
  readonly folder: string;

  /** `yours`: name and text of each file that the reader writes. */
  constructor(page: string, yours: Readonly<Record<string, string>> = {}) {
    // Inside the package, whose own exports then resolve `quorate`.
    this.folder = mkdtempSync(join(root, "dist", "guide-"));
    const text = readFileSync(join(root, "docs", "guide", `${page}.md`), "utf8");
    for (const [, name = "", program = ""] of text.matchAll(/```ts\n\/\/ (\S+)\n([^]*?)```/g))
      writeFileSync(join(this.folder, name), program);
    for (const [name, program] of Object.entries(yours))
      writeFileSync(join(this.folder, name), program);
  }

  run(program: string, env: Readonly<Record<string, string>>): Running {
    return this.start(process.execPath, [program], env);
  }

  start(command: string, args: readonly string[], env: Readonly<Record<string, string>>): Running {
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
      printed: () => text,
      ended: async (code = 0) => {
        assert.equal(await exit, code, text);
        return text;
      },
      says: async (line) => {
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
