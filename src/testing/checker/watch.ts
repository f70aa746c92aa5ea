/**
 * Checks that watches are ordered, unique, reliable, atomic and resumable, and that they report
 * correct progress, values and previous values. Each watch is compared with all changes known from
 * the replay or from any watch.
 *
 * Invariants:
 * - I1 A watch must deliver every change in its range, from its start to the last revision it
 *   reported as complete.
 * - I2 An event must include the key's previous value, unless the key is new or a compaction might
 *   have dropped that value.
 *
 * Not checked: how soon events arrive.
 *
 * Source: etcd, "KV API guarantees", section on watch, and etcd's robustness tests.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { WatchEvent } from "../../contract/keyspace.ts";
import type { Delivered, History, Indexed, WatchStream } from "./history/history.ts";
import { ChangeIndex } from "./change-index.ts";
import { firstDifference, formatValue } from "./difference.ts";
import type { KeyspaceVerdict } from "./keyspace.ts";
import { INITIAL_REVISION } from "./keyspace-order.ts";
import { covers } from "./keyspace-state.ts";
import { Findings, type Verdict } from "./verdict.ts";

/** A compaction that may have taken effect. */
interface Compaction {
  readonly invoked: number;
  readonly revision: number;
}

export function checkWatches(
  history: History,
  keyspace: KeyspaceVerdict | undefined,
): Verdict | undefined {
  if (history.watches.length === 0) return undefined;
  const findings = new Findings();
  const replayed = keyspace?.replay?.state;
  // If the history records only some key ranges, changes outside those ranges are unknown.
  const scope =
    replayed === undefined
      ? []
      : (history.header.scope ?? [{ key: "" as Bytes, end: "\0" as Bytes }]);
  const context: Context = {
    index: new ChangeIndex(replayed, history.watches),
    knows: (key) => scope.some((each) => covers(each, key)),
    replayed: new ChangeIndex(replayed, []),
    since: history.header.since ?? INITIAL_REVISION,
    compactions: history.operations.flatMap(({ call, invoked, outcome }) =>
      call.kind === "compact" && outcome.kind !== "definite"
        ? [{ invoked, revision: call.revision }]
        : [],
    ),
    findings,
  };
  const ends = new Map<string, number>();
  let events = 0;
  for (const watch of history.watches) {
    const checked = new WatchCheck(watch, context, ends.get(watch.requested.resumes ?? ""));
    checked.run();
    ends.set(watch.requested.watch, checked.complete);
    events += checked.events;
  }
  return findings.verdict("watch", { watches: history.watches.length, events });
}

interface Context {
  readonly index: ChangeIndex;
  readonly replayed: ChangeIndex;
  /** Reports whether all changes of `key` are known from replaying the recorded operations. */
  readonly knows: (key: Bytes) => boolean;
  readonly since: number;
  readonly compactions: readonly Compaction[];
  readonly findings: Findings;
}

class WatchCheck {
  readonly #watch: WatchStream;
  readonly #context: Context;
  /**
   * The revision up to which the previous watch delivered all changes. Undefined unless this watch
   * resumes a previous watch.
   */
  readonly #resumedAt: number | undefined;
  readonly #delivered = new Set<string>();
  readonly #newest = new Map<Bytes, WatchEvent>();
  /** Revision of the last event. */
  #last = 0;
  /** The watch claims to have delivered all changes up to this revision. */
  complete: number;
  events = 0;

  constructor(watch: WatchStream, context: Context, resumedAt: number | undefined) {
    this.#watch = watch;
    this.#context = context;
    this.#resumedAt = resumedAt;
    const from = this.#from;
    this.complete = from === undefined ? 0 : from - 1;
  }

