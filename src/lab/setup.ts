/** Validates a protocol and the options of a run, and fills in the defaults. */
import { fail } from "../base/errors.ts";
import type { Algorithm } from "./algorithm.ts";
import {
  FAULTS,
  type Command,
  type Fault,
  type Protocol,
  type Self,
  type Timing,
} from "./protocol.ts";

const NODES_MAX = 100;
const FIELDS = Object.keys({
  name: true,
  invariant: true,
  nodes: true,
  outsiders: true,
  faults: true,
  timing: true,
  faultsMs: true,
  safeguard: true,
  bounds: true,
  endless: true,
  clock: true,
  commands: true,
  init: true,
  step: true,
  violation: true,
  goal: true,
  lies: true,
  label: true,
  holds: true,
  title: true,
  source: true,
  scenario: true,
} satisfies Record<keyof Algorithm, true>);

/** The options that `run`, `check` and `explore` share. Their defaults come from the protocol. */
export interface Options {
  /** The number of nodes, from 2 to 100. */
  readonly nodes?: number | undefined;
  /**
   * The faults to inject. By default, each seed picks a subset of the faults that the protocol
   * tolerates.
   */
  readonly faults?: readonly Fault[] | undefined;
  readonly timing?: Timing | undefined;
  /**
   * Turns off the safety rule described in `Protocol.safeguard`, to show what goes wrong without
   * it.
   */
  readonly unsafe?: boolean | undefined;
}

export interface Setup {
  readonly protocol: Protocol;
  readonly all: readonly number[];
  /** The identity of each node, at index `id - 1`. Includes extra nodes such as clients. */
  readonly selves: readonly Self[];
  readonly names: readonly string[];
  readonly commands: readonly Command[];
  readonly faults: readonly Fault[];
  readonly timing: Timing;
  readonly unsafe: boolean;
}

/**
 * Validates the arguments and applies defaults. `extraOptions` lists further option names to
 * accept. `pickFault` decides whether to use each default fault.
 */
export function setUp(
  protocol: Protocol,
  options: Options,
  extraOptions: readonly string[],
  pickFault: () => boolean = () => true,
): Setup {
  for (const name of ["commands", "init", "step", "violation"] as const)
    if (typeof protocol?.[name] !== "function") throw invalid(`protocol.${name}`, "a function");
  for (const name of ["name", "invariant"] as const)
    if (typeof protocol[name] !== "string") throw invalid(`protocol.${name}`, "a string");
  // Reject unknown fields. A misspelled `faults` or `goal` would otherwise let a broken protocol
  // pass.
  for (const name of Object.keys(protocol)) requireOneOf("protocol field", name, FIELDS);
  requireOptions(options, ["nodes", "faults", "timing", "unsafe", ...extraOptions]);

  const unsafe = requireOneOf("unsafe", options.unsafe ?? false, [true, false]);
  const dropped = unsafe ? protocol.safeguard : undefined;
  const timing = options.timing ?? dropped?.timing ?? protocol.timing ?? "asynchronous";
  requireOneOf("timing", timing, ["synchronous", "asynchronous"]);
  const listed = requireArray("faults", options.faults ?? protocol.faults ?? []);
  for (const fault of listed) requireOneOf("fault", fault, Object.keys(FAULTS));
  if (listed.includes("byzantine") && protocol.lies === undefined)
    throw invalid(
      `fault byzantine for ${protocol.name}`,
      "another fault, or a protocol with `lies`, such as pbft",
      "the protocol has no lying node",
    );
  const faults = new Set(options.faults ?? (dropped?.scheduler ? [] : listed.filter(pickFault)));
  if (dropped?.fault !== undefined) faults.add(dropped.fault);

  const length = requireInteger("nodes", options.nodes ?? protocol.nodes ?? 3, 2, NODES_MAX);
  const all = Array.from({ length }, (_, at) => at + 1);
  const names = [...all.map((id) => `n${id}`), ...(protocol.outsiders ?? [])];
  const majority = Math.floor(length / 2) + 1;
  const selves = names.map((_, at) => ({
    id: at + 1,
    all,
    others: all.toSpliced(at, 1),
    majority,
    safe: !unsafe,
    clockMs: 0,
  }));
  const commands = requireArray("commands", protocol.commands(all));
  for (const command of commands) {
    if (requireInteger("node of a command", command?.node, 1) > names.length)
      throw invalid(
        `nodes ${length}`,
        "more nodes",
        `${protocol.name} has a command for node ${command.node}`,
      );
    requireInteger("atMs", command.atMs ?? 0, 0);
    requireInteger("jitterMs", command.jitterMs ?? 0, 0);
  }
  return { protocol, all, selves, names, commands, faults: [...faults], timing, unsafe };
}

export function requireOptions(options: object, accepted: readonly string[]): void {
  if (typeof options !== "object" || options === null) throw invalid("options", "an object");
  for (const name of Object.keys(options)) requireOneOf("option", name, accepted);
}

export function requireInteger(
  name: string,
  value: number,
  least: number,
  most: number = 2 ** 32 - 1,
): number {
  if (Number.isInteger(value) && value >= least && value <= most) return value;
  throw invalid(`${name} ${String(value)}`, `a whole number from ${least} to ${most}`);
}

function requireOneOf<T>(name: string, value: T, accepted: readonly T[]): T {
  if (accepted.includes(value)) return value;
  throw invalid(`${name} ${String(value)}`, `one of: ${accepted.join(", ")}`, "is unknown");
}

function requireArray<T>(name: string, value: readonly T[]): readonly T[] {
  if (Array.isArray(value)) return value;
  throw invalid(name, "an array");
}

export function invalid(object: string, wanted: string, what = "is invalid"): Error {
  return fail("INVALID", { object, what, remedy: `Give ${wanted}.` });
}
