/** Defines the mask for redacted values, and restores those values after a person's edit. */
import { fail } from "../../../base/errors.ts";
import { canonicalJson } from "./fingerprint.ts";

export const MASK = "[redacted]";

export function hasMask(value: unknown): boolean {
  return JSON.stringify(value ?? null).includes(MASK);
}

/** Replaces each mask by the stored value at its path. Throws INVALID if the match is unclear. */
export function unmask(edited: unknown, stored: unknown, root = "payload"): unknown {
  let masks = 0;
  const visit = (value: unknown, old: unknown, path: string): unknown => {
    if (value === MASK) return (masks++, old === undefined ? refuse(path) : old);
    if (typeof value === "string" && hasMask(value) && !hasMask(old)) refuse(path);
    if (typeof value !== "object" || value === null) return value;
    const [before, fields] = [
      masks,
      new Map(typeof old === "object" && old ? Object.entries(old) : []),
    ];
    const entries = Object.entries(value).map(
      ([name, each]) => [name, visit(each, fields.get(name), `${path}.${name}`)] as const,
    );
    if (!Array.isArray(value)) return Object.fromEntries(entries);
    // Items that have moved would get each other's hidden values.
    const hasChanged = ([at, each]: (typeof entries)[number]): boolean =>
      canonicalJson(each) !== canonicalJson(fields.get(at) ?? null);
    if (masks > before && (entries.length !== fields.size || entries.filter(hasChanged).length > 1))
      refuse(path);
    return entries.map(([, each]) => each);
  };
  return visit(edited, stored, root);
}

function refuse(object: string): never {
  throw fail("INVALID", {
    object,
    what: `has "${MASK}" where the hidden value is not known`,
    remedy:
      "Enter the real value. Or leave redacted fields in place: in a list that has them, change one item, and add or remove none.",
  });
}
