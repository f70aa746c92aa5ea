/** Replaces `entropy.ts` in the edge bundle. */
import type { Entropy } from "../base/ports/entropy.ts";

export const hostEntropy: Entropy = {
  u32: () => crypto.getRandomValues(new Uint32Array(1))[0] as number,
};
