/**
 * Checks locks and elections for mutual exclusion, increasing tokens and, if recorded, arrival
 * order.
 *
 * A hold is the period in which one process has the lock or leadership. The check sorts the holds
 * by token. It reports a violation if a hold was certainly still active after a hold with a higher
 * token had begun. This one condition covers mutual exclusion, increasing tokens and their
 * agreement with real time.
 *
 * Invariants:
 * - I1 If a release returned `held`, the hold lasted at least until the release was invoked.
 *   Without such a release, the hold might have ended as soon as it began. This applies after a
 *   loss or a crash, for example.
 * - I2 An observation of a token proves that its hold had begun.
 *
 * Source: Burrows, "The Chubby Lock Service" (OSDI 2006), §2.4 for sequencers;
 * docs/internals/spec/selection.md SEL-10, SEL-11.
 */
import type { Acquired, OwnershipCall, Released } from "./history/calls.ts";
import type { History, Observed, Operation, Indexed } from "./history/history.ts";
import { Findings, formatOperation, type Verdict } from "./verdict.ts";

/** One period in which a process held a lock or leadership, with bounds on its start and end. */
interface Ownership {
  readonly token: number;
  readonly place: number | undefined;
  readonly operation: Operation | undefined;
  readonly release: Operation | undefined;
  /** The lock or leadership was acquired at or before this event index. */
  readonly begun: number;
  /** The lock or leadership was held at least until this event index. */
  readonly lasted: number;
  readonly who: string;
}
interface LockEvents {
  readonly acquired: Operation[];
  readonly refused: Operation[];
  /** Failed or refused acquisitions, which may still have blocked other contenders. */
  readonly waiting: Operation[];
  readonly released: Map<number, Operation>;
  /** Releases whose result confirmed that the caller was still the holder. */
  readonly heldReleases: Operation[];
  readonly observed: Indexed<Observed>[];
}

export function checkOwnership(history: History): Verdict | undefined {
  const names = groupByName(history);
  if (names.size === 0) return undefined;
  const findings = new Findings();
  let owners = 0;
  for (const [name, all] of names) {
    const ownerships = ownershipsOf(all);
    owners += all.acquired.length;
    checkTokens(name, ownerships, findings);
    checkReleases(name, all, findings);
    checkFifo(name, ownerships, findings);
    checkRefusals(name, all, findings);
    checkObservations(name, all, findings);
  }
  const counts = {
    names: names.size,
    ownerships: owners,
    observations: history.observations.length,
  };
  return findings.verdict("lock", counts);
}

function groupByName(history: History): ReadonlyMap<string, LockEvents> {
  const names = new Map<string, LockEvents>();
  const of = (name: string): LockEvents => {
    let found = names.get(name);
    if (found === undefined) {
      found = {
        acquired: [],
        refused: [],
        waiting: [],
        released: new Map(),
        heldReleases: [],
        observed: [],
      };
      names.set(name, found);
    }
    return found;
  };
  for (const operation of history.operations) {
    const { call, outcome } = operation;
    if (!isOwnershipCall(call)) continue;
    const own = of(nameOf(call));
    if (call.kind === "release" || call.kind === "resign") {
      const held = outcome.kind === "answer" && (outcome.answer as Released).held;
      if (held) own.heldReleases.push(operation);
      // Prefer a release that returned `held: true`, which proves that the caller was the holder
      // until then.
      if (held || !own.released.has(call.token)) own.released.set(call.token, operation);
    } else if (outcome.kind !== "answer") own.waiting.push(operation);
    else if ((outcome.answer as Acquired).token === null) {
      own.refused.push(operation);
      own.waiting.push(operation);
    } else own.acquired.push(operation);
  }
  for (const seen of history.observations) of(`election ${seen.name}`).observed.push(seen);
  return names;
}

function isOwnershipCall(call: { readonly kind: string }): call is OwnershipCall {
  return ["acquire", "release", "campaign", "resign"].includes(call.kind);
}

/**
 * Prefixes the name with the primitive, because a lock and an election with the same name are
 * independent.
 */
function nameOf(call: OwnershipCall): string {
  const primitive = call.kind === "acquire" || call.kind === "release" ? "lock" : "election";
  return `${primitive} ${call.name}`;
}

function ownershipsOf({ acquired, released, observed }: LockEvents): readonly Ownership[] {
  const own = acquired.map((operation) => {
    const { token, place } = (operation.outcome as { readonly answer: Acquired }).answer;
    const release = released.get(token as number);
    const held =
      release?.outcome.kind === "answer" && (release.outcome.answer as Released).held
        ? release.invoked
        : operation.invoked;
    return {
      token: token as number,
      place,
      operation,
      release,
      begun: operation.returned,
      lasted: Math.max(operation.invoked, held),
      who: formatOperation(operation),
    };
  });
  const seen = observed.flatMap(({ token, place, process }): Ownership[] =>
    token === null
      ? []
      : [
          {
            token,
            place: undefined,
            operation: undefined,
            release: undefined,
            begun: place,
            lasted: Number.NEGATIVE_INFINITY,
            who: `the leader observed by ${process}`,
          },
        ],
  );
  return [...own, ...seen].sort((a, b) => a.token - b.token);
}

