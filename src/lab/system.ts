/**
 * Holds the nodes of a protocol and their pending inputs. `run` and `explore` decide which input to
 * deliver next.
 *
 * Invariants:
 * - I1 A step is atomic and changes the state of one node.
 * - I2 Nodes share no memory, because messages are copied.
 * - I3 A crashed node takes no step, and its timers are cancelled.
 */
import { must } from "../base/assert.ts";
import { QuorateError } from "../base/errors.ts";
import { copy } from "./plain-data.ts";
import type { Effect, Input, Message, View } from "./protocol.ts";
import { requireInteger, invalid, type Setup } from "./setup.ts";
import { defaultLabel, type Run, type RunEvent } from "./trace.ts";

export const LIAR = 1;
const RESERVED = ["command", "timer", "choice", "restart"];
/** This limit stops a node that yields effects or sends messages to itself in an endless loop. */
const EFFECTS_PER_STEP_MAX = 100_000;
const NONE: readonly never[] = [];

export interface Envelope {
  readonly kind: "message";
  readonly node: number;
  readonly from: number;
  /**
   * The original message, followed by the forgeries that a Byzantine sender may substitute for it.
   */
  readonly variants: readonly Message[];
  readonly cause: number;
}

/** An input that `node` has not handled yet. */
export type Pending = PendingInput & {
  /** Set by `explore`: the number of the input's queue, and a number that equal inputs share. */
  key?: { readonly queue: number; readonly number: number };
};

type PendingInput =
  | Envelope
  | {
      readonly kind: "command";
      readonly node: number;
      readonly name: string;
      readonly value?: string;
      readonly atMs?: number;
      readonly jitterMs?: number;
    }
  | { readonly kind: "timer"; readonly node: number; readonly name: string; readonly dueMs: number }
  | { readonly kind: "choice"; readonly node: number; readonly bound: number }
  | { readonly kind: "restart"; readonly node: number };

/** One effect of a step on the pending inputs or the history. */
export type Change = (system: System) => void;

export class System {
  readonly setup: Setup;
  readonly states: unknown[];
  /** The inputs that have not been delivered yet, oldest first. */
  readonly pending: Set<Pending>;
  crashed: readonly number[];
  history: View<unknown>["history"];
  nowMs: number;
  /** The clock of each node, if the protocol has clocks. */
  clocks: readonly { readonly offsetMs: number; readonly rate: number }[] = NONE;
  steps = 0;
  violation: string | undefined;
  /** Called for each new pending input. */
  onPending: ((pending: Pending) => void) | undefined;
  /** Events are recorded only if this is set. */
  events: RunEvent[] | undefined;
  /** The changes of a step are recorded only if this is set. */
  changes: Change[] | undefined;
  readonly #messages: Record<string, number> = {};

  /**
   * If `parent` is given, the new system is a fork that shares the parent's node states. The caller
   * must copy a node's state before that node takes a step.
   */
  constructor(setup: Setup, parent?: System) {
    this.setup = setup;
    this.states =
      parent?.states.slice() ?? setup.selves.map((self) => copy(setup.protocol.init(self)));
    this.pending = new Set(
      parent?.pending ??
        setup.commands.map((command): Pending => ({ ...command, kind: "command" })),
    );
    this.crashed = parent?.crashed ?? [];
    this.history = parent?.history ?? [];
    this.nowMs = parent?.nowMs ?? 0;
    if (parent === undefined) this.#check();
  }

