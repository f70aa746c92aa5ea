/**
 * The inputs of the authorisation matrix: key ranges and permission sets. The ranges have every
 * kind of boundary. The permission sets cover the ranges or narrowly miss them. An oracle computes
 * the expected decision by checking keys one by one.
 *
 * The oracle checks only each range boundary and the key just above it. That is enough, because any
 * gap in the permissions starts at one of those keys.
 */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { KeyRange, Permission } from "../../../src/contract/auth.ts";
import { OPEN_END } from "../../../src/contract/requests.ts";
import { contains } from "../keyspace/auth-model.ts";

const b = (text: string): Bytes => text as Bytes;
const EDGES = ["\0", "a", "a\0", "a\u00ff", "ab", "b", "c", "\u00ff"].map(b);
/** The range boundaries, and the key just above each boundary. */
export const KEYS: readonly Bytes[] = [...new Set(EDGES.flatMap((key) => [key, b(`${key}\0`)]))];

/** The ranges that the requests access. */
export const RANGES: readonly (KeyRange & { readonly name: string })[] = [
  { name: "a single key", key: b("a") },
  { name: "the successor of that key", key: b("a\0") },
  { name: "a key within the prefix", key: b("ab") },
  { name: "the end of the prefix as a key", key: b("b") },
  { name: "the smallest key", key: b("\0") },
  { name: "the greatest byte", key: b("\u00ff") },
  { name: "a single key as a range", key: b("a"), end: b("a\0") },
  { name: "a prefix", key: b("a"), end: b("b") },
  { name: "a prefix and the next key", key: b("a"), end: b("b\0") },
  { name: "two prefixes", key: b("a"), end: b("c") },
  { name: "all keys below a key", key: b("\0"), end: b("b") },
  { name: "an open-ended range", key: b("a"), end: OPEN_END },
  { name: "an open-ended range after the prefix", key: b("b"), end: OPEN_END },
  { name: "every key", key: b("\0"), end: OPEN_END },
  { name: "an inverted range", key: b("b"), end: b("a") },
  { name: "an empty range", key: b("a"), end: b("a") },
];

interface Grant {
  readonly name: string;
  /** The permissions of each role. */
  readonly roles: readonly (readonly Permission[])[];
}

type Access = Permission["access"];
const permission = (access: Access, key: string, end?: string): Permission => ({
  access,
  key: b(key),
  ...(end === undefined ? {} : { end: b(end) }),
});

function grantsFor(access: Access): readonly Grant[] {
  const own = (key: string, end?: string): Permission => permission(access, key, end);
  return [
    { name: "a single key", roles: [[own("a")]] },
    { name: "a prefix", roles: [[own("a", "b")]] },
    { name: "a single key as a range", roles: [[own("a", "a\0")]] },
    { name: "two prefixes that touch", roles: [[own("a", "b"), own("b", "c")]] },
    { name: "two prefixes of two roles", roles: [[own("a", "b")], [own("b", "c")]] },
    { name: "a key and the range above it", roles: [[own("a"), own("a\0", "b")]] },
    { name: "a key and a range with a gap", roles: [[own("a"), own("a\0\0", "b")]] },
    { name: "ranges that overlap", roles: [[own("a", "ab"), own("a\0", "c")]] },
    { name: "all from a key on", roles: [[own("a", "\0")]] },
    { name: "all below and all above", roles: [[own("\0", "a")], [own("a", "\0")]] },
    { name: "all but one key", roles: [[own("\0", "a"), own("a\0", "\0")]] },
    { name: "every key", roles: [[own("\0", "\0")]] },
  ].map((shape) => ({ ...shape, name: `${access} of ${shape.name}` }));
}

export const GRANTS: readonly Grant[] = [
  { name: "no role", roles: [] },
  { name: "a role without permissions", roles: [[]] },
  ...(["read", "write", "readwrite"] as const).flatMap(grantsFor),
  {
    name: "read of a prefix, write of the next",
    roles: [[permission("read", "a", "b"), permission("write", "b", "c")]],
  },
  {
    name: "read of all, write of a prefix, by two roles",
    roles: [[permission("read", "\0", "\0")], [permission("write", "a", "b")]],
  },
];

/**
 * Returns the keys that a user needs permission for in order to access `range`. For an empty range,
 * that is the start key.
 */
export function keysOf(range: KeyRange): readonly Bytes[] {
  const found = KEYS.filter((key) => contains(range, key));
  const own = contains(range, range.key) && !found.includes(range.key) ? [range.key] : [];
  return found.length + own.length > 0 ? [...found, ...own] : [range.key];
}

/** Reports whether the permissions allow `access` to all of `keys`. */
export function isPermitted(
  { roles }: Grant,
  access: "read" | "write",
  keys: readonly Bytes[],
): boolean {
  const granted = roles
    .flat()
    .filter((each) => each.access === access || each.access === "readwrite");
  return keys.every((key) => granted.some((each) => contains(each, key)));
}
