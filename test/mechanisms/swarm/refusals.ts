/** The promise about callers without a definition, for the swarms of queues, outboxes and sagas. */
import { QuorateError } from "../../../src/sdk/index.ts";
import type { World } from "./world.ts";

/** Guide: "such a caller must give the value". "Otherwise the call throws `INVALID`." */
export async function checkNeeds(
  world: World,
  part: "key" | "tenant",
  call: Promise<unknown>,
): Promise<void> {
  const error = await call.then(
    () => "accepted",
    (thrown: unknown) => thrown,
  );
  const isRefused = QuorateError.is(error, "INVALID") && error.message.includes(`needs a ${part}`);
  world.check(`needs-${part}`, isRefused, () => String(error));
}
