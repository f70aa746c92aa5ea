/**
 * Records the calls of a simulation, and checks that they are linearizable.
 *
 * The check replays the store's revisions on a sequential store. Each revision names its call by a
 * signature, so the order needs no search. A call must take effect between the revisions that the
 * store had when the call began and when it ended. That implies the real-time order of calls.
 */
import { AssertionFailure, must } from "../../../src/base/assert.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { withKeyPrefix } from "../../../src/contract/deadline.ts";
import type { ProcedureResult, RunOptions } from "../../../src/contract/keyspace.ts";
import type { Procedure } from "../../../src/contract/procedure.ts";
import { wasShed } from "../../../src/contract/overload.ts";
import { ProcedureStore } from "../procedure-store.ts";
import type { Client } from "./client.ts";
import {
  INDEPENDENT,
  SCRIPT,
  show,
  SIBLING,
  SIGNATURES,
  type Script,
  type Step,
} from "./scripts.ts";
import { FIRST_REVISION, type Commit, type Store } from "./store.ts";
import type { World } from "./world.ts";

export interface Call extends Script {
  readonly client: Client;
  readonly procedure: Procedure<Script, unknown>;
  readonly options: RunOptions;
  readonly began: Moment;
  ended?: Moment;
  reply?: ProcedureResult<unknown>;
  error?: QuorateError;
}

interface Moment {
  readonly atMs: number;
  readonly revision: number;
}

export class History {
  readonly calls: Call[] = [];
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** The unfinished calls of the clients that are alive. */
  get pending(): readonly Call[] {
    return this.calls.filter(({ ended, client }) => ended === undefined && client.machine.isOn);
  }

