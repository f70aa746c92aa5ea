/**
 * Limits the open watches and event streams of each user or granted namespace. A tenant that reaches
 * the limit takes nothing from the others.
 */
import { text } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { Grant } from "./access.ts";

const WATCHES_MAX = 4_096;

interface Places {
  taken: number;
  hasWarned: boolean;
}

/** For each connection, the prefixes that have an open watch. */
const open = new WeakMap<Keyspace, Map<string, Places>>();
/** Each token of a user has its own connection, so users are counted by name. */
const openByUser = new Map<string, Places>();

/**
 * Counts a watch until `ended` aborts. Throws OVERLOADED. `commitment` must be the layer of the
 * grant itself, because a caller can name any number of namespaces inside it.
 */
export function takePlace(
  { commitment, user }: Pick<Grant, "commitment" | "user">,
  ended: AbortSignal,
): void {
  if (ended.aborted) return;
  const { keyspace, prefix, logger = commitment.standardError } = commitment;
  const byPrefix = open.get(keyspace) ?? new Map<string, Places>();
  open.set(keyspace, byPrefix);
  const [tenants, tenant] = user === undefined ? [byPrefix, prefix] : [openByUser, user];
  const places = tenants.get(tenant) ?? { taken: 0, hasWarned: false };
  tenants.set(tenant, places);
  if (places.taken >= WATCHES_MAX) {
    const what = `has ${WATCHES_MAX} open watches and event streams`;
    const granted = prefix === "" ? "the whole store" : JSON.stringify(text(prefix));
    const who = user === undefined ? `the grant of ${granted}` : `user ${JSON.stringify(user)}`;
    if (!places.hasWarned) logger?.warn(`protocol: ${who} ${what}; more are refused`);
    places.hasWarned = true;
    const object = user === undefined ? "namespace" : who;
    throw fail("OVERLOADED", { object, what, remedy: "Run more instances." });
  }
  places.taken++;
  const giveBack = (): void => void (--places.taken === 0 && tenants.delete(tenant));
  ended.addEventListener("abort", giveBack, { once: true });
}
