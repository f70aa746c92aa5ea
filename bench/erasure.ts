/**
 * Compares Reed-Solomon 6 + 3 with a native library, one call at a time. The native library has no
 * checksums and writes into buffers that the caller reuses. So the arithmetic is also measured alone.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { createRequire } from "node:module";
import { promisify } from "node:util";
import { reedSolomon } from "../src/sdk/structures/index.ts";
import { transform } from "../src/structures/assignment/galois.ts";
import type { BenchOptions } from "./options.ts";
import { alternate, beside, type Report } from "./rounds.ts";

const [DATA, PARITY, FRAGMENT_BYTES] = [6, 3, 256 << 10];
const PEER = "@ronomon/reed-solomon";

interface Native {
  create(data: number, parity: number): unknown;
  encode(...args: unknown[]): void;
}

/** Returns a function that computes the fragments in the bit set `targets` from the others. */
function loadNative(content: Buffer): ((targets: number) => Promise<void>) | undefined {
  let native: Native;
  try {
    native = createRequire(import.meta.url)(PEER) as Native;
  } catch {
    console.error(`${PEER} is missing, because it needs a C compiler.`);
    return undefined;
  }
  const context = native.create(DATA, PARITY);
  const parity = Buffer.alloc(PARITY * FRAGMENT_BYTES);
  const encode = promisify(native.encode.bind(native)) as (...args: unknown[]) => Promise<void>;
  const buffers = [content, 0, content.length, parity, 0, parity.length];
  return (targets) => encode(context, 0b111_111_111 & ~targets, targets, ...buffers);
}

async function megabytesPerSecond(call: () => unknown, ms: number): Promise<number> {
  const start = performance.now();
  let calls = 0;
  for (; performance.now() - start < ms; calls++) await call();
  return (calls * DATA * FRAGMENT_BYTES) / (performance.now() - start) / 1_000;
}

export async function erasureBench(options: BenchOptions, report: Report): Promise<void> {
  const content = randomBytes(DATA * FRAGMENT_BYTES);
  const code = reedSolomon({ data: DATA, parity: PARITY });
  const left = code.encode(content).slice(PARITY);
  assert.ok(content.equals(code.decode(left)));
  const copy = Buffer.from(content);
  const native = loadNative(copy);
  if (native !== undefined) {
    await native(0b111_000_000);
    copy.fill(0, 0, PARITY * FRAGMENT_BYTES);
    await native(0b000_000_111);
    assert.ok(content.equals(copy));
  }
  const matrix = Array.from({ length: PARITY }, () => randomBytes(DATA));
  const words = left.map((fragment) => new Int32Array(fragment.slice(-FRAGMENT_BYTES).buffer));
  const outputs = matrix.map(() => new Int32Array(FRAGMENT_BYTES / 4));

  const cases: [name: string, ours: () => unknown, targets: number][] = [
    ["encode", () => code.encode(content), 0b111_000_000],
    ["decode, 3 data fragments lost", () => code.decode(left), 0b000_000_111],
    ["arithmetic alone", () => transform(matrix, words, outputs), 0b111_000_000],
  ];
  for (const [what, call, targets] of cases) {
    const sides = native === undefined ? [call] : [call, () => native(targets)];
    const all = await alternate(sides, options, (side) =>
      megabytesPerSecond(side, options.seconds * 1_000),
    );
    report({ what: `Reed-Solomon: ${what}`, unit: "MB/s", ...beside(PEER, all) });
  }
}
