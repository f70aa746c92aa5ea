/**
 * Ids that sort by time and need no coordination: ULID and UUID version 7. Both consist of a 48-bit
 * time in ms, a counter and random bits. The counter starts at a random value in each millisecond.
 *
 * Invariant: the ids of one process increase, even within a millisecond and when the wall clock
 * steps back.
 *
 * Sources: RFC 9562, §5.7 and §6.2 (method 1). The ULID specification.
 *
 * Deviation: each ULID gets new random bits. The specification adds 1 to the previous id within a
 * millisecond, which makes ids guessable.
 */
import type { Environment } from "../../base/ports/environment.ts";
import { invalid } from "../arguments.ts";
import { perProcess } from "../process-state.ts";

const BASE32 = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const ULID = /^[0-7][\dA-HJKMNP-TV-Z]{25}$/i;
const UUID_V7 = /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i;

/** Lookup tables: two base-32 digits for each 10-bit value, and two hex digits for each byte. */
const BASE32_PAIRS = Array.from(
  { length: 1_024 },
  (_, bits) => BASE32.charAt(bits >> 5) + BASE32.charAt(bits & 31),
);
const HEX_PAIRS = Array.from({ length: 256 }, (_, bits) => bits.toString(16).padStart(2, "0"));

const base32Of10 = (bits: number): string => BASE32_PAIRS[bits & 1_023] as string;
const base32Of30 = (bits: number): string =>
  base32Of10(bits >> 20) + base32Of10(bits >> 10) + base32Of10(bits);
const hexOf16 = (bits: number): string =>
  (HEX_PAIRS[(bits >> 8) & 255] as string) + (HEX_PAIRS[bits & 255] as string);
const hexOf32 = (bits: number): string => hexOf16(bits >> 16) + hexOf16(bits);

/** Generates the time and counter fields that make successive ids increase. */
class Sequence {
  readonly #counterBits: number;
  readonly #formatTime: (timeMs: number) => string;
  #timeMs = -1;
  time = "";
  counter = 0;

  constructor(counterBits: number, formatTime: (timeMs: number) => string) {
    this.#counterBits = counterBits;
    this.#formatTime = formatTime;
  }
  advance({ clock, random }: Environment): this {
    const wallMs = Math.max(0, Math.floor(clock.wallMs()));
    if (wallMs <= this.#timeMs && ++this.counter < 1 << this.#counterBits) return this;
    // If the counter overflowed, advance the time by 1 ms.
    this.#timeMs = Math.max(wallMs, this.#timeMs + 1);
    this.time = this.#formatTime(this.#timeMs);
    this.counter = random.u32() >>> (32 - this.#counterBits);
    return this;
  }
}

const ulids = perProcess(
  () => new Sequence(20, (ms) => base32Of30(ms / 2 ** 30).slice(2) + base32Of30(ms)),
);
const uuids = perProcess(() => new Sequence(26, (ms) => `${hexOf32(ms / 2 ** 16)}-${hexOf16(ms)}`));

export function nextUlid(environment: Environment): string {
  const { time, counter } = ulids(environment).advance(environment);
  const { random } = environment;
  return (
    time +
    base32Of10(counter >> 10) +
    base32Of10(counter) +
    base32Of30(random.u32()) +
    base32Of30(random.u32())
  );
}

export function nextUuidV7(environment: Environment): string {
  const { time, counter } = uuids(environment).advance(environment);
  const { random } = environment;
  const withVersion = hexOf16(0x7000 | (counter >> 14));
  const withVariant = hexOf16(0x8000 | (counter & 0x3fff));
  return `${time}-${withVersion}-${withVariant}-${hexOf16(random.u32())}${hexOf32(random.u32())}`;
}

/** Returns the time in a ULID or a version 7 UUID. Throws INVALID (definite) for anything else. */
export function timeOfId(id: string): Date {
  if (typeof id === "string" && UUID_V7.test(id))
    return new Date(Number.parseInt(id.slice(0, 8) + id.slice(9, 13), 16));
  if (typeof id !== "string" || !ULID.test(id))
    throw invalid("timeOfId", "id", id, "a ULID or a UUID of version 7");
  let timeMs = 0;
  for (const digit of id.slice(0, 10).toUpperCase()) timeMs = timeMs * 32 + BASE32.indexOf(digit);
  return new Date(timeMs);
}
