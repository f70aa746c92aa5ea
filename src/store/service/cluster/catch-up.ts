/** Makes sure that a member's state is current before it is saved as a backup. */
import { type ErrorCode, fail, QuorateError } from "../../../base/errors.ts";
import { type Clock, sleep } from "../../../base/ports/clock.ts";
import type { AuthShowResponse, Reply } from "../../../contract/requests.ts";
import type { Driver } from "../../driver/api.ts";

const POLL_MS = 10;
const WAIT_MS = 5_000;

/**
 * Resolves when this member has every change of keys and users that was acknowledged before the
 * call. `driver` must forward requests to the leader. Throws a definite error.
 */
export async function catchUp(driver: Driver, clock: Clock): Promise<void> {
  const refused = driver.authorize({ kind: "maintain" });
  if (refused !== undefined) throw new QuorateError(refused);
  const remedy =
    "Bring back a majority of the members, or use another member. To accept old data, run quorate snapshot save --allow-stale.";
  const notCurrent = (code: ErrorCode, reason: string): QuorateError => {
    const what = `may lack acknowledged writes, so no snapshot was taken: ${reason}`;
    return fail(code, { object: driver.label, what, remedy, outcome: "definite" });
  };
  // The leader confirms this read with a majority. It also works in a store that a move has closed.
  const reply = await new Promise<Reply>((resolve) =>
    driver.submit({ kind: "authShow", of: "state" }, undefined, resolve),
  );
  if (!reply.ok)
    throw notCurrent(reply.failure.code, `${reply.failure.object} ${reply.failure.what}`);
  const { revision, authRevision } = reply.response as AuthShowResponse;
  const untilMs = clock.monotonicMs() + WAIT_MS;
  while (driver.status().revision < revision || driver.users.state.revision < authRevision) {
    if (clock.monotonicMs() > untilMs) throw notCurrent("TIMEOUT", "it lags behind the leader");
    await sleep(clock, POLL_MS);
  }
}