  /** Makes a call, and resolves when it has ended in any way. */
  async call(
    client: Client,
    steps: readonly Step[],
    options: RunOptions = {},
    procedure: Call["procedure"] = SCRIPT,
  ): Promise<Call> {
    const id = `${client.caller} ${this.calls.length}`;
    const call: Call = { id, steps, client, procedure, options, began: this.#now() };
    this.calls.push(call);
    try {
      call.reply = await client.run(procedure, { id, steps }, options);
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      call.error = error;
    }
    call.ended = this.#now();
    return call;
  }

  /** Throws an `AssertionFailure` that names the broken rule. */
  check(): void {
    const { store } = this.#world;
    const applied = findAuthors(store, this.calls);
    const states = replay(store, applied);
    const revisions = new Map([...applied].map(([revision, call]) => [call, revision]));
    for (const call of this.calls) {
      if (call.reply !== undefined) checkReply(call, call.reply, revisions.get(call), states);
      if (call.error !== undefined) checkError(call, call.error, states, store);
    }
    checkOrder(this.calls);
    checkRows(store, this.calls, revisions);
  }

  #now(): Moment {
    return { atMs: this.#world.now(), revision: this.#world.store.revision };
  }
}

type States = ReadonlyMap<number, ProcedureStore>;

function expect(holds: boolean, rule: string, call: Call | undefined, what: string): void {
  if (holds) return;
  const details = JSON.stringify({ ...call, client: undefined, error: call?.error?.message });
  throw new AssertionFailure(`${rule}: call ${call?.id} ${what}\n${details}`);
}

/** Returns the call that made each revision. */
function findAuthors({ history }: Store, calls: readonly Call[]): Map<number, Call> {
  const unapplied = new Map(calls.map((call) => [call.id, call]));
  const authors = new Map<number, Call>();
  for (const { revision, atMs, changes, isPlain } of history) {
    if (isPlain) continue;
    const id = changes.find(({ key }) => key.includes(SIGNATURES))?.kv?.value;
    const call = must(calls[Number(id?.split(" ")[1])], `revision ${revision} is signed`);
    expect(unapplied.delete(call.id), "EXE-2", call, `was applied again at ${revision}`);
    expect(call.error?.outcome !== "definite", "EXE-2", call, "was applied, but failed definitely");
    expect(revision > call.began.revision, "EXE-1", call, "was applied before it began");
    const deadline = call.began.atMs + (call.options.timeoutMs ?? Infinity);
    expect(atMs <= deadline + 1, "EXE-4", call, `was applied ${atMs - deadline} ms too late`);
    authors.set(revision, call);
  }
  return authors;
}

/** Returns the state at each revision. Checks that each call wrote what it writes in that order. */
function replay(store: Store, authors: ReadonlyMap<number, Call>): States {
  let state = new ProcedureStore();
  const states = new Map([[FIRST_REVISION, state]]);
  const passUnused = (upTo: number): void => {
    for (let revision = state.revision + 1; revision <= upTo; revision++)
      states.set(revision, (state = withChanges(state, { revision, changes: [] })));
  };
  for (const commit of store.history) {
    const { revision, changes } = commit;
    passUnused(revision - 1);
    const [stored, call] = [withChanges(state, commit), authors.get(revision)];
    if (call !== undefined) {
      const [actual, expected] = [contentOf(stored), contentOf(runOn(state, call).after)];
      expect(actual === expected, "EXE-1", call, `left a wrong state\n${actual}\n${expected}`);
    }
    for (const { kv } of changes) {
      const isLive = revision <= (store.endedLeases.get(kv?.lease ?? 0n) ?? Infinity);
      expect(isLive, "EXE-5", call, "attached a key to a lease that had ended");
    }
    states.set(revision, (state = stored));
  }
  return states;
}

function checkReply(
  call: Call,
  { revision, result }: ProcedureResult<unknown>,
  appliedAt: number | undefined,
  states: States,
): void {
  const isInTime = revision >= call.began.revision && revision <= (call.ended?.revision ?? 0);
  expect(isInTime, "EXE-1", call, `reports revision ${revision}, which is outside the call`);
  expect((appliedAt ?? revision) === revision, "EXE-1", call, `was applied at ${appliedAt}`);
  const before = must(states.get(revision - (appliedAt === undefined ? 0 : 1)), "a known revision");
  const { after, outcome } = runOn(before, call);
  expect(after.revision === revision, "EXE-3", call, "was acknowledged, but its writes are lost");
  const isRight = outcome === JSON.stringify(result);
  expect(isRight, "EXE-1", call, `has a wrong result\nexpected ${outcome}`);
}

function checkError(call: Call, error: QuorateError, states: States, store: Store): void {
  const { began, ended = began, options } = call;
  /** Reports whether the call, run in some state that it could have seen, passes `test`. */
  const couldHave = (test: (run: ReturnType<typeof runOn>) => boolean): boolean =>
    [...states]
      .filter(([revision]) => revision >= began.revision && revision <= ended.revision)
      .some(([, state]) => test(runOn(state, call)));
  const hasEnded = (lease: bigint): boolean =>
    (store.endedLeases.get(lease) ?? Infinity) <= ended.revision;
  const explanations: Record<string, () => boolean> = {
    INVALID: () => couldHave(({ outcome }) => error.message.includes(`threw ${outcome};`)),
    LEASE_NOT_FOUND: () =>
      couldHave(({ after }) =>
        [...after.kvs.values()].some(({ value, lease }) => value === call.id && hasEnded(lease)),
      ),
    KEY_NOT_FOUND: () => rowsOf(call).some((row) => store.deletedRows.has(row)),
    // A call may be shed after half of its timeout (SEND-OVERLOAD).
    TIMEOUT: () =>
      ended.atMs - began.atMs >= (options.timeoutMs ?? 0) / (wasShed(error) ? 2 : 1) - 1,
    ABORTED: () => options.signal?.aborted === true,
    // The model injects this error. It becomes UNAVAILABLE if it strikes a withdrawal.
    QUOTA: () => true,
    UNAVAILABLE: () => error.outcome === "indefinite" && error.message.includes("full disk"),
  };
  expect(explanations[error.code]?.() === true, "EXE-1", call, `has a wrong ${error.code} error`);
}

function checkOrder(calls: readonly Call[]): void {
  const latest = new Map<string, number>();
  for (const call of calls) {
    if (call.reply === undefined || call.options.priority === "renew") continue;
    const { name } = call.procedure === SIBLING ? INDEPENDENT : call.procedure;
    const queue = `${call.client.caller} ${name}`;
    const isInOrder = call.reply.revision >= (latest.get(queue) ?? 0);
    expect(isInOrder, "EXE-6", call, "has overtaken an earlier call of its client");
    latest.set(queue, call.reply.revision);
  }
}

function checkRows(store: Store, calls: readonly Call[], applied: ReadonlyMap<Call, number>): void {
  const unclaimed = new Set(store.deletedRows);
  for (const call of calls.filter((each) => each.reply !== undefined || applied.has(each)))
    for (const row of rowsOf(call))
      expect(unclaimed.delete(row), "EXE-5", call, `took effect without deleting ${row}`);
  for (const call of calls.filter(({ reply, error }) => !reply && error?.outcome !== "definite"))
    for (const row of rowsOf(call)) unclaimed.delete(row);
  expect(unclaimed.size === 0, "EXE-2", undefined, `deleted ${[...unclaimed].join()}, but failed`);
}

function rowsOf({ steps, options }: Call): Bytes[] {
  const rows = steps.filter(({ verb }) => verb === "deleteRow" && options.prefix === undefined);
  return [...new Set(rows.map(({ key }) => key as Bytes))];
}

/** Runs `call` on a copy of `state`. The outcome is its result as JSON, or the message it threw. */
function runOn(state: ProcedureStore, call: Call): { after: ProcedureStore; outcome: string } {
  const { id, steps, procedure, options } = call;
  const after = withChanges(state, { revision: state.revision, changes: [] });
  const run: Call["procedure"]["run"] = (tx, script) =>
    procedure.run(withKeyPrefix(tx, options.prefix ?? ("" as Bytes)), script);
  try {
    return { after, outcome: JSON.stringify(after.run({ ...procedure, run }, { id, steps })) };
  } catch (error) {
    return { after, outcome: (error as Error).message };
  }
}

function withChanges(
  state: ProcedureStore,
  { revision, changes }: Pick<Commit, "revision" | "changes">,
): ProcedureStore {
  const copy = new ProcedureStore();
  copy.revision = revision;
  const kvs = new Map([...state.kvs, ...changes.map(({ key, kv }) => [key, kv] as const)]);
  // `byAge` then returns keys of the same age in key order.
  for (const key of [...kvs.keys()].sort()) {
    const kv = kvs.get(key);
    if (kv !== undefined) copy.kvs.set(key, kv);
  }
  return copy;
}

function contentOf({ kvs }: ProcedureStore): string {
  return [...kvs.values()].map(show).sort().join("; ");
}
