/**
 * A lock on several names at once: all or none, in one atomic step.
 *
 * Guarantee: as a lock for each name, with one token for all of them. A claim joins all queues in one transaction, so it has
 * the same place in the order of every queue: claims on several names never wait for each other in a circle. With other
 * holds in between, see `within`.
 * Cost: one round trip and flush whatever the number of names; one key for each.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment, CommitmentLayer, Session } from "../../../contract/layer.ts";
import type { CallTime } from "../../kit/call-time.ts";
import type { Kind } from "../../kit/object.ts";
import { runProcedure, strongEnough } from "../../kit/object.ts";
import type { AcquireOptions } from "../contention/acquire.ts";
import { heldWithin, served } from "../contention/acquire.ts";
import type { NotHeld } from "../contention/not-held.ts";
import { notHeld } from "../contention/not-held.ts";
import type { Explanation } from "../contention/explain.ts";
import { Held } from "../contention/held.ts";
import { contenderKey } from "../contention/layout.ts";
import type { Line } from "../contention/wait-loop.ts";
import { waitForTurn, withdraw } from "../contention/wait-loop.ts";
import type { Acquirable } from "../contention/run.ts";
import { acquirable } from "../contention/run.ts";
import { inSessions } from "../contention/sessions.ts";
import { waitsKey } from "../contention/wait-graph.ts";
import { lock } from "../lock/lock.ts";
import type { StandingInAll } from "./procedures.ts";
import { enterAll, leaveAll, lookAll, NAMES_MAX } from "./procedures.ts";
import type { Name } from "../../kit/name.ts";
import { nameText, prefixOf } from "../../kit/name.ts";

export const LOCKS: Kind = {
  name: "locks",
  under: "lock",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface LocksOptions {
  /** Shown to whoever waits. */
  readonly label?: string | undefined;
}

/** Acquires all names or none. */
export interface LocksHandle extends Acquirable {
  readonly names: readonly string[];
  /** Who holds each of them and who waits. To follow them, `q.lock(name).watch()`. */
  explain(options?: CallOptions): Promise<readonly Explanation[]>;
}

interface Several {
  readonly layer: CommitmentLayer;
  readonly object: string;
  readonly names: readonly string[];
  readonly prefixes: readonly Bytes[];
  readonly label: string | undefined;
}

/**
 * The locks called `names`. No I/O. Throws INVALID for none, too many, a repeated one or a name that cannot be, GUARANTEE
 * for a backend that is too weak.
 */
export function locks(
  on: OnCommitment,
  names: readonly Name[],
  options: LocksOptions = {},
): LocksHandle {
  requireKnownOptions("locks", options, { label: true });
  const called = namesText(names);
  const object = `locks ${called.join(", ")}`;
  const layer = strongEnough(on.commitment, LOCKS.requires, object);
  const prefixes = called.map((each) => prefixOf("lock", each));
  const it: Several = { layer, object, names: called, prefixes, label: options.label };
  return {
    names: called,
    ...acquirable<Held, unknown>(
      object,
      {},
      {
        tryAcquire: (given) => acquireAll(it, given),
        acquire: async (given) => served(it, await acquireAll(it, { ...given, waitMs: Infinity })),
      },
    ),
    explain: (given) => Promise.all(called.map((each) => lock(on, each).explain(given))),
  };
}

function namesText(names: readonly Name[]): readonly string[] {
  if (!Array.isArray(names)) {
    const remedy = "Give a list of names; q.lock is for one.";
    throw invalid("locks", `has a ${typeof names} as its names`, remedy);
  }
  const called = names.map((each: Name) => nameText(each, "locks"));
  if (called.length === 0 || called.length > NAMES_MAX)
    throw invalid("locks", `has ${called.length} names`, `Give 1 to ${NAMES_MAX} names.`);
  const repeated = called.find((each, at) => called.indexOf(each) !== at);
  if (repeated === undefined) return called;
  throw invalid(`locks ${called.join(", ")}`, `names ${repeated} twice`, "Name each lock once.");
}

function invalid(object: string, what: string, remedy: string): Error {
  return fail("INVALID", { object, what, remedy });
}

async function acquireAll(on: Several, options: AcquireOptions = {}): Promise<Held | NotHeld> {
  const { layer, object, prefixes } = on;
  const done = layer.busy();
  try {
    return await inSessions(on, options, async (session, time) => {
      const suffix = contenderKey("" as Bytes, session.lease, session.nextHold());
      const line = lineOf(on, session, suffix, options, time);
      const stood = await waitForTurn(line, session);
      if (stood.state !== "owns") return notHeldAll(on, stood.standing, stood.state);
      const { created, token } = stood;
      const release = (): Promise<void> => withdraw(line, session, created);
      const [first = suffix, ...rest] = prefixes.map((each) => each + suffix);
      return new Held({ keys: [first, ...rest], created, token, object, session, layer, release });
    });
  } finally {
    done();
  }
}

/** Says in which of the queues it would have had to wait. */
function notHeldAll(on: Several, standing: StandingInAll, reason: "held" | "timeout"): NotHeld {
  const answer = notHeld(on, standing, reason);
  const name = on.names[standing.at ?? 0] ?? "";
  return { ...answer, why: `${name}: ${answer.why}` };
}

function lineOf(
  on: Several,
  session: Session,
  suffix: Bytes,
  options: AcquireOptions,
  time: CallTime,
): Line {
  const { layer, object, prefixes, label } = on;
  const { signal, waitMs = 0 } = options;
  const record = { layout: 1 as const, ...layer.identity, label, with: prefixes };
  const lease = session.lease.toString();
  const keys = prefixes.map((each) => each + suffix);
  const held = heldWithin(on, options.within);
  const places = prefixes.map((each) => ({ prefix: each, key: each + suffix }));
  const rule = { kind: "first" } as const;
  const within = held === undefined ? undefined : { held, places, rule };
  const waits = (held ?? []).map((each) => waitsKey(each, suffix));
  const entering = { prefixes, suffix, lease, record, queue: waitMs > 0, within };
  return {
    layer,
    object,
    key: (keys[0] ?? suffix) as Bytes,
    time,
    signal,
    join: () => runProcedure(on, enterAll, entering, { signal, timeoutMs: time.answerMs }),
    look: (created, stop) =>
      runProcedure(
        on,
        lookAll,
        { prefixes, suffix, created, held },
        { signal: stop, timeoutMs: time.answerMs },
      ),
    leave: (created) =>
      runProcedure(on, leaveAll, { keys, created, waits }, { timeoutMs: session.ttlMs }),
  };
}
