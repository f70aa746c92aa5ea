/**
 * Tests the compiler errors for common mistakes. The first line of each message is part of the API.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const root = join(import.meta.dirname, "../../../..");

const WRONG: readonly (readonly [name: string, program: string, message: RegExp])[] = [
  [
    "no-permits",
    `q.semaphore("pool", {});`,
    /Property 'permits' is missing in type '\{\}' but required in type 'SemaphoreOptions'/,
  ],
  [
    "no-signal",
    `q.election("poller").lead(() => {}, {});`,
    /Property 'signal' is missing in type '\{\}' but required in type 'LeadOptions'/,
  ],
  [
    "not-told-apart",
    `const held = await q.lock("a").tryAcquire(); held.token;`,
    /Property 'token' does not exist on type 'HeldExclusive \| NotHeld'/,
  ],
  [
    "number-as-token",
    `import type { FencingToken } from "quorate"; const t: FencingToken = 5; void t;`,
    /Type 'number' is not assignable to type 'FencingToken'/,
  ],
  [
    "wait-of-acquire",
    `q.lock("a").acquire({ waitMs: 5 });`,
    /'waitMs' does not exist in type 'LockWaitOptions & LockClaim'/,
  ],
  [
    "unknown-code",
    `import { QuorateError } from "quorate"; QuorateError.is(0, "GONE");`,
    /Argument of type '"GONE"' is not assignable to parameter of type 'ErrorCode \| undefined'/,
  ],
  [
    "step-returns-response",
    `import { define, steps } from "quorate"; steps(define.saga("s")).step("a", { run: () => fetch("") });`,
    /No overload matches this call/,
  ],
  [
    "step-returns-query",
    `import { define, steps } from "quorate"; declare const pool: import("pg").Pool;
     steps(define.saga("s")).pivot("a", { run: ({ id }) => pool.query("", [id]) });`,
    /No overload matches this call/,
  ],
  [
    "handle-is-not-held",
    `await using held = q.lock("a"); void held;`,
    /The initializer of an 'await using' declaration must be/,
  ],
];

/** Programs that resemble a mistake. */
const RIGHT = `import { define, steps } from "quorate";
export const generic = <T>(run: () => Promise<T>) => steps(define.saga("s")).step("a", { run });
steps(define.saga("s")).step("a", { run: () => JSON.parse("") }).step("b", { run: () => ({ oid: 1 }) });`;

const TSCONFIG = {
  compilerOptions: {
    target: "ES2025",
    module: "NodeNext",
    lib: ["ES2025", "ESNext.Disposable"],
    types: ["node"],
    strict: true,
    skipLibCheck: false,
    noEmit: true,
  },
  include: ["*.ts"],
};

test("[API-10] each common mistake causes one compiler error whose first line explains it", () => {
  const folder = mkdtempSync(join(root, "dist", "wrong-"));
  try {
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(root, join(folder, "node_modules", "quorate"));
    writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module" }));
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(TSCONFIG));
    writeFileSync(join(folder, "right.ts"), RIGHT);
    for (const [name, program] of WRONG) {
      const lines = [
        `import type { Quorate } from "quorate";`,
        `declare const q: Quorate;`,
        program,
        `export {};`,
      ];
      writeFileSync(join(folder, `${name}.ts`), lines.join("\n"));
    }
    const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
    const args = [compiler, "-p", folder, "--pretty", "false"];
    const { stdout } = spawnSync(process.execPath, args, { encoding: "utf8", cwd: folder });
    const errors = stdout.split("\n").filter((line) => /^\S+\.ts\(/.test(line));
    for (const [name, , message] of WRONG) {
      const found = errors.filter((line) => line.startsWith(`${name}.ts(`));
      assert.equal(found.length, 1, `${name}: ${found.join("\n")}${stdout}`);
      assert.match(found[0] ?? "", message);
    }
    assert.equal(errors.length, WRONG.length, stdout);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
