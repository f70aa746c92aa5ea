/** Node's SHA-256. */
import { createHash, hash } from "node:crypto";
import type { Digest, Sha256 } from "../base/ports/digest.ts";

export const hostSha256: Sha256 = Object.assign(start, { hex });

function start(): Digest {
  const state = createHash("sha256");
  return {
    add: (bytes) => void state.update(bytes),
    take: () => state.digest(),
  };
}

function hex(input: string | Uint8Array): string {
  return hash("sha256", input);
}
