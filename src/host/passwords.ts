/**
 * Password hashing with scrypt.
 *
 * One hash takes 16 MiB and about 50 ms on Node's small thread pool, which also writes the log.
 * Only two hashes therefore run at a time.
 *
 * Invariants:
 * - I1 Addresses take turns, and each has a share of a bounded queue.
 * - I2 After `FREE_FAILURES` wrong passwords for one user from one address, that pair gets one check
 *   per `PACE_MS`. Other users and other addresses are not slowed, so nobody can be locked out.
 * - I3 A repeat of the last wrong password is no new guess. It is neither hashed nor counted, so
 *   clients with an outdated password do not slow down those with the new one.
 * - I4 Addresses whose last password was wrong share one hash at a time, and rest after each failure.
 *   So guesses take a third of one core, and do not queue in front of other addresses.
 */
import { createHash, randomBytes, scrypt, timingSafeEqual } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import { parsePasswordHash, type Passwords } from "../base/ports/passwords.ts";
import { RoundRobin } from "../base/round-robin.ts";
import { Shares } from "../base/shares.ts";

const LOG_N = 14;
const SALT_BYTES = 16;
const HASH_BYTES = 32;
const CONCURRENCY_MAX = 2;
const WAITING_MAX = 512;
const FREE_FAILURES = 5;
const PACE_MS = 1_000;
const PACED_WAIT_MAX_MS = 5_000;
const REST_FACTOR = 2;
const REST_MAX_MS = 1_000;
const FORGET_MS = 600_000;

const base64 = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
/** Used when the user does not exist, so that the check takes the same time as for a real user. */
const DUMMY_HASH = `$scrypt$ln=${LOG_N},r=8,p=1$${"A".repeat(22)}$${"A".repeat(43)}`;

const inTurn = queueOf(CONCURRENCY_MAX);
const inSlowTurn = queueOf(1);
/** The next check in the slow queue waits for this. */
let rested = Promise.resolve();

interface Failures {
  readonly count: number;
  readonly lastGuess: string;
  readonly atMs: number;
  nextCheckMs: number;
}
/** The recent failures of each login, oldest first. The rate of hashes bounds their number. */
const failures = new Map<string, Failures>();
/** The addresses whose last password was wrong, oldest first. */
const suspects = new Map<string, Pick<Failures, "atMs">>();
const SECRET = randomBytes(SALT_BYTES);

function digestOf(...parts: readonly unknown[]): string {
  return createHash("sha256").update(SECRET).update(JSON.stringify(parts)).digest("base64");
}

function queueOf(runningMax: number): <T>(address: string, work: () => Promise<T>) => Promise<T> {
  let running = 0;
  const waiting = new RoundRobin<() => void>();
  const shares = new Shares(WAITING_MAX);
  return async (address, work) => {
    if (running >= runningMax) {
      if (!shares.take(address, 1)) {
        throw fail("OVERLOADED", {
          object: "login",
          what: "too many password checks from this address are already queued",
          remedy: "Reuse connections and tokens, so that clients log in less often.",
        });
      }
      await new Promise<void>((resolve) => waiting.add(address, resolve));
      shares.release(address, 1);
    } else running++;
    try {
      return await work();
    } finally {
      const next = waiting.take();
      if (next === undefined) running--;
      else next();
    }
  };
}

function forgetOld(records: Map<string, Pick<Failures, "atMs">>): void {
  for (const [each, { atMs }] of records) {
    if (performance.now() - atMs < FORGET_MS) break;
    records.delete(each);
  }
}

/** Waits until the login may be checked again. Throws OVERLOADED if that would take too long. */
async function pace(failed: Failures): Promise<void> {
  const nowMs = performance.now();
  const waitMs = Math.max(0, failed.nextCheckMs - nowMs);
  if (waitMs > PACED_WAIT_MAX_MS)
    throw fail("OVERLOADED", {
      object: "login",
      what: "too many wrong passwords for this user came from this address",
      remedy: "Try again in a few seconds, or from another address.",
    });
  failed.nextCheckMs = nowMs + waitMs + PACE_MS;
  await setTimeout(waitMs);
}

function derive(password: string, salt: Buffer, logN: number): Promise<Buffer> {
  const options = { N: 2 ** logN, r: 8, p: 1, maxmem: 2 ** (logN + 11) + (1 << 20) };
  return new Promise((resolve, reject) => {
    scrypt(password, salt, HASH_BYTES, options, (error, key) => {
      if (error === null) resolve(key);
      else reject(error);
    });
  });
}

async function verify(password: string, stored: string | undefined): Promise<boolean> {
  const parsed = parsePasswordHash(stored ?? DUMMY_HASH);
  if (parsed === undefined) return false;
  const hash = await derive(password, Buffer.from(parsed.salt, "base64"), parsed.logN);
  const expected = Buffer.from(parsed.hash, "base64");
  const same = hash.length === expected.length && timingSafeEqual(hash, expected);
  return same && stored !== undefined;
}

function record(address: string, key: string, guess: string, isRight: boolean): void {
  const { count = 0, nextCheckMs = 0, lastGuess } = failures.get(key) ?? {};
  failures.delete(key);
  suspects.delete(address);
  if (isRight) return;
  const atMs = performance.now();
  failures.set(key, {
    count: count + (lastGuess === guess ? 0 : 1),
    lastGuess: guess,
    nextCheckMs,
    atMs,
  });
  suspects.set(address, { atMs });
}

export const hostPasswords: Passwords = {
  hash: async (password) => {
    const salt = randomBytes(SALT_BYTES);
    const hash = await inTurn("", () => derive(password, salt, LOG_N));
    return `$scrypt$ln=${LOG_N},r=8,p=1$${base64(salt)}$${base64(hash)}`;
  },
  matches: async (password, stored, login) => {
    if (login === undefined) return await inTurn("", () => verify(password, stored));
    const { client, name } = login;
    const [key, guess] = [digestOf(client.address, name, stored), digestOf(password)];
    const { address } = client;
    for (const records of [failures, suspects]) forgetOld(records);
    let hasWaited = false;
    const isFutile = (): boolean => client.isClosed || failures.get(key)?.lastGuess === guess;
    const mustWait = (): boolean => !hasWaited && (failures.get(key)?.count ?? 0) >= FREE_FAILURES;
    // Other checks may fail while this one is queued. It then returns undefined, and queues again.
    const check = async (isSlow: boolean): Promise<boolean | undefined> => {
      if (isFutile() || mustWait() || isSlow !== suspects.has(address)) return undefined;
      const beganMs = performance.now();
      const isRight = await verify(password, stored);
      record(address, key, guess, isRight);
      if (isSlow && !isRight)
        rested = setTimeout(Math.min(REST_MAX_MS, REST_FACTOR * (performance.now() - beganMs)));
      return isRight;
    };
    while (!isFutile()) {
      if (mustWait()) {
        await pace(must(failures.get(key), "a paced login has failed"));
        hasWaited = true;
      }
      const isRight = await (suspects.has(address)
        ? inSlowTurn(address, () => rested.then(() => inTurn(address, () => check(true))))
        : inTurn(address, () => check(false)));
      if (isRight !== undefined) return isRight;
    }
    return false;
  },
};
