/**
 * Anti-entropy: two members find the keys on which they differ, and merge them in both directions.
 * The caller descends into the branches whose digests differ. It fetches each key that differs and
 * merges it. If its own content then still differs, it sends that.
 *
 * Invariants:
 * - I1 After a run without concurrent writes, each side has merged what the other had.
 * - I2 Equal sets cost one round trip. d differences among n keys cost O(d log n) bytes.
 * - I3 A message, and the number of round trips, are bounded whatever the other side says.
 * - I4 An entry that cannot be read, sent or merged is counted, and does not stop the others.
 * - I5 The last receipt of a run was given after the other side had merged all that it was sent.
 */
import { Malformed } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import type { Peers } from "../peers.ts";
import { DEPTH_MAX, DIGITS, type MerkleTree, type Path } from "./merkle-tree.ts";
import { decode, encode } from "../codec.ts";
import {
  ITEMS_MAX,
  replyCodec,
  requestCodec,
  type Answer,
  type Entry,
  type Question,
  type Receipt,
  type Reply,
  type Request,
} from "./messages.ts";

/** A set of keys that anti-entropy repairs. A key is well-formed text of at most 1,024 bytes. */
export interface Reconcilable {
  /** Its owner updates it after every change, and before `merge` resolves. */
  readonly tree: MerkleTree;
  readonly isLeaving?: boolean;
  /** Returns what the other side has to merge. It is also asked for keys that `tree` lacks. */
  read(key: string): Uint8Array | undefined | Promise<Uint8Array | undefined>;
  /**
   * Merges what `read` returned on the member `from`. The bytes are not trusted: throw to refuse
   * them. Many calls may run at once.
   */
  merge(key: string, bytes: Uint8Array, from: string): void | Promise<void>;
}