  /** True if all commands are handled and the goal holds. */
  get finished(): boolean {
    for (const { kind } of this.pending) if (kind === "command") return false;
    return this.setup.protocol.goal?.(this.#view()) ?? true;
  }

  /**
   * Delivers an input to its node. `variant` is an index into a message's `variants`, or the value
   * of a random choice.
   */
  deliver(pending: Pending, variant = 0): void {
    const { node } = pending;
    if (pending.kind === "restart") this.crashed = this.crashed.filter((id) => id !== node);
    if (this.crashed.includes(node)) return this.drop(pending);
    this.pending.delete(pending);
    this.steps++;
    const first = this.events?.length ?? 0;
    const held = this.#holds(node);
    let isVisible = true;
    try {
      isVisible = this.#step(node, this.#open(pending, variant));
    } catch (error) {
      if (QuorateError.is(error, "INVALID")) throw error;
      this.violation = `${this.setup.names[node - 1]} threw ${String(error)}`;
    }
    this.#check();
    const last = this.events?.pop();
    if (last === undefined) return;
    const holds = this.#holds(node);
    // Omit timers and random choices with no visible effect, which would clutter the diagram.
    const isSilent =
      !isVisible && holds === held && this.violation === undefined && this.events?.length === first;
    if (!isSilent || (pending.kind !== "timer" && pending.kind !== "choice"))
      this.events?.push({ ...last, holds });
  }

  /** Delivers an input to a running node, given the recorded result of an equal step. */
  repeat(pending: Pending, state: unknown, changes: readonly Change[]): void {
    this.pending.delete(pending);
    this.states[pending.node - 1] = state;
    for (const change of changes) change(this);
    this.#check();
  }

  drop(pending: Pending): void {
    this.pending.delete(pending);
    if (pending.kind === "message") this.#logMessage("lost", pending, 0);
    this.#check();
  }

  /** Returns the in-flight messages from `node`, oldest first. */
  sentBy(node: number): readonly Pending[] {
    return [...this.pending].filter((each) => each.kind === "message" && each.from === node);
  }

  crash(node: number, restarts: boolean): void {
    this.crashed = [...this.crashed, node];
    for (const each of this.pending)
      if (each.node === node && each.kind !== "message" && each.kind !== "command")
        this.pending.delete(each);
    this.log("crash", node, "crashes");
    if (restarts) this.#add({ kind: "restart", node });
    this.#check();
  }

  log(kind: RunEvent["kind"], node: number, text: string, cause?: number): void {
    this.events?.push({ kind, at: this.nowMs, node, text, cause, holds: this.#holds(node) });
  }

  /** Ends the run and returns its trace. */
  result(seed: number | undefined): Run {
    const { protocol, unsafe, timing, faults, names } = this.setup;
    const { steps, violation, finished, events = [] } = this;
    // Omit the messages sent in the last step, because they did not affect the outcome.
    const lastStep = events.findLastIndex(({ kind }) => kind !== "note");
    for (const each of this.pending)
      if (each.kind === "message" && each.cause < lastStep) this.#logMessage("late", each, 0);
    const { name, invariant } = protocol;
    return {
      protocol: name,
      invariant,
      seed,
      unsafe,
      timing,
      faults,
      names,
      events,
      steps,
      messages: this.#messages,
      violation,
      finished,
    };
  }

  #open(pending: Pending, variant: number): Input<Message> {
    switch (pending.kind) {
      case "message":
        this.#logMessage(variant === 0 ? "message" : "lie", pending, variant);
        return { ...copy(must(pending.variants[variant], "a variant")), from: pending.from };
      case "command": {
        const { name, value = "" } = pending;
        this.log("input", pending.node, `${name} ${value}`.trim());
        return { kind: "command", name, value };
      }
      case "timer":
        this.log("input", pending.node, `timer: ${pending.name}`);
        return { kind: "timer", name: pending.name };
      case "choice":
        this.log("input", pending.node, "random choice");
        return { kind: "choice", value: variant };
      case "restart":
        this.log("restart", pending.node, "restarts");
        return { kind: "restart" };
    }
  }

  /**
   * Handles `first` and the messages that the node sends to itself. Returns whether it sent any
   * message.
   */
  #step(node: number, first: Input<Message>): boolean {
    const identity = must(this.setup.selves[node - 1], "the id is validated");
    const clockMs = this.#clocksMs()[node - 1];
    const self = clockMs === undefined ? identity : { ...identity, clockMs };
    const inputs = [first];
    let count = 0;
    let hasSent = false;
    for (const input of inputs) {
      const effects = this.setup.protocol.step(this.states[node - 1], input, self) ?? [];
      if (!(Symbol.iterator in Object(effects)))
        throw invalid(
          "protocol.step",
          "a synchronous generator, or a function that returns an array of effects",
        );
      for (const effect of effects) {
        if (++count > EFFECTS_PER_STEP_MAX) throw new RangeError("the step does not end");
        this.#apply(node, effect);
        if (effect.kind !== "send") continue;
        hasSent = true;
        if (effect.to.includes(node)) inputs.push({ ...copy(effect.message), from: node });
      }
    }
    return hasSent;
  }

  #apply(node: number, effect: Effect<Message>): void {
    switch (effect?.kind) {
      case "send":
        return this.#send(node, effect.to, copy(effect.message));
      case "setTimer": {
        const dueMs = this.nowMs + requireInteger("afterMs", effect.afterMs, 0);
        this.#clearTimer(node, effect.name);
        return this.#add({ kind: "timer", node, name: effect.name, dueMs });
      }
      case "clearTimer":
        return this.#clearTimer(node, effect.name);
      case "choose":
        return this.#add({
          kind: "choice",
          node,
          bound: requireInteger("bound", effect.bound, 1, 10_000),
        });
      case "note":
        return this.log("note", node, effect.text);
      case "record":
        return this.#record({ node, event: effect.event, value: effect.value });
      default:
        throw invalid("effect", "the result of send, setTimer, clearTimer, choose, note or record");
    }
  }

  #send(from: number, to: readonly number[], message: Message): void {
    if (typeof message?.kind !== "string" || RESERVED.includes(message.kind))
      throw invalid("message", `an object with a kind other than ${RESERVED.join(", ")}`);
    // The `from` field is reserved. Allow it only if it holds a node id, as it does when a node
    // forwards a message that it received.
    if ("from" in message && !this.setup.selves.some(({ id }) => id === message.from))
      throw invalid(
        `message ${message.kind}`,
        "the field another name",
        "the lab would overwrite its field from with the id of the sender",
      );
    if (!Array.isArray(to)) throw invalid("receiver", "an id or an array of ids");
    const lies = this.#isLiar(from)
      ? this.setup.protocol.lies?.(message, this.states[from - 1])
      : [];
    const variants = [message, ...copy(lies ?? [])];
    const cause = (this.events?.length ?? 0) - 1;
    for (const node of to) {
      if (requireInteger("receiver", node, 1, this.states.length) === from) continue;
      this.#messages[message.kind] = (this.#messages[message.kind] ?? 0) + 1;
      this.#add({ kind: "message", node, from, variants, cause });
    }
  }

  #record(entry: System["history"][number]): void {
    this.changes?.push((system) => system.#record(entry));
    this.history = [...this.history, entry];
  }

  #add(pending: Pending): void {
    this.changes?.push((system) => system.#add({ ...pending }));
    this.pending.add(pending);
    this.onPending?.(pending);
  }

  #clearTimer(node: number, name: string): void {
    this.changes?.push((system) => system.#clearTimer(node, name));
    for (const each of this.pending)
      if (each.kind === "timer" && each.node === node && each.name === name)
        this.pending.delete(each);
  }

  #logMessage(kind: RunEvent["kind"], { node, variants, cause }: Envelope, variant: number): void {
    if (this.events === undefined) return;
    const message = must(variants[variant], "a variant");
    this.log(kind, node, this.setup.protocol.label?.(message) ?? defaultLabel(message), cause);
  }

  #holds(node: number): boolean {
    return node > 0 && this.setup.protocol.holds?.(this.states[node - 1]) === true;
  }

  #isLiar(node: number): boolean {
    return node === LIAR && this.setup.faults.includes("byzantine");
  }

  #view(): View<unknown> {
    const first = this.#isLiar(LIAR) ? LIAR + 1 : 1;
    const states = this.states.slice(first - 1);
    return {
      states,
      alive: states.filter((_, at) => !this.crashed.includes(first + at)),
      history: this.history,
      isIdle: this.pending.size === 0,
      nowMs: this.nowMs,
      clocksMs: this.#clocksMs(),
    };
  }

  #clocksMs(): readonly number[] {
    if (this.clocks === NONE) return NONE;
    return this.clocks.map(({ offsetMs, rate }) => offsetMs + rate * this.nowMs);
  }

  #check(): void {
    this.violation ??= this.setup.protocol.violation(this.#view());
    if (this.violation !== undefined && typeof this.violation !== "string")
      throw invalid(
        "result of protocol.violation",
        "a string, or undefined if the invariant holds",
      );
  }
}
