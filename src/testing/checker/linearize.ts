/**
 * Checks whether the operations on one object are linearizable, using Wing and Gong's search with
 * Lowe's cache.
 *
 * Invariants:
 * - I1 An operation is placed only after all operations that returned before its invocation.
 * - I2 Each combination of placed operations and resulting state is visited once. Sets are compared
 *   exactly, never by hash.
 * - I3 An indefinite operation may be placed anywhere after its invocation, or omitted.
 * - I4 The search can be suspended and resumed, so that the caller can limit its cost.
 *
 * Source: Wing and Gong, "Testing and Verifying Concurrent Objects" (1993); Lowe, "Testing for
 * Linearizability" (2017), §4. The linked list of calls and returns is from Athalye's porcupine.
 *
 * Differences from the sources:
 * - Indefinite operations have no return entry and are tried last. Equivalent ones are placed
 *   oldest first.
 * - The set of placed operations is encoded as an index and a bitmap. The index is that of the
 *   first unplaced operation, and the bitmap covers the operations after it.
 */
import { must } from "../../base/assert.ts";
import type { Operation } from "./history/history.ts";

/**
 * The sequential specification of an object. States are strings, and equal states must be equal
 * strings.
 */
export interface SequentialModel {
  readonly initial: string;
  /** Returns the state after `operation`, or undefined if its result is impossible in `state`. */
  step(state: string, operation: Operation): string | undefined;
  /**
   * Returns a key for grouping operations. Operations with the same call and the same result get
   * the same key.
   */
  classOf(operation: Operation): string;
}

/** The furthest point that a failed search reached. */
export interface Stuck {
  /**
   * The operation that the search could not fit into any order. Its return ends the shortest
   * non-linearizable prefix of the history. Operations still pending in that prefix are either
   * omitted or keep their recorded result.
   */
  readonly blocked: Operation;
  /** The last few operations of the longest valid order, oldest first. */
  readonly order: readonly Operation[];
  readonly state: string;
}

const END = -1;
const ORDER_SHOWN = 5;
const BITS = 16;

export class Linearization {
  readonly #model: SequentialModel;
  /**
   * Completed operations, followed by those with an unknown outcome. Each part is sorted by
   * invocation time.
   */
  readonly #operations: readonly Operation[];
  readonly #returned: number;
  readonly #classes: Int32Array;
  /**
   * Links operations that have the same call and an unknown outcome. Each entry is the index of the
   * previous such operation, or END if there is none.
   */
  readonly #previousInClass: Int32Array;
  /**
   * A doubly linked list with the sentinel `#head`. Entry 2n is the call of operation n, and entry
   * 2n + 1 is its return.
   */
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  readonly #head: number;
  readonly #placed: Uint8Array;
  #low = 0;
  #left: number;
  readonly #stack: number[] = [];
  readonly #states: number[] = [];
  readonly #highs: number[] = [];
  #state = 0;
  #high = END;
  #entry: number;
  /** Whether the search is currently trying the operations whose outcome is unknown. */
  #guessing = false;
  readonly #seen = new Set<string>();
  readonly #stateIds = new Map<string, number>();
  readonly #stateTexts: string[] = [];
  /** Cached results of `model.step`, keyed by the state and by `model.classOf(operation)`. */
  readonly #steps = new Map<number, number>();
  #classCount = 0;
  #stuck: Stuck | undefined;
  #stuckAt = END;
  /** Undefined until the search has finished. */
  result: "valid" | "invalid" | undefined;

  constructor(model: SequentialModel, operations: readonly Operation[]) {
    this.#model = model;
    const completed = operations.filter((each) => Number.isFinite(each.returned));
    const indefinite = operations.filter((each) => !Number.isFinite(each.returned));
    this.#operations = [...completed, ...indefinite];
    this.#returned = completed.length;
    this.#left = completed.length;
    const count = this.#operations.length;
    this.#placed = new Uint8Array(count);
    this.#classes = new Int32Array(count);
    this.#previousInClass = new Int32Array(count).fill(END);
    this.#classify();
    this.#head = 2 * count;
    this.#next = new Int32Array(2 * count + 1).fill(END);
    this.#previous = new Int32Array(2 * count + 1).fill(END);
    this.#link();
    this.#entry = this.#first();
    this.#intern(model.initial);
  }

  #classify(): void {
    const classes = new Map<string, number>();
    const last = new Map<number, number>();
    for (const [at, operation] of this.#operations.entries()) {
      const text = this.#model.classOf(operation);
      const known = classes.get(text) ?? classes.size;
      classes.set(text, known);
      this.#classes[at] = known;
      if (at < this.#returned) continue;
      this.#previousInClass[at] = last.get(known) ?? END;
      last.set(known, at);
    }
    this.#classCount = classes.size;
  }

