/**
 * The request that moves the data of one store to another (`docs/internals/spec/moving.md`).
 *
 *     source:  serving ─close→ closed ─finish→ moved
 *                                 └─reopen→ reopened
 *     target:  serving ─begin→ loading ─open→ opened
 *                                 └─discard→ discarding → discarded
 *
 * Invariants:
 * - I1 A store checks its phase in the same atomic step as each write. Unless it is serving, it
 *   refuses reads, writes, leases and watches with MOVED, and fires no deadlines. `status` works.
 * - I2 A step that is repeated with the same id succeeds and changes nothing, until a later step
 *   has left its phase. An id that has ended cannot start again.
 * - I3 No lease of a closed store is renewed. Each holder has therefore given up within the lease's
 *   `ttlMs` after the reply to `close`.
 * - I4 The keys of a closed store do not change. Only on etcd, leases still expire with their keys.
 * - I5 A target keeps the revisions and the token base of the source, and continues above both.
 */
import { isBytes, type Bytes } from "../base/bytes.ts";
import { fail, failure, type Failure } from "../base/errors.ts";
import type { KeyValue, Request } from "./requests.ts";

/** A page ends with the key that reaches one of these limits. `load` accepts any page of `read`. */
export const MOVE_PAGE_KEYS = 1_000;
export const MOVE_PAGE_BYTES: number = 512 << 10;
export const OTHER_LENGTH_MAX = 500;

export const MOVE_PHASES = [
  "none",
  "closed",
  "moved",
  "reopened",
  "loading",
  "opened",
  "discarding",
  "discarded",
] as const;
export type MovePhase = (typeof MOVE_PHASES)[number];

/** The latest move that a store has taken part in. */
export interface MoveState {
  readonly phase: MovePhase;
  /** Up to 64 letters, digits, `_` and `-`. */
  readonly id: string;
  /** The label of the other store. Clients see it in errors, so it must hold no credentials. */
  readonly other: string;
}
export const NO_MOVE: MoveState = { phase: "none", id: "", other: "" };

/** A lease with its granted TTL. A loaded lease gets its full TTL when the target opens. */
export interface MovedLease {
  readonly id: bigint;
  readonly ttlMs: number;
}

/** Keys in ascending order, and the leases that they are attached to. */
export interface MovePage {
  readonly kvs: readonly KeyValue[];
  readonly leases: readonly MovedLease[];
}

export type MoveStep =
  /** Changes nothing. */
  | { readonly kind: "show" }
  /** Reads the page after the key `after`, in any phase. Start with "". The last page is empty. */
  | { readonly kind: "read"; readonly after: Bytes }
  /** On PostgreSQL, it first waits for open transactions that have used `{ tx }`. */
  | { readonly kind: "close"; readonly id: string; readonly other: string }
  | { readonly kind: "finish"; readonly id: string }
  | { readonly kind: "reopen"; readonly id: string }
  /**
   * Takes the numbers of the closed source. Throws CONFIG if the store has data, and
   * GUARANTEE on etcd, which cannot be a target.
   */
  | {
      readonly kind: "begin";
      readonly id: string;
      readonly other: string;
      readonly revision: number;
      readonly tokenBase: number;
    }
  /** Stores the keys and leases that the target lacks. Throws QUOTA or TOO_LARGE if they do not fit. */
  | ({ readonly kind: "load"; readonly id: string } & MovePage)
  /**
   * May do only a part of the work. Repeat it until the phase is `opened`. Throws INVALID if the
   * target has fewer than `keys` keys. On PostgreSQL, the rows of the other tables count as keys.
   */
  | { readonly kind: "open"; readonly id: string; readonly keys: number }
  /** Deletes what was loaded. Repeat it until the phase is `discarded`. */
  | { readonly kind: "discard"; readonly id: string };

/** Only an administrator may send it. A step that the phase does not allow throws INVALID. */
export interface MoveRequest {
  readonly kind: "move";
  readonly step: MoveStep;
}
/** The state after the step. The page is empty unless the step is `read`. */
export interface MoveResponse extends MoveState, MovePage {
  readonly revision: number;
  readonly tokenBase: number;
}

export type MoveChange = Exclude<MoveStep, { readonly kind: "show" | "read" }>;

/** Reports whether a store in this phase serves its clients. */
export function isServing({ phase }: MoveState): boolean {
  return phase === "none" || phase === "reopened" || phase === "opened" || phase === "discarded";
}

const REFUSED: ReadonlySet<Request["kind"]> = new Set([
  "range",
  "put",
  "deleteRange",
  "txn",
  "run",
  "leaseGrant",
  "leaseRevoke",
  "leaseKeepAlive",
  "leaseTimeToLive",
  "leases",
]);

/** Reports whether only a serving store accepts the request. The others administer the store. */
export function needsServing({ kind }: Request): boolean {
  return REFUSED.has(kind);
}

/** For each step: the phase that it needs, and the phase that it leads to. */
const STEPS: Readonly<Record<MoveChange["kind"], readonly [MovePhase | "serving", MovePhase]>> = {
  close: ["serving", "closed"],
  finish: ["closed", "moved"],
  reopen: ["closed", "reopened"],
  begin: ["serving", "loading"],
  load: ["loading", "loading"],
  open: ["loading", "opened"],
  discard: ["loading", "discarding"],
};

