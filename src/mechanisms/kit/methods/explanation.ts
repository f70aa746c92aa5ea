/** The fields that the explanation of every object has, whatever its kind. */
import type { PrimitiveObject } from "../object/object.ts";
import type { Activity } from "../records/stats.ts";
import { slowWaitMs, type Wait } from "./slowness.ts";

/** A process or caller that holds an object, or waits for it. */
export interface Party {
  /** Such as `billing@pod-7 (pid 12)`. */
  readonly who: string;
  /** How long it has held the object or waited for it, in ms. */
  readonly sinceMs?: number | undefined;
  /** For a hold with a deadline: when it ends, by the backend's clock. */
  readonly expiresAt?: Date | undefined;
  readonly token?: number | undefined;
  /** For a waiter: its place, starting at 1. */
  readonly position?: number | undefined;
  /** For a waiter: the reason for the wait, such as `behind billing@pod-7 (pid 12)`. */
  readonly why?: string | undefined;
}

/** The result of `explain()`. Each primitive adds its own fields. */
export interface Explanation<
  Kind extends string = string,
  Holder extends Party = Party,
  Waiter extends Party = Party,
> {
  /** The primitive, such as `lock`. */
  readonly kind: Kind;
  readonly name: string;
  /** The state in one line, without kind and name: `held by billing@pod-7 for 41 s; 2 waiting`. */
  readonly summary: string;
  /** When the object entered this state, if that is known. */
  readonly since?: Date | undefined;
  /** What needs a person, such as `312 failed, no worker`. Absent if nothing does. */
  readonly trouble?: string | undefined;
  /** The longest present wait of a due job, a waiter or an event. Beyond `slowMs`, it is `trouble`. */
  readonly wait?: Wait | undefined;
  /** For a queue, an outbox, a saga or a topic that has done anything in the last 30 minutes. */
  readonly activity?: Activity | undefined;
  readonly holders: readonly Holder[];
  readonly waiters: readonly Waiter[];
}

/** Joins facts into a summary, and leaves out those that do not apply. */
export function joinFacts(...facts: readonly (string | false | undefined)[]): string {
  return facts.filter((each) => each !== false && each !== undefined).join(", ");
}

/** Returns the shared fields of an object that has no holders and no waiters. */
export function explanationOf<Kind extends string>(
  kind: Kind,
  { name }: Pick<PrimitiveObject, "name">,
  summary: string,
  trouble = "",
): Explanation<Kind, never, never> {
  return { kind, name, summary, ...(trouble !== "" && { trouble }), holders: [], waiters: [] };
}

/** The fields that change as time passes, even if nothing happens. */
const AGING: ReadonlySet<string> = new Set(["summary", "trouble", "sinceMs", "etaMs", "activity"]);

/** Returns a text that changes when the state changes or when trouble or slowness begins or ends. */
export function stateOf(explanation: Explanation): string {
  const state = JSON.stringify(explanation, (name, value: unknown) =>
    name === "wait" ? slowWaitMs(value as Wait) > 0 : AGING.has(name) ? undefined : value,
  );
  return explanation.trouble === undefined ? state : `${state}!`;
}

/** Formats a duration as `41 s`, `12 min`, `3 h` or `5 d`. */
export function formatDuration(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1_000));
  if (s < 120) return `${s} s`;
  if (s < 7_200) return `${Math.round(s / 60)} min`;
  return s < 172_800 ? `${Math.round(s / 3_600)} h` : `${Math.round(s / 86_400)} d`;
}
