/**
 * Password hashing with scrypt.
 *
 * One hash takes 16 MiB and about 50 ms on Node's small thread pool, which also writes the log.
 * Only two hashes therefore run at a time, and the rest wait in a bounded queue.
 */
import { randomBytes, scrypt, timingSafeEqual } from "node:crypto";
import { fail } from "../base/errors.ts";
import { parsePasswordHash, type Passwords } from "../base/ports/passwords.ts";

const LOG_N = 14;
const SALT_BYTES = 16;
const HASH_BYTES = 32;
const CONCURRENCY_MAX = 2;
const WAITING_MAX = 256;

const base64 = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
/** Used when the user does not exist, so that the check takes the same time as for a real user. */
const DUMMY_HASH = `$scrypt$ln=${LOG_N},r=8,p=1$${"A".repeat(22)}$${"A".repeat(43)}`;

let running = 0;
const waiting: (() => void)[] = [];

async function runLimited<T>(work: () => Promise<T>): Promise<T> {
  if (running >= CONCURRENCY_MAX) {
    if (waiting.length >= WAITING_MAX) {
      throw fail("OVERLOADED", {
        object: "login",
        what: `${WAITING_MAX} password checks are already queued`,
        remedy: "Reuse connections and tokens, so that clients log in less often.",
      });
    }
    await new Promise<void>((resolve) => waiting.push(resolve));
  } else running++;
  try {
    return await work();
  } finally {
    const next = waiting.shift();
    if (next === undefined) running--;
    else next();
  }
}

function derive(password: string, salt: Buffer, logN: number): Promise<Buffer> {
  const options = { N: 2 ** logN, r: 8, p: 1, maxmem: 2 ** (logN + 11) + (1 << 20) };
  return runLimited(
    () =>
      new Promise((resolve, reject) => {
        scrypt(password, salt, HASH_BYTES, options, (error, key) => {
          if (error === null) resolve(key);
          else reject(error);
        });
      }),
  );
}

export const hostPasswords: Passwords = {
  hash: async (password) => {
    const salt = randomBytes(SALT_BYTES);
    const hash = await derive(password, salt, LOG_N);
    return `$scrypt$ln=${LOG_N},r=8,p=1$${base64(salt)}$${base64(hash)}`;
  },
  matches: async (password, stored) => {
    const parsed = parsePasswordHash(stored ?? DUMMY_HASH);
    if (parsed === undefined) return false;
    const hash = await derive(password, Buffer.from(parsed.salt, "base64"), parsed.logN);
    const expected = Buffer.from(parsed.hash, "base64");
    const same = hash.length === expected.length && timingSafeEqual(hash, expected);
    return same && stored !== undefined;
  },
};