/** Returns the state after `step`, which is `state` itself for a repeated step. Throws INVALID. */
export function stateAfter(state: MoveState, step: MoveChange): MoveState {
  const [from, to] = STEPS[step.kind];
  const { id } = step;
  if (id === state.id) {
    if (state.phase === to || (state.phase === "discarded" && to === "discarding")) return state;
    if (state.phase === from) return { ...state, phase: to };
  } else if ("other" in step && isServing(state)) {
    return { phase: to, id, other: step.other };
  }
  throw fail("INVALID", {
    object: `move ${id}`,
    what: `cannot ${step.kind}, because the store's phase is "${state.phase}"${state.id === id || state.id === "" ? "" : ` in the move ${state.id}`}`,
    remedy: "Run quorate migrate again with the stores of that move, to finish or cancel it.",
    details: { ...state },
  });
}

/**
 * Returns the revision at which a target continues. Its tokens then exceed those of both stores.
 */
export function firstRevision(
  source: { readonly revision: number; readonly tokenBase: number },
  target: { readonly revision: number; readonly tokenBase: number },
): number {
  const ownTokens = target.tokenBase + target.revision - source.tokenBase;
  return Math.max(source.revision, target.revision, ownTokens) + 1;
}

/** Returns the error for the clients of a store that is not serving. */
export function movedFailure(state: MoveState, object = "store"): Failure {
  const { phase, other } = state;
  const [what, remedy] =
    phase === "moved"
      ? [`has moved to ${other}`, "Connect to the new store."]
      : phase === "closed"
        ? [`is closed, because it is moving to ${other}`, "Connect there once the move has ended."]
        : [`is not open yet, because it is loading ${other}`, "Wait until the move has ended."];
  return failure("MOVED", { object, what, remedy, details: { ...state } });
}

export function targetHasData(): Error {
  return fail("CONFIG", {
    object: "target of the move",
    what: "already has data",
    remedy: "Move to an empty store, and keep its clients away until the move has ended.",
  });
}

export function targetLacksKeys(state: MoveState): Error {
  return fail("INVALID", {
    object: "target of the move",
    what: "has lost keys that it had loaded, so it was not opened",
    remedy: "Run the same command again. It loads the missing keys.",
    details: { ...state },
  });
}

/** Throws INVALID unless every key of the page is older than the target's `revision`. */
export function requireOlder({ kvs }: MovePage, revision: number): void {
  if (kvs.every((kv) => kv.modRevision < revision)) return;
  const what = "has a key that is newer than the revision of its source";
  throw fail("INVALID", { object: "move", what, remedy: "Close the source before you read it." });
}

/** Returns an error if the step is malformed. */
export function validateMove(step: MoveStep, ttlMsMax: number): Failure | undefined {
  const what = findProblem(step, ttlMsMax);
  if (what === undefined) return undefined;
  return failure("INVALID", { object: "move", what, remedy: "Use quorate migrate." });
}

function findProblem(step: MoveStep, ttlMsMax: number): string | undefined {
  if (step.kind === "show") return undefined;
  if (step.kind === "read") return isBytes(step.after) ? undefined : "has a malformed key";
  if (!Object.hasOwn(STEPS, step.kind)) return "has an unknown step";
  if (!/^[\w-]{1,64}$/.test(step.id)) return "has a malformed id";
  if ("other" in step && (step.other.length > OTHER_LENGTH_MAX || /\p{C}/u.test(step.other)))
    return "has a malformed label";
  if (step.kind === "begin") {
    const isValid = [step.revision, step.tokenBase].every((n) => isWithin(n, 0, 2 ** 52));
    return isValid ? undefined : "has a revision or token base that is out of range";
  }
  if (step.kind === "open" && !isWithin(step.keys, 0, 2 ** 52)) return "has a malformed count";
  return step.kind === "load" ? findPageProblem(step, ttlMsMax) : undefined;
}

function findPageProblem({ kvs, leases }: MovePage, ttlMsMax: number): string | undefined {
  if (Math.max(kvs.length, leases.length) > MOVE_PAGE_KEYS) return "has too many keys in a page";
  const ids = new Set(leases.map(({ id }) => id));
  if (ids.has(0n) || ids.size < leases.length) return "has a malformed lease";
  if (!leases.every(({ ttlMs }) => isWithin(ttlMs, 1, ttlMsMax))) return "has a malformed TTL";
  let [last, bytes] = ["", 0];
  for (const { key, value, createRevision, modRevision, version, lease } of kvs) {
    if (bytes >= MOVE_PAGE_BYTES) return "has too many bytes in a page";
    if (!isBytes(key) || !isBytes(value) || key <= last) return "has malformed or unordered keys";
    if (!isWithin(createRevision, 1, modRevision) || !isWithin(version, 1, 2 ** 52))
      return "has a key with impossible revisions";
    if (lease !== 0n && !ids.has(lease)) return "has a key without its lease";
    [last, bytes] = [key, bytes + key.length + value.length];
  }
  return undefined;
}

function isWithin(count: number, min: number, max: number): boolean {
  return Number.isSafeInteger(count) && Number.isSafeInteger(max) && count >= min && count <= max;
}
