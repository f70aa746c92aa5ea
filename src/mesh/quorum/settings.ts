/** Checks the options of a quorum store and of its calls, and applies their defaults. */
import { fail } from "../../base/errors.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { TIMEOUT_MS, type CallOptions } from "../../contract/keyspace.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import { YEAR_MS } from "../../mechanisms/kit/values/arguments.ts";
import { invalid, requireInteger } from "../../structures/arguments.ts";
import { parseNames } from "../../structures/assignment/nodes.ts";
import type { QuorumOptions, QuorumStoreOptions } from "./api.ts";
import { REPLICAS_MAX, TIMEOUT_MS_MAX, type Quorum } from "./messages.ts";
import { Placement } from "./placement.ts";
import type { UpkeepSettings } from "./upkeep.ts";
import type { ValueOptions } from "./values.ts";

const KEEP_DELETED_MS = 10 * 86_400_000;
const ANTI_ENTROPY_MS = 5_000;

interface Quorums {
  readonly r: number;
  readonly w: number;
  readonly quorum: "strict" | "sloppy";
}

export interface Settings extends Quorums, UpkeepSettings {
  readonly object: string;
  readonly placement: Placement;
  readonly storage: OnCommitment | undefined;
}

export function parseSettings(
  object: string,
  me: string,
  options: QuorumStoreOptions & ValueOptions,
): Settings {
  requireKnownOptions(object, options, {
    replicas: true,
    storage: true,
    n: true,
    r: true,
    w: true,
    quorum: true,
    keepDeletedMs: true,
    antiEntropyMs: true,
    schema: true,
    merge: true,
    crdt: true,
  });
  const { storage, keepDeletedMs = KEEP_DELETED_MS, antiEntropyMs = ANTI_ENTROPY_MS } = options;
  if (!Array.isArray(options.replicas))
    throw invalid(object, "replicas", options.replicas, "the names of the members that hold data");
  requireInteger(object, "the number of replicas", options.replicas.length, 1, REPLICAS_MAX);
  const replicas = parseNames(object, options.replicas);
  const n = requireInteger(
    object,
    "n",
    options.n ?? Math.min(3, replicas.length),
    1,
    replicas.length,
  );
  const connection = 'a connection of its own, such as await connect("file:./data")';
  if (storage === undefined && replicas.includes(me)) {
    const what = `has no storage, although ${me} is one of its replicas`;
    throw fail("INVALID", { object, what, remedy: `Give each replica ${connection}.` });
  }
  if (storage !== undefined && storage?.commitment === undefined)
    throw invalid(object, "storage", storage, connection);
  const majority = Math.floor(n / 2) + 1;
  return {
    ...parseQuorums(object, n, options, { r: majority, w: majority, quorum: "strict" }),
    object,
    placement: new Placement(replicas, n),
    storage,
    keepDeletedMs: requireInteger(object, "keepDeletedMs", keepDeletedMs, 1_000, 100 * YEAR_MS),
    antiEntropyMs: requireInteger(object, "antiEntropyMs", antiEntropyMs, 10, 86_400_000),
  };
}

/** Returns the quorum of one read (`r`) or write (`w`). */
export function quorumOf(
  settings: Settings,
  size: "r" | "w",
  options: QuorumOptions & CallOptions,
): Quorum {
  const quorums = parseQuorums(settings.object, settings.placement.n, options, settings);
  const timeoutMs = Math.min(options.timeoutMs ?? TIMEOUT_MS, TIMEOUT_MS_MAX);
  return { size: quorums[size], isSloppy: quorums.quorum === "sloppy", timeoutMs };
}

function parseQuorums(object: string, n: number, given: QuorumOptions, usual: Quorums): Quorums {
  const { r = usual.r, w = usual.w, quorum = usual.quorum } = given;
  if (quorum !== "strict" && quorum !== "sloppy")
    throw invalid(object, "quorum", quorum, '"strict" or "sloppy"');
  return {
    r: requireInteger(object, "r", r, 1, n),
    w: requireInteger(object, "w", w, 1, n),
    quorum,
  };
}
