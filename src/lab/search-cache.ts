/**
 * Makes `explore` fast. A search has many global states, but each node has few. So the cache keeps one
 * object for each state of a node, and runs each step from that state once.
 *
 * Invariants:
 * - I1 Two systems of one search have the same key only if they behave alike.
 * - I2 A cached state is never changed.
 */
import { copy, fingerprint } from "./plain-data.ts";
import type { Setup } from "./setup.ts";
import type { Change, Pending, System } from "./system.ts";

interface Interned {
  readonly number: number;
  readonly value: unknown;
}

export class SearchCache {
  readonly #setup: Setup;
  readonly #byText = new Map<string, Interned>();
  readonly #byValue = new Map<unknown, Interned>();
  readonly #queues = new Map([["", 0]]);
  readonly #steps = new Map<string, { readonly state: unknown; readonly changes: Change[] }>();

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  /** Returns a short key of the system, to detect states that were already visited. */
  keyOf(system: System): string {
    const numbers = [system.nowMs, system.crashed.length, ...system.crashed];
    for (const [at, state] of system.states.entries()) {
      const { number, value } = this.#intern(state, at);
      system.states[at] = value;
      numbers.push(number);
    }
    const history = this.#intern(system.history, "history");
    system.history = history.value as System["history"];
    numbers.push(history.number);
    const pending = [];
    for (const input of system.pending) pending.push(this.#keyOfInput(input));
    // The sort is stable, so each queue keeps its order.
    pending.sort((a, b) => a.queue - b.queue || (a.queue === 0 ? a.number - b.number : 0));
    for (const { number } of pending) numbers.push(number);
    return numbers.join();
  }

  /** Does what `System.deliver` does, without changing a state that another system shares. */
  deliver(system: System, input: Pending, variant: number): void {
    const at = input.node - 1;
    const before = this.#intern(system.states[at], at);
    const key = `${before.number} ${this.#keyOfInput(input).number} ${variant} ${system.nowMs}`;
    const isRunning = !system.crashed.includes(input.node);
    const known = isRunning ? this.#steps.get(key) : undefined;
    if (known !== undefined) return system.repeat(input, known.state, known.changes);

    const changes: Change[] = [];
    system.changes = changes;
    system.states[at] = copy(before.value);
    system.deliver(input, variant);
    if (system.violation !== undefined) return;
    const state = this.#intern(system.states[at], at).value;
    system.states[at] = state;
    if (isRunning) this.#steps.set(key, { state, changes });
  }

  #keyOfInput(input: Pending): NonNullable<Pending["key"]> {
    if (input.key !== undefined) return input.key;
    const name = queueOf(input, this.#setup);
    const queue = this.#queues.get(name) ?? this.#queues.size;
    this.#queues.set(name, queue);
    const isBare = input.kind === "timer" && !isTimed(this.#setup);
    const { number } = this.#intern(
      isBare ? { node: input.node, timer: input.name } : input,
      "input",
    );
    return (input.key = { queue, number });
  }

  /** `scope` keeps equal values of different nodes apart. */
  #intern(value: unknown, scope: number | string): Interned {
    const known = this.#byValue.get(value);
    if (known !== undefined) return known;
    const text = `${scope} ${fingerprint(value, new Map())}`;
    const interned = this.#byText.get(text) ?? { number: this.#byText.size, value };
    this.#byText.set(text, interned);
    this.#byValue.set(interned.value, interned);
    return interned;
  }
}

/**
 * Returns the name of the FIFO queue that the input belongs to, or an empty string if the input is
 * unordered.
 */
export function queueOf(pending: Pending, { faults }: Setup): string {
  if (pending.kind === "command") return `>${pending.node}`;
  return pending.kind === "message" && !faults.includes("reorder")
    ? `${pending.from}>${pending.node}`
    : "";
}

export function isTimed({ timing, faults }: Setup): boolean {
  return timing === "synchronous" && !faults.includes("pause");
}
