/** The method `watch` of a primitive whose explanation is spread over many keys. */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { type Explanation, stateOf } from "./explanation.ts";
import { keepingAlive, pollChanges } from "../object/follow.ts";
import type { PrimitiveObject } from "../object/object.ts";

/** Yields the result of `explain` now and after each change, at most once a second. */
export async function* watchExplanation<E extends Explanation>(
  on: PrimitiveObject,
  options: CallOptions | undefined,
  explain: () => Promise<E>,
): AsyncGenerator<E, void> {
  requireCallOptions(on.object, options, {});
  yield* keepingAlive(on.layer, pollChanges(on, options?.signal, explain, stateOf));
}
