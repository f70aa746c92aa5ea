/** The promises about what `q.find` and the `wait` of `explain` show of locks and semaphores. */
import type { LockExplanation } from "../../../../src/sdk/index.ts";
import { findItems, waitErrorMs } from "../../swarm/views.ts";
import type { World } from "../../swarm/world.ts";
import type { ObjectName } from "./swarm-program.ts";
import { type Call, holds } from "./swarm-promises.ts";

export const SLOW_MS = 100;
/** SEL-45: a holder writes its start once the hold "has lasted for 100 ms". */
const STAMP_MS = 100;

/** A whole name, names in parts, a part that needs encoding, and a path. */
export const NAMES = {
  a: "a",
  b: ["bins", "b"],
  c: ["carts", "c/1"],
  r: ["reports", "r"],
  s: "slots/s",
  e: "e",
} as const;

/** Checks the ages, `wait` and `trouble` of a view whose read began at `beganAt`. */
export function checkWait(
  world: World,
  calls: readonly Call[],
  view: LockExplanation,
  beganAt: number,
): void {
  const { kind, wait, waiting, trouble } = view;
  const shown = (): string => JSON.stringify(view);
  for (const { label, sinceMs = 0 } of view.holders) {
    const call = calls.find((each) => each.label === label && holds(world, each));
    if (call?.heldAt === undefined || !world.isExact || call.process.pausedUntil > 0) continue;
    if (beganAt - call.heldAt <= STAMP_MS) continue;
    // SEL-45: "A holder's age does not include a wait of a second or more."
    const isTrue = sinceMs <= world.now() - call.heldAt + 1_000 + waitErrorMs(world);
    world.check("age-is-true", isTrue, () => `${label} has held for ${sinceMs} ms`);
  }
  // HIS-22: "An election has no `wait`."
  const waiters = kind === "election" ? [] : view.waiters;
  const longestMs = Math.max(0, ...waiters.map(({ sinceMs = 0 }) => sinceMs));
  world.check("slow-is-trouble", longestMs > SLOW_MS === (trouble !== undefined), shown);
  if (waiters.length === 0) return world.check("wait-is-true", wait === undefined, shown);
  const isLongest = wait?.longestMs === longestMs || waiting > waiters.length;
  world.check("wait-is-true", isLongest && wait?.slowMs === SLOW_MS, shown);
  const errorMs = waitErrorMs(world);
  for (const { label, sinceMs = 0 } of waiters) {
    const call = calls.find((each) => each.label === label);
    if (call === undefined) continue;
    // A call joins the queue late on a real backend, or if its process was paused.
    const isPrompt = world.isExact && call.process.pausedUntil === 0;
    const isTrue =
      sinceMs <= world.now() - call.askedAt + errorMs &&
      (!isPrompt || sinceMs >= beganAt - call.askedAt - errorMs);
    world.check("wait-is-true", isTrue, () => `${label} has waited ${sinceMs} ms`);
  }
}

/** HIS-40: an object "has the id as its name, or as the last part of its name". */
export async function checkFound(
  world: World,
  calls: readonly Call[],
  object: ObjectName,
  explain: () => Promise<LockExplanation>,
): Promise<void> {
  const given = NAMES[object];
  const parts = typeof given === "string" ? given.split("/") : given;
  const name = parts.map(encodeURIComponent).join("/");
  const kind = object === "r" ? "rwlock" : object === "s" ? "semaphore" : "lock";
  for (const id of new Set([name, parts.at(-1) ?? ""])) {
    const holders = calls.filter((call) => call.objects.includes(object) && holds(world, call));
    const [events, before] = [world.log.length, await explain()];
    const [items, after] = [await findItems(world, id), await explain()];
    if (items === undefined) continue;
    const isHeld = holders.some((call) => holds(world, call));
    // On a real backend, a hold can begin and end between the two views.
    const isFree =
      world.isExact && world.log.length === events && before.holding + after.holding === 0;
    // A search does not cover elections.
    const [least, most] = object === "e" ? [0, 0] : [isHeld ? 1 : 0, isFree ? 0 : 1];
    const isTrue =
      items.length >= least &&
      items.length <= most &&
      items.every((item) => item.kind === kind && item.name === name && item.state === "held");
    world.check("find-is-true", isTrue, () => JSON.stringify({ id, items, isHeld, isFree }));
  }
}
