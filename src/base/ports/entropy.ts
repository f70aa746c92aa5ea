/** The randomness port. Real processes need unique ids, and a simulation needs reproducible ids. */

/** A source of unpredictable numbers. */
export interface Entropy {
  /** Returns a uniform integer in [0, 2^32). */
  u32(): number;
}

/** Returns a random positive 63-bit integer, for use as a lease id or caller id. */
export function id63(entropy: Entropy): bigint {
  const high = BigInt(entropy.u32() & 0x7fff_ffff);
  const id = (high << 32n) | BigInt(entropy.u32());
  return id === 0n ? 1n : id;
}

/** Returns a unique alphanumeric id made from 126 random bits. */
export function randomId(entropy: Entropy): string {
  return `${id63(entropy).toString(36)}${id63(entropy).toString(36)}`;
}
