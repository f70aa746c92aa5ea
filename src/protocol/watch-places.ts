/**
 * Limits the open watches and event streams of each granted namespace. A tenant that reaches the
 * limit takes nothing from the others.
 */
import { text } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";

const WATCHES_MAX = 4_096;

interface Places {
  taken: number;
  hasWarned: boolean;
}

/** For each connection, the prefixes that have an open watch. */
const open = new WeakMap<Keyspace, Map<string, Places>>();

/**
 * Counts a watch until `ended` aborts. Throws OVERLOADED. `granted` must be the layer of the grant
 * itself, because a caller can name any number of namespaces inside it.
 */
export function takePlace(granted: CommitmentLayer, ended: AbortSignal): void {
  if (ended.aborted) return;
  const { keyspace, prefix, logger = granted.standardError } = granted;
  const byPrefix = open.get(keyspace) ?? new Map<string, Places>();
  const places = byPrefix.get(prefix) ?? { taken: 0, hasWarned: false };
  open.set(keyspace, byPrefix.set(prefix, places));
  if (places.taken >= WATCHES_MAX) {
    const what = `has ${WATCHES_MAX} open watches and event streams`;
    const who = prefix === "" ? "the whole store" : JSON.stringify(text(prefix));
    if (!places.hasWarned) logger?.warn(`protocol: the grant of ${who} ${what}; more are refused`);
    places.hasWarned = true;
    throw fail("OVERLOADED", { object: "namespace", what, remedy: "Run more instances." });
  }
  places.taken++;
  const giveBack = (): void => void (--places.taken === 0 && byPrefix.delete(prefix));
  ended.addEventListener("abort", giveBack, { once: true });
}
