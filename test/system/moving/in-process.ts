/** Stores in this process, and the pieces of a move between them. */
import { utf8 } from "../../../src/base/bytes.ts";
import { fail } from "../../../src/base/errors.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";
import type { Move } from "../../../src/cli/move/move.ts";
import type { SideKind, Source, Target } from "../../../src/cli/move/side.ts";
import { Store } from "../../../src/cli/move/store.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { isServing, type MoveResponse } from "../../../src/contract/move.ts";
import type { Request } from "../../../src/contract/requests.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { openMemory } from "../../../src/sdk/embedded.ts";

export function shiftedClock(byMs: number): Clock {
  return { ...hostClock, wallMs: () => hostClock.wallMs() + byMs };
}

export function memory(label: string, clock: Clock = hostClock): Promise<Keyspace> {
  return openMemory({ label, program: "test", strict: false, clock });
}

export function storeOf(
  keyspace: Keyspace,
  clock: Clock = hostClock,
  kind: SideKind = "quorate",
): Store {
  return new Store({ kind, label: keyspace.label, keyspace, clock });
}

export function moveOf(source: Source, target: Target, clock: Clock = hostClock): Move {
  return { source, target, clock, note: () => {}, progress: () => () => {} };
}

/**
 * Runs `hook` before each request is sent, and again before its reply is delivered. Pages have at
 * most four keys, so that a small store has several.
 */
export function hooked(keyspace: Keyspace, hook: (request: Request) => unknown): Keyspace {
  return {
    ...keyspace,
    call: async (request, options) => {
      await hook(request);
      const response = await keyspace.call(request, options);
      await hook(request);
      if (request.kind !== "move") return response;
      return { ...response, kvs: (response as MoveResponse).kvs.slice(0, 4) };
    },
  };
}

/** Reports whether the request is a step that changes a store. */
export function isChange(request: Request): boolean {
  return request.kind === "move" && request.step.kind !== "show" && request.step.kind !== "read";
}

/** Returns a hook that dies before or after the change number `at / 2`, and stays dead. */
export function diesAt(at: number): (request: Request) => void {
  let seen = 0;
  return (request) => {
    if (isChange(request)) seen++;
    if (seen > at) throw fail("UNAVAILABLE", { object: "command", what: "is dead", remedy: "" });
  };
}

export async function serves(keyspace: Keyspace): Promise<boolean> {
  return isServing(await keyspace.call({ kind: "move", step: { kind: "show" } }));
}

/** Writes `count` keys. */
export async function fill(keyspace: Keyspace, count: number, bytes = 1): Promise<void> {
  const value = utf8("v".repeat(bytes));
  const put = (_: unknown, at: number): Promise<unknown> =>
    keyspace.call({ kind: "put", key: utf8(`bulk/${at}`), value });
  await Promise.all(Array.from({ length: count }, put));
}

/** Returns the keys that `fill` has written, with their revisions. Throws if the store is closed. */
export async function filled(keyspace: Keyspace): Promise<readonly string[]> {
  const { kvs } = await keyspace.call({ kind: "range", key: utf8("bulk/"), end: utf8("bulk0") });
  return kvs.map((kv) => [kv.key, kv.value.length, kv.createRevision, kv.modRevision].join());
}
