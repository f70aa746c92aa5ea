/**
 * Distinguishes the two ways to create a handle: from a definition, or from a name with options.
 */
import { fail } from "../../../base/errors.ts";

/**
 * Reports whether `given` is a definition of this kind. Throws INVALID if a definition is combined
 * with `options`.
 */
export function isDefinition(kind: string, given: unknown, options: unknown): boolean {
  const definition = given as { readonly kind?: unknown; readonly name: string } | undefined;
  if (definition?.kind !== kind) return false;
  if (options === undefined) return true;
  throw fail("INVALID", {
    object: `${kind} ${definition.name}`,
    what: "was given both a definition and options",
    remedy: `Move the options into define.${kind}(name, options).`,
  });
}
