/**
 * The metadata record, which is the first record of a snapshot.
 *
 * Invariants:
 * - I1 An incomplete or unrecognized record throws `Malformed`.
 * - I2 A record of a format that this release cannot read throws `UnknownFormat`.
 */
import { text, utf8, type Bytes } from "../../../base/bytes.ts";
import { Malformed } from "../../../base/codec.ts";
import { OLDEST_STORE_FORMAT, STORE_FORMAT } from "../../../contract/formats.ts";
import { MOVE_PHASES, type MoveState } from "../../../contract/move.ts";
import { ALARM_KINDS, type AlarmKind } from "../../../contract/requests.ts";
import type { Base } from "../base.ts";
import type { MemberRecord, Membership, ClusterMetadata } from "../members.ts";
import type { Instant } from "../timeline.ts";

export class UnknownFormat extends Malformed {
  readonly format: number;

  constructor(format: number) {
    super(`format ${format}`);
    this.format = format;
  }
}

/** Identifies the state that a snapshot contains. */
export interface SnapshotMeta {
  readonly format: number;
  readonly index: number;
  readonly term: number;
  readonly time: number;
  readonly revision: number;
  readonly compactRevision: number;
  readonly alarms: readonly AlarmKind[];
  /** The cluster configuration. */
  readonly membership?: Membership | undefined;
  readonly members?: readonly MemberRecord[] | undefined;
  /** The ids of removed members. */
  readonly removed?: readonly number[] | undefined;
  readonly toVote?: readonly number[] | undefined;
  /** The offset that is added to a revision to get a fencing token. Defaults to 0. */
  readonly tokenBase?: number | undefined;
  /** Absent if the store has never taken part in a move. */
  readonly move?: MoveState | undefined;
}

export function metaOf(base: Base): SnapshotMeta {
  const { format, removed, toVote } = base.members.metadata;
  return {
    format: format || STORE_FORMAT,
    index: base.appliedIndex,
    term: base.term,
    time: base.time,
    revision: base.revision,
    compactRevision: base.compactRevision,
    alarms: [...base.alarms],
    membership: base.members.membership,
    members: base.members.records(),
    removed,
    toVote,
    ...(base.tokenBase > 0 ? { tokenBase: base.tokenBase } : {}),
    ...(base.move.phase === "none" ? {} : { move: base.move }),
  };
}

/** Returns the snapshot's cluster metadata. */
export function clusterMetadataOf({
  format,
  removed = [],
  toVote = [],
}: SnapshotMeta): ClusterMetadata {
  return {
    format,
    removed,
    toVote,
  };
}

/** Encodes the metadata as JSON, with the timeline as [time, revision] pairs. */
export function encodeMeta(meta: SnapshotMeta, instants: readonly Instant[]): Bytes {
  const timeline = instants.map(({ time, revision }) => [time, revision]);
  return utf8(JSON.stringify({ ...meta, timeline }));
}

export function decodeMeta(bytes: Bytes): {
  readonly meta: SnapshotMeta;
  readonly instants: readonly Instant[];
} {
  const read = parseJson(bytes);
  const meta = readMeta(read);
  return { meta, instants: readTimeline(read, meta) };
}

function readMeta(given: unknown): SnapshotMeta {
  const read = given as Partial<SnapshotMeta> | null | undefined;
  const { index, term, revision, compactRevision, tokenBase = 0 } = read ?? {};
  const format = read?.format ?? Number.NaN;
  if (Number.isSafeInteger(format) && (format < OLDEST_STORE_FORMAT || format > STORE_FORMAT))
    throw new UnknownFormat(format);
  const counts = [index, term, revision, compactRevision, tokenBase];
  const isValid =
    read !== undefined &&
    read !== null &&
    Number.isSafeInteger(format) &&
    [read.removed ?? [], read.toVote ?? []].every(isIds) &&
    counts.every((count) => Number.isSafeInteger(count) && (count as number) >= 0) &&
    Number.isFinite(read.time) &&
    (read.compactRevision as number) <= (read.revision as number) &&
    Array.isArray(read.alarms) &&
    read.alarms.every((alarm) => ALARM_KINDS.includes(alarm)) &&
    (read.move === undefined || isMove(read.move)) &&
    (read.membership === undefined || isMembership(read.membership)) &&
    (read.members === undefined || (Array.isArray(read.members) && read.members.every(isMember)));
  if (!isValid) throw new Malformed("a first record in an unknown format");
  return read as SnapshotMeta;
}

function isMove(given: unknown): boolean {
  const { phase, id, other } = (given ?? {}) as MoveState;
  return MOVE_PHASES.includes(phase) && typeof id === "string" && typeof other === "string";
}

function isMembership(given: unknown): boolean {
  const { voters, learners } = (given ?? {}) as Partial<Membership>;
  return [voters, learners].every(isIds);
}

function isIds(ids: unknown): boolean {
  return Array.isArray(ids) && ids.every((id) => Number.isSafeInteger(id) && id > 0);
}

function isMember(given: unknown): boolean {
  const { id, name, peerUrls, clientUrls, identity } = (given ?? {}) as Partial<MemberRecord>;
  const isText = (each: unknown): boolean => typeof each === "string";
  const urls = [peerUrls, clientUrls];
  return (
    Number.isSafeInteger(id) &&
    isText(name) &&
    isText(identity) &&
    urls.every((each) => Array.isArray(each) && each.every(isText))
  );
}

/** Reads the [time, revision] samples that give the age of the history. */
function readTimeline(given: unknown, meta: SnapshotMeta): readonly Instant[] {
  const { timeline = [] } = given as { readonly timeline?: unknown };
  if (!Array.isArray(timeline)) throw new Malformed("a timeline in an unknown format");
  return timeline.map((pair: unknown) => {
    const [time, revision] = (Array.isArray(pair) ? pair : []) as readonly unknown[];
    const isValid =
      Number.isFinite(time) &&
      (time as number) <= meta.time &&
      Number.isSafeInteger(revision) &&
      (revision as number) <= meta.revision;
    if (!isValid) throw new Malformed("an instant in an unknown format");
    return { time: time as number, revision: revision as number };
  });
}

function parseJson(bytes: Bytes): unknown {
  try {
    return JSON.parse(text(bytes));
  } catch {
    return undefined;
  }
}