  #link(): void {
    const entries = this.#operations.flatMap(({ invoked, returned }, at) => {
      const call = { place: invoked, entry: 2 * at };
      return at < this.#returned ? [call, { place: returned, entry: 2 * at + 1 }] : [call];
    });
    entries.sort((a, b) => a.place - b.place);
    let before = this.#head;
    for (const { entry } of entries) {
      this.#next[before] = entry;
      this.#previous[entry] = before;
      before = entry;
    }
  }

  /** Continues the search for at most `steps` steps. Returns the number of steps taken. */
  run(steps: number): number {
    let taken = 0;
    while (this.result === undefined && taken < steps) {
      if (this.#left === 0) this.result = "valid";
      else taken += this.#walk();
    }
    return taken;
  }

  /**
   * The furthest point in the history that the search reached. Available only if the result is
   * `invalid`.
   */
  get stuck(): Stuck {
    return must(this.#stuck, "a failed search records where it stopped");
  }

  /** Processes one entry in the linked list of calls and returns. */
  #walk(): number {
    const entry = this.#entry;
    if (entry === END || (entry & 1) === 1) {
      if (this.#guessing) this.#backtrack(entry);
      else this.#guess();
      return 1;
    }
    const at = entry >> 1;
    const indefinite = at >= this.#returned;
    this.#entry = this.#next[entry] as number;
    if (indefinite !== this.#guessing || !this.#isNextInClass(at)) return 1;
    const state = this.#step(at);
    // If an operation has an unknown outcome and changes nothing, including it is the same as
    // omitting it.
    if (state === END || (indefinite && state === this.#state)) return 1;
    this.#place(at, state);
    return 1;
  }

  /**
   * Starts trying the operations whose outcome is unknown. Called when no completed operation can
   * come next in the order.
   */
  #guess(): void {
    this.#guessing = true;
    this.#entry = this.#first();
  }

  #first(): number {
    return this.#next[this.#head] as number;
  }

  #isNextInClass(at: number): boolean {
    const previous = this.#previousInClass[at] as number;
    return previous === END || this.#placed[previous] === 1;
  }

  /**
   * Appends the operation to the order being built. Does nothing if the search has already reached
   * the resulting state with the same set of operations.
   */
  #place(at: number, state: number): void {
    const high = at < this.#returned ? Math.max(this.#high, at) : this.#high;
    this.#placed[at] = 1;
    const low = this.#low;
    while (this.#low < this.#returned && this.#placed[this.#low] === 1) this.#low++;
    const key = this.#key(state, high);
    if (this.#seen.has(key)) {
      this.#placed[at] = 0;
      this.#low = low;
      return;
    }
    this.#seen.add(key);
    this.#stack.push(at);
    this.#states.push(this.#state);
    this.#highs.push(this.#high);
    this.#state = state;
    this.#high = high;
    if (at < this.#returned) this.#left--;
    this.#unlink(2 * at);
    if (at < this.#returned) this.#unlink(2 * at + 1);
    this.#guessing = false;
    this.#entry = this.#first();
  }

  /**
   * Removes the last operation from the order being built. Called when no operation can be ordered
   * before the return at `entry`.
   */
  #backtrack(entry: number): void {
    if (entry !== END) this.#recordStuck(entry >> 1);
    const at = this.#stack.pop();
    if (at === undefined) {
      this.result = "invalid";
      return;
    }
    this.#state = this.#states.pop() as number;
    this.#high = this.#highs.pop() as number;
    this.#placed[at] = 0;
    if (at < this.#returned) {
      this.#low = Math.min(this.#low, at);
      this.#left++;
      this.#relink(2 * at + 1);
    }
    this.#relink(2 * at);
    this.#guessing = at >= this.#returned;
    this.#entry = this.#next[2 * at] as number;
  }

  #unlink(entry: number): void {
    const before = this.#previous[entry] as number;
    const next = this.#next[entry] as number;
    this.#next[before] = next;
    if (next !== END) this.#previous[next] = before;
  }

  /**
   * Puts an entry back. Entries must be relinked in the reverse order of `#unlink`, so that their
   * stored neighbours are still correct.
   */
  #relink(entry: number): void {
    const before = this.#previous[entry] as number;
    const next = this.#next[entry] as number;
    this.#next[before] = entry;
    if (next !== END) this.#previous[next] = entry;
  }

  #step(at: number): number {
    const key = this.#state * this.#classCount + (this.#classes[at] as number);
    const found = this.#steps.get(key);
    if (found !== undefined) return found;
    const text = this.#stateTexts[this.#state] as string;
    const after = this.#model.step(text, this.#operations[at] as Operation);
    const state = after === undefined ? END : this.#intern(after);
    this.#steps.set(key, state);
    return state;
  }

  #intern(text: string): number {
    const known = this.#stateIds.get(text);
    if (known !== undefined) return known;
    const made = this.#stateTexts.length;
    this.#stateIds.set(text, made);
    this.#stateTexts.push(text);
    return made;
  }

  #key(state: number, high: number): string {
    let key = `${state},${this.#low},`;
    key += this.#bits(this.#low, high + 1);
    return `${key},${this.#bits(this.#returned, this.#operations.length)}`;
  }

  /**
   * Packs a range of the `#placed` flags into a string, one bit per flag, lowest bit first. The
   * string needs no end marker.
   */
  #bits(from: number, to: number): string {
    let out = "";
    for (let at = from; at < to; at += BITS) {
      let bits = 0;
      const end = Math.min(at + BITS, to);
      for (let each = at; each < end; each++) bits |= (this.#placed[each] as number) << (each - at);
      out += String.fromCharCode(bits);
    }
    return out;
  }

  #recordStuck(at: number): void {
    const blocked = this.#operations[at] as Operation;
    if (blocked.returned <= this.#stuckAt) return;
    this.#stuckAt = blocked.returned;
    const order = this.#stack
      .slice(-ORDER_SHOWN)
      .map((each) => this.#operations[each] as Operation);
    this.#stuck = { blocked, order, state: this.#stateTexts[this.#state] as string };
  }
}
