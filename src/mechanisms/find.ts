/**
 * Finds everything with one id in a namespace. It has no index: it asks each object for that id.
 *
 * Invariants:
 * - I1 It writes nothing, and returns no payload, input or result.
 * - I2 Its work does not depend on the number of items in an object. The exception is the scan of
 *   held locks, which only its time bounds.
 * - I3 `skipped` is empty only if every object was searched.
 */
import { utf8 } from "../base/bytes.ts";
import { type ErrorCode, QuorateError } from "../base/errors.ts";
import { invalidValue, requireCallOptions } from "../contract/call-options.ts";
import { type CallOptions, TIMEOUT_MS } from "../contract/keyspace.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { EXPLAINABLE, type Primitive } from "./explain.ts";
import type { Descriptor, Match } from "./kit/methods/descriptor.ts";
import { abridge } from "./kit/values/error-text.ts";
import { isPart } from "./kit/values/name.ts";
import { withObjectName } from "./kit/object/object.ts";
import { withoutUndefined } from "./kit/object/results.ts";
import { scanNames, take } from "./list-objects.ts";

/** A job, a message, a run, an idempotency key, a hold or a lock. */
export interface FoundItem extends Match {
  /** The object that has it, such as the `queue` with the name `emails`. */
  readonly kind: Primitive;
  readonly name: string;
}

/** The result of `find`. */
export interface FindResult {
  /** Ordered by `at`, oldest first. Those without it come last. */
  readonly items: readonly FoundItem[];
  /** What was not searched, and why, in at most 20 lines. It is empty if the search is complete. */
  readonly skipped: readonly string[];
}

/** These three apply to each kind, so that many queues do not hide a saga. */
const [OBJECTS_MAX, ITEMS_MAX, CONCURRENCY] = [1_000, 100, 32];
const SKIPPED_MAX = 20;
const ID_BYTES_MAX = 512;
const DETAIL_LENGTH_MAX = 300;
const STAGED_MS = 2_000;

/** Other errors fail the search. An error's own text could show a tenant the backend's address. */
const EXCUSES: Partial<Record<ErrorCode, string>> = {
  LAYOUT: "a record is unreadable",
  INVALID: "a record is unreadable",
  PERMISSION_DENIED: "permission denied",
  TOO_LARGE: "there is too much to read",
  TIMEOUT: "the time ran out",
};

interface Search extends OnCommitment {
  readonly id: string;
  readonly call: CallOptions;
  /** No further object is searched after this time. */
  readonly stopsAt: number;
  readonly skipped: string[];
}

/** Throws INVALID for an invalid id, and the errors of a backend that does not respond. */
export async function find(
  { commitment }: OnCommitment,
  id: string,
  options: CallOptions = {},
): Promise<FindResult> {
  requireCallOptions("find", options, {});
  if (typeof id !== "string" || !isPart(id) || utf8(id).length > ID_BYTES_MAX)
    throw invalidValue("find", "the id", id, `Give a string of 1 to ${ID_BYTES_MAX} bytes.`);
  const { signal, timeoutMs = TIMEOUT_MS } = options;
  // The reads that are in flight when the search stops get the other half.
  const call = { signal, timeoutMs: Math.ceil(timeoutMs / 2) };
  const stopsAt = commitment.clock.monotonicMs() + call.timeoutMs;
  const search: Search = { commitment, id, call, stopsAt, skipped: [] };
  // An object has no key until its first staged call has run.
  const brief = { signal, timeoutMs: Math.min(STAGED_MS, Math.ceil(timeoutMs / 4)) };
  const staged = commitment.keyspace.sql?.(call).then((sql) => sql?.awaitStaged(brief));
  await staged?.catch((error: unknown) => skip(search, "the latest calls with tx", error));
  // A lock with the id as its whole name is found even if the scan does not reach it.
  const ofKinds = EXPLAINABLE.filter((kind) => kind.find).flatMap((kind) => [
    kind.session ? findInObject(search, kind, id) : Promise.resolve([]),
    findInKind(search, kind),
  ]);
  const items = (await withObjectName({ object: "find" }, Promise.all(ofKinds))).flat();
  const timeOf = ({ at }: Match): number => at?.getTime() ?? Number.MAX_SAFE_INTEGER;
  const skipped = search.skipped.toSorted();
  if (skipped.length > SKIPPED_MAX) skipped.push(`${skipped.splice(SKIPPED_MAX - 1).length} more`);
  return { items: items.sort((a, b) => timeOf(a) - timeOf(b)), skipped };
}

async function findInKind(search: Search, kind: Descriptor): Promise<readonly FoundItem[]> {
  const { commitment, id, call, stopsAt, skipped } = search;
  // A name that was given in parts is percent-encoded.
  const endsWithId = (name: string): boolean =>
    name !== id && [id, encodeURIComponent(id)].some((part) => `/${name}`.endsWith(`/${part}`));
  const items: FoundItem[] = [];
  async function* withinBounds(): AsyncGenerator<string, void> {
    let count = 0;
    for await (const { name } of scanNames(search, [kind], call)) {
      const isWanted = !kind.session || endsWithId(name);
      const why =
        (isWanted &&
          count++ === OBJECTS_MAX &&
          `a search reads ${OBJECTS_MAX} objects of a kind`) ||
        (items.length >= ITEMS_MAX && "there are too many matches") ||
        (commitment.clock.monotonicMs() >= stopsAt && EXCUSES.TIMEOUT);
      if (why) return void skipped.push(`each ${kind.name} from ${name} on: ${why}`);
      if (isWanted) yield name;
    }
  }
  for (const names = withinBounds(); ;) {
    const batch = await take(names, CONCURRENCY).catch((error: unknown) => {
      // A scan waits for nothing but the backend.
      if (QuorateError.is(error, "TIMEOUT")) throw error;
      return skip(search, `objects of the kind ${kind.name}`, error);
    });
    if (batch.length === 0) return items;
    items.push(
      ...(await Promise.all(batch.map((name) => findInObject(search, kind, name)))).flat(),
    );
  }
}

async function findInObject(search: Search, of: Descriptor, name: string): Promise<FoundItem[]> {
  const kind = of.name as Primitive;
  const matches = await of
    .find?.(search, name, search.id, search.call)
    .catch((error: unknown) => skip(search, `${kind} ${name}`, error));
  return (matches ?? []).map((match) =>
    withoutUndefined({
      kind,
      name,
      ...match,
      detail: match.detail && abridge(match.detail, DETAIL_LENGTH_MAX),
    }),
  );
}

function skip({ skipped }: Search, what: string, error: unknown): readonly never[] {
  const why = QuorateError.is(error) ? EXCUSES[error.code] : undefined;
  if (why === undefined) throw error;
  skipped.push(`${what}: ${why}`);
  return [];
}
