/** The errors for a store that cannot be upgraded. */
import { fail, type QuorateError } from "../base/errors.ts";

/** A closed store takes no writes, and its copy would mix two formats. */
export function unfinishedMove(object: string): QuorateError {
  return fail("LAYOUT", {
    object,
    what: "takes part in a move that an earlier release has begun",
    remedy: "Finish or cancel the move with that release. Then open the store that has the data.",
  });
}

export function mayNotUpgrade(object: string, remedy: string): QuorateError {
  const what = "has the data of an earlier release, and this client may not upgrade it";
  return fail("LAYOUT", { object, what, remedy });
}