function checkTokens(name: string, ownerships: readonly Ownership[], findings: Findings): void {
  let longest: Ownership | undefined;
  let last: Ownership | undefined;
  for (const each of ownerships) {
    if (each.operation !== undefined && each.token === last?.token)
      findings.add({
        rule: "HIST-LOCK-TOKEN",
        what: `${name}: ${last.who} and ${each.who} both got token ${each.token}`,
        place: Math.max(each.begun, last.begun),
        operations: idsOf(each, last),
      });
    if (longest !== undefined && longest.token < each.token && longest.lasted > each.begun)
      findings.add({
        rule: "HIST-LOCK-EXCLUSION",
        what: `${name}: ${longest.who} still held token ${longest.token} after ${each.who} got token ${each.token}`,
        place: longest.lasted,
        operations: [
          ...idsOf(longest, each),
          ...(longest.release === undefined ? [] : [longest.release.id]),
        ],
      });
    if (each.operation !== undefined) last = each;
    if (longest === undefined || each.lasted > longest.lasted) longest = each;
  }
}

function idsOf(...ownerships: readonly Ownership[]): readonly number[] {
  return ownerships.flatMap(({ operation }) => operation?.id ?? []);
}

/** Checks that each token is released at most once, and only after it was acquired. */
function checkReleases(
  name: string,
  { acquired, heldReleases, released }: LockEvents,
  findings: Findings,
): void {
  const owned = new Map(
    acquired.map((each) => [(each.outcome as { readonly answer: Acquired }).answer.token, each]),
  );
  for (const release of heldReleases) {
    const { token } = release.call as { readonly token: number };
    const owner = owned.get(token);
    const other = released.get(token);
    const twice = other !== undefined && other !== release;
    if (owner !== undefined && owner.invoked < release.returned && !twice) continue;
    const why = twice
      ? `which ${formatOperation(other)} also released`
      : "which had not been acquired";
    findings.add({
      rule: "HIST-LOCK-TOKEN",
      what: `${name}: ${formatOperation(release)} released token ${token}, ${why}`,
      place: release.returned,
      operations: [release.id, ...(twice ? [other.id] : owner === undefined ? [] : [owner.id])],
    });
  }
}

/**
 * Checks that waiters are served in arrival order, if the history records their places in the
 * queue.
 */
function checkFifo(name: string, ownerships: readonly Ownership[], findings: Findings): void {
  let last: Ownership | undefined;
  for (const each of ownerships) {
    if (each.place === undefined) continue;
    if (last?.place !== undefined && last.place > each.place)
      findings.add({
        rule: "HIST-LOCK-FIFO",
        what: `${name}: ${last.who}, queued at revision ${last.place}, was served before ${each.who}, queued at revision ${each.place}`,
        place: each.begun,
        operations: idsOf(each, last),
      });
    last = each;
  }
}

/** Checks that an acquisition is refused only if there may have been another holder or waiter. */
function checkRefusals(
  name: string,
  { acquired, waiting, refused, released }: LockEvents,
  findings: Findings,
): void {
  if (refused.length === 0) return;
  const end = (operation: Operation): number => {
    const { outcome } = operation;
    if (outcome.kind !== "answer") return operation.failed ?? Number.POSITIVE_INFINITY;
    const { token } = outcome.answer as Acquired;
    if (token === null) return operation.returned;
    const release = released.get(token);
    return release?.outcome.kind === "answer" ? release.returned : Number.POSITIVE_INFINITY;
  };
  const ends = [...acquired, ...waiting].map((operation) => ({
    operation,
    from: operation.invoked,
    to: operation.outcome.kind === "indefinite" ? Number.POSITIVE_INFINITY : end(operation),
  }));
  const spans = ends.sort((a, b) => a.from - b.from);
  // A span is the time in which a caller may have held or waited for the lock. Among the spans that
  // began before a refusal, `best` keeps the two that end last. Two are needed because one may be
  // the refused call's own span.
  let at = 0;
  let best: (typeof spans)[number][] = [];
  for (const each of refused.toSorted((a, b) => a.returned - b.returned)) {
    for (; at < spans.length && (spans[at] as (typeof spans)[number]).from < each.returned; at++)
      best = [...best, spans[at] as (typeof spans)[number]].sort((a, b) => b.to - a.to).slice(0, 2);
    const other = best.find(({ operation }) => operation !== each);
    if (other !== undefined && other.to > each.invoked) continue;
    findings.add({
      rule: "HIST-LOCK-FREE",
      what: `${name}: ${formatOperation(each)} was refused although there was no holder or waiter`,
      place: each.returned,
      operations: [each.id],
    });
  }
}

function checkObservations(
  name: string,
  { acquired, waiting, observed }: LockEvents,
  findings: Findings,
): void {
  const newest = new Map<string, number>();
  const begun = new Map<number, Operation>();
  for (const operation of acquired)
    begun.set(
      (operation.outcome as { readonly answer: Acquired }).answer.token as number,
      operation,
    );
  const first = Math.min(
    ...waiting.flatMap(({ outcome, invoked }) => (outcome.kind === "indefinite" ? invoked : [])),
  );
  // An observer may see a token that no call returned. This happens when a waiter loses its session
  // and queues again. Its old key stays queued until the old lease expires, and can win with a
  // lower token.
  const hadBefore = (token: number, place: number): boolean =>
    [...begun].some(([later, { invoked }]) => later > token && invoked <= place);
  for (const { stream, token, place, process } of observed) {
    if (token === null) continue;
    const before = newest.get(stream) ?? token;
    newest.set(stream, token);
    const operation = begun.get(token);
    const seen = `${name}: ${process} observed token ${token}`;
    const operations = operation === undefined ? [] : [operation.id];
    if (token < before)
      findings.add({
        rule: "HIST-LOCK-OBSERVED",
        what: `${seen} after ${before}`,
        place,
        operations,
      });
    else if (acquired.length + waiting.length === 0) continue;
    else if (
      operation === undefined
        ? place < first && !hadBefore(token, place)
        : place < operation.invoked
    )
      findings.add({
        rule: "HIST-LOCK-OBSERVED",
        what: `${seen}, which had not been acquired`,
        place,
        operations,
      });
  }
}
