/**
 * Provides random numbers on Node. They are fetched in blocks, because one system call per number
 * would dominate the cost of generating an id.
 */
import { randomFillSync } from "node:crypto";
import type { Entropy } from "../base/ports/entropy.ts";

const BLOCK = 256;
const block = new Uint32Array(BLOCK);
let next = BLOCK;

export const hostEntropy: Entropy = {
  u32: () => {
    if (next === BLOCK) {
      randomFillSync(block);
      next = 0;
    }
    return block[next++] as number;
  },
};
