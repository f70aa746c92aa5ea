/**
 * A hash of all events of a run, in order. Runs with equal hashes are considered identical. The 64
 * bits are computed as two 32-bit halves, so every runtime gives the same result.
 */

const number = new Float64Array(1);
const words = new Uint32Array(number.buffer);

export class Trace {
  #a = 0x811c9dc5;
  #b = 0x9e3779b9;
  /** The number of events so far. */
  count = 0;

  word(value: number): void {
    this.#a = Math.imul(this.#a ^ value, 0x01000193) >>> 0;
    this.#b = (Math.imul(this.#b + value, 0x85ebca6b) ^ (this.#b >>> 13)) >>> 0;
  }

  /** Hashes the bits of a floating-point number. */
  number(value: number): void {
    number[0] = value;
    this.word(words[0] as number);
    this.word(words[1] as number);
  }

  text(value: string): void {
    for (let at = 0; at < value.length; at++) this.word(value.charCodeAt(at));
    this.word(value.length);
  }

  bytes(value: Uint8Array): void {
    for (let at = 0; at < value.length; at++) this.word(value[at] as number);
    this.word(value.length);
  }

  /** Hashes the time and machine of an event. */
  event(atMs: number, machine: number): void {
    this.count++;
    this.number(atMs);
    this.word(machine);
  }

  /** The current hash, as 16 hexadecimal digits. */
  get hash(): string {
    return [this.#a, this.#b].map((lane) => lane.toString(16).padStart(8, "0")).join("");
  }
}