export interface ReconcileOptions {
  /** Tells the other side which of its sets is meant. Default: `""`. */
  readonly scope?: string | undefined;
  /** The time limit of each round trip. Default: 5,000. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** What one run did. `bytes` counts the bodies of requests and replies. */
interface Counts {
  differences: number;
  fetched: number;
  sent: number;
  /** Entries that one of the sides could not read, send or merge. */
  skipped: number;
  roundTrips: number;
  bytes: number;
}

/** A larger entry is skipped. */
export const ENTRY_BYTES_MAX: number = 2.5 * 1024 * 1024;
/** A list of entries, or of answers, takes no further item once it has this size. */
const LIST_BYTES = 256 * 1024;
const READS_MAX = 32;
const GIVE_TIMEOUT_MS = 2_000;
const ROUND_TRIPS_MAX = 50_000;
/** Listing up to this many keys costs about as much as sending the digests of 16 branches. */
const LISTED_KEYS = 8;
const LISTED_KEYS_MAX = 256;

/**
 * Answers `reconcile` calls to `service`. `setOf` returns the set to compare with the member `from`,
 * or undefined to refuse. A malformed request throws `Malformed` and changes nothing.
 */
export function serveReconcile(
  peers: Pick<Peers, "serve">,
  service: string,
  setOf: (scope: string, from: string) => Reconcilable | undefined,
): Cancel {
  return peers.serve(service, async (body, { from }) => {
    const { scope, give: given, fetch, questions } = decode(requestCodec, body);
    const set = setOf(scope, from);
    const reply = { receipt: "refused" as Receipt, skipped: 0, fetched: [], answers: [] };
    if (set === undefined) return encode(replyCodec, reply);
    reply.skipped = await mergeAll(set, given, from);
    const fetched = (await readSome(set, fetch, reply)).map((bytes) => ({ bytes }));
    reply.receipt = set.isLeaving === true ? "leaving" : "kept";
    return encode(replyCodec, { ...reply, fetched, answers: answerSome(set.tree, questions) });
  });
}

/**
 * Repairs the differences between `set` and the set of the member `to`. If it throws, the entries
 * that it has merged stay merged.
 */
export async function reconcile(
  peers: Pick<Peers, "call">,
  to: string,
  service: string,
  set: Reconcilable,
  { scope = "", timeoutMs = 5_000, signal }: ReconcileOptions = {},
): Promise<Counts & { readonly receipt: Receipt }> {
  const done = { differences: 0, fetched: 0, sent: 0, skipped: 0, roundTrips: 0, bytes: 0 };
  let receipt: Receipt = "refused";
  const paths: Path[] = [""];
  const toFetch: Difference[] = [];
  const toGive: string[] = [];

  while (paths.length + toFetch.length + toGive.length > 0) {
    if (++done.roundTrips > ROUND_TRIPS_MAX) throw new Malformed("the comparison does not end");
    const given = await takeEntries(set, toGive, done);
    const differences = toFetch.splice(-ITEMS_MAX);
    // Questions wait for the differences that are known, which keeps the three lists short.
    const asked = toFetch.length + toGive.length > 0 ? [] : paths.splice(-ITEMS_MAX);
    const request: Request = {
      scope,
      give: given,
      fetch: differences.map(({ key }) => key),
      questions: asked.map((path) => ({ path, digest: set.tree.summary(path).digest })),
    };
    const body = encode(requestCodec, request);
    const replied = await peers.call(to, service, body, { timeoutMs, signal });
    done.bytes += body.length + replied.length;
    const reply = requireProgress(to, request, decode(replyCodec, replied));
    const { fetched, answers } = reply;
    receipt = reply.receipt;

    toFetch.push(...differences.splice(fetched.length));
    const entries = differences.flatMap(({ key }, at) => entryOf(key, fetched[at]?.bytes));
    done.fetched += entries.length;
    done.differences += differences.length;
    done.skipped += reply.skipped + (await mergeAll(set, entries, to));
    for (const { key, theirs } of differences)
      if (set.tree.digestOf(key) !== theirs) toGive.push(key);

    paths.push(...asked.splice(answers.length));
    asked.forEach((path, at) => follow(set.tree, path, answers[at] as Answer, paths, toFetch));
  }
  return { ...done, receipt };
}

/** Packs `entries` into requests that only give. The same requests can go to many members. */
export function requestsToGive(entries: readonly Entry[]): Uint8Array[] {
  const lists: Entry[][] = [];
  let bytes = Infinity;
  for (const entry of entries) {
    if (entry.bytes.length > ENTRY_BYTES_MAX) continue;
    if (bytes >= LIST_BYTES || lists.at(-1)?.length === ITEMS_MAX) {
      lists.push([]);
      bytes = 0;
    }
    lists.at(-1)?.push(entry);
    bytes += entry.key.length + entry.bytes.length;
  }
  return lists.map((each) =>
    encode(requestCodec, { scope: "", give: each, fetch: [], questions: [] }),
  );
}

/** Sends what `requestsToGive` returned. It is `refused` unless the member `to` took all of it. */
export async function give(
  peers: Pick<Peers, "call">,
  to: string,
  service: string,
  requests: readonly Uint8Array[],
): Promise<Receipt> {
  let receipt: Receipt = "refused";
  try {
    for (const request of requests) {
      const body = await peers.call(to, service, request, { timeoutMs: GIVE_TIMEOUT_MS });
      const reply = decode(replyCodec, body);
      receipt = reply.skipped > 0 ? "refused" : reply.receipt;
      if (receipt === "refused") break;
    }
    return receipt;
  } catch {
    return "refused";
  }
}

/** A key that differs, with the other side's digest if it has the key. */
interface Difference {
  readonly key: string;
  readonly theirs: number | undefined;
}

/** Adds what differs below `path` to `paths` or to `differences`. */
function follow(
  tree: MerkleTree,
  path: Path,
  answer: Answer,
  paths: Path[],
  differences: Difference[],
): void {
  if (answer.kind === "branches") {
    if (path.length === DEPTH_MAX) throw new Malformed("a path is too long");
    const branches = DIGITS.map((digit) => path + digit);
    paths.push(...branches.filter((each, at) => tree.summary(each).digest !== answer.digests[at]));
  } else if (answer.kind === "keys") {
    const theirs = new Map(answer.keys.map(({ key, digest }) => [key, digest]));
    for (const { key, digest } of tree.list(path)) {
      if (theirs.get(key) !== digest) differences.push({ key, theirs: theirs.get(key) });
      theirs.delete(key);
    }
    for (const [key, digest] of theirs) differences.push({ key, theirs: digest });
  }
}

function answerSome(tree: MerkleTree, questions: readonly Question[]): Answer[] {
  const answers: Answer[] = [];
  let bytes = 0;
  for (const { path, digest } of questions) {
    if (bytes >= LIST_BYTES) break;
    const mine = tree.summary(path);
    // A caller with the digest 0 has nothing here, so it needs every key.
    const listedMax = digest === 0 ? LISTED_KEYS_MAX : LISTED_KEYS;
    if (mine.digest === digest) {
      answers.push({ kind: "same" });
    } else if (mine.count <= listedMax || path.length === DEPTH_MAX) {
      const keys = tree.list(path).slice(0, LISTED_KEYS_MAX);
      for (const { key } of keys) bytes += key.length + 10;
      answers.push({ kind: "keys", keys });
    } else {
      const digests = DIGITS.map((digit) => tree.summary(path + digit).digest);
      answers.push({ kind: "branches", digests });
    }
  }
  return answers;
}

function requireProgress(to: string, { fetch, questions }: Request, reply: Reply): Reply {
  if (reply.receipt === "refused") {
    const [what, remedy] = ["does not compare this data now", "Try again, or ask another member."];
    throw fail("UNAVAILABLE", { object: `member ${to}`, what, remedy });
  }
  const fits = (asked: number, got: number): boolean => got <= asked && (got > 0 || asked === 0);
  if (fits(fetch.length, reply.fetched.length) && fits(questions.length, reply.answers.length))
    return reply;
  throw new Malformed("the reply does not fit the request");
}

/** Removes as many of `keys` as fit into one request, and returns their entries. */
async function takeEntries(set: Reconcilable, keys: string[], done: Counts): Promise<Entry[]> {
  const taken = keys.splice(-ITEMS_MAX);
  const read = await readSome(set, taken, done);
  keys.push(...taken.splice(read.length));
  const entries = taken.flatMap((key, at) => entryOf(key, read[at]));
  done.sent += entries.length;
  return entries;
}

/** Reads the first of `keys`, and then more until the list is full. */
async function readSome(
  set: Reconcilable,
  keys: readonly string[],
  tally: { skipped: number },
): Promise<(Uint8Array | undefined)[]> {
  const read: (Uint8Array | undefined)[] = [];
  let total = 0;
  while (read.length < keys.length && total < LIST_BYTES) {
    // One read at a time would not end within a request's timeout on a slow storage.
    const batch = keys.slice(read.length, read.length + Math.min(read.length + 1, READS_MAX));
    for (const result of await Promise.allSettled(batch.map(async (key) => await set.read(key)))) {
      if (total >= LIST_BYTES) break;
      const isRead =
        result.status === "fulfilled" && (result.value?.length ?? 0) <= ENTRY_BYTES_MAX;
      if (isRead) total += (keys[read.length] as string).length + (result.value?.length ?? 0);
      else tally.skipped++;
      read.push(isRead ? result.value : undefined);
    }
  }
  return read;
}

/** Returns how many of `entries` were refused. That includes all after the list was full (I3). */
async function mergeAll(
  set: Reconcilable,
  entries: readonly Entry[],
  from: string,
): Promise<number> {
  let total = 0;
  const merges = entries.map(async ({ key, bytes }) => {
    const hasRoom = total < LIST_BYTES && bytes.length <= ENTRY_BYTES_MAX;
    total += key.length + bytes.length;
    if (!hasRoom) throw new Malformed("the list of entries is too large");
    await set.merge(key, bytes, from);
  });
  return (await Promise.allSettled(merges)).filter(({ status }) => status === "rejected").length;
}

function entryOf(key: string, bytes: Uint8Array | undefined): Entry[] {
  return bytes === undefined ? [] : [{ key, bytes }];
}