  /** The first revision that the watch must deliver, if known. */
  get #from(): number | undefined {
    const { requested, confirmed } = this.#watch;
    return requested.from ?? (confirmed === undefined ? undefined : confirmed.revision + 1);
  }

  run(): void {
    this.#checkStart();
    for (const batch of this.#watch.batches) this.#checkBatch(batch);
    this.#checkReliable();
  }

  #report(rule: string, what: string, place: number): void {
    const { watch } = this.#watch.requested;
    this.#context.findings.add({
      rule: `HIST-WATCH-${rule}`,
      what: `watch ${watch}: ${what}`,
      place,
      operations: [],
      watch,
    });
  }

  #checkStart(): void {
    const from = this.#from;
    const { requested } = this.#watch;
    if (this.#resumedAt === undefined || from === undefined || from <= this.#resumedAt + 1) return;
    const what = `resumes at revision ${from}, but ${requested.resumes} was complete only up to ${this.#resumedAt}`;
    this.#report("RESUMABLE", what, requested.place);
  }

  #checkBatch(batch: Indexed<Delivered>): void {
    const { revision, partial, events, place } = batch;
    const complete = this.complete;
    for (const event of events) this.#checkEvent(event, complete, batch);
    if (partial === true) {
      if (this.#watch.requested.fragment !== true)
        this.#report(
          "ATOMIC",
          `splits revision ${revision} although fragments were not requested`,
          place,
        );
      return;
    }
    if (revision < this.#last)
      this.#report(
        "PROGRESS",
        `reports revision ${revision} after delivering events at revision ${this.#last}`,
        place,
      );
    else if (revision < complete)
      this.#report("PROGRESS", `goes back from revision ${complete} to ${revision}`, place);
    this.complete = Math.max(complete, revision);
  }

  #checkEvent(event: WatchEvent, complete: number, { place }: Indexed<Delivered>): void {
    this.events++;
    const { kv, kind } = event;
    const { key, modRevision } = kv;
    const name = `${formatValue(key)} at revision ${modRevision}`;
    const id = `${modRevision} ${key}`;
    const { requested } = this.#watch;
    if (this.#delivered.has(id)) this.#report("UNIQUE", `delivered ${name} twice`, place);
    else if (modRevision < this.#last)
      this.#report("ORDERED", `delivered ${name} after revision ${this.#last}`, place);
    else if (modRevision === this.#last && modRevision <= complete)
      this.#report("ATOMIC", `delivered ${name} separately from the rest of that revision`, place);
    else if (modRevision <= complete)
      this.#report(
        "PROGRESS",
        `delivered ${name} after reporting revision ${complete} as complete`,
        place,
      );
    else if (!covers(requested, key) || kind === requested.without)
      this.#report("RANGE", `delivered ${name}, which was not requested`, place);
    else this.#checkContent(event, name, place);
    this.#delivered.add(id);
    this.#last = Math.max(this.#last, modRevision);
    this.#newest.set(key, event);
  }

  /** Checks that the event matches the actual change. */
  #checkContent(event: WatchEvent, name: string, place: number): void {
    const { index, replayed, knows } = this.#context;
    const { key, modRevision } = event.kv;
    if (knows(key) && replayed.at(key, modRevision) === undefined) {
      this.#report("RELIABLE", `delivered ${name}, but that change did not happen`, place);
      return;
    }
    const expected = index.at(key, modRevision)?.kv;
    const actual = event.kind === "put" ? event.kv : undefined;
    const wrong = firstDifference(actual, expected);
    if (wrong !== undefined)
      this.#report("VALUE", `delivered ${name} with wrong content: ${wrong}`, place);
    else if (this.#watch.requested.prevKv === true) this.#checkPrevious(event, name, place);
  }

  #checkPrevious({ kv, prevKv }: WatchEvent, name: string, place: number): void {
    const { index, knows, compactions } = this.#context;
    const own = this.#newest.get(kv.key);
    const known = knows(kv.key);
    if (!known && own === undefined) return;
    const ownKv = own?.kind === "put" ? own.kv : undefined;
    const expected = known ? index.before(kv.key, kv.modRevision) : ownKv;
    if (prevKv === undefined && expected !== undefined) {
      const dropped = compactions.some(
        ({ invoked, revision }) => invoked < place && revision >= kv.modRevision - 1,
      );
      if (dropped) return;
    }
    const wrong = firstDifference(prevKv, expected);
    if (wrong !== undefined)
      this.#report("PREVIOUS", `delivered ${name} with a wrong previous value: ${wrong}`, place);
  }

  /** Checks that the watch missed no change. */
  #checkReliable(): void {
    const { requested, batches } = this.#watch;
    const { index, since } = this.#context;
    const from = Math.max(
      since + 1,
      this.#from ??
        batches.find(({ events }) => events.length > 0)?.events[0]?.kv.modRevision ??
        Infinity,
    );
    const to = this.complete;
    if (to < from) return;
    const wasDelivered = (key: Bytes, revision: number): boolean =>
      this.#delivered.has(`${revision} ${key}`);
    const missing = index.firstMissing(requested, from, to, requested.without, wasDelivered);
    if (missing === undefined) return;
    const what = `did not deliver ${formatValue(missing.key)} at revision ${missing.revision}, but reported revision ${to} as complete`;
    const place = batches.find(
      ({ revision, partial }) => partial !== true && revision >= missing.revision,
    )?.place;
    this.#report("RELIABLE", what, place ?? requested.place);
  }
}
