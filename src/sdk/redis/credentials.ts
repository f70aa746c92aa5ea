/**
 * Gets the login of each new connection.
 *
 * Invariant: no message quotes what the user's function has returned or thrown.
 */
import { fail } from "../../base/errors.ts";
import { hostClock } from "../../host/clock.ts";
import type { NodeOptions } from "../../host/redis-sharing.ts";
import type { ConnectOptions } from "../connect.ts";

/** It is shorter than the default timeout of a call, so that the call can name the cause. */
const ANSWER_MS = 5_000;

/** Returns the options of `ioredis` for `given`. Rejects with UNAUTHENTICATED if a function fails. */
export async function loginOf(
  given: NonNullable<ConnectOptions["credentials"]>,
  object: string,
): Promise<NodeOptions> {
  if (typeof given !== "function") return { username: given.user, password: given.password };
  const failed = (how: string, cause?: unknown): Error => {
    const remedy = `Make it return { user, password } within ${ANSWER_MS} ms. It is called for each new connection.`;
    return fail(
      "UNAUTHENTICATED",
      { object, what: `the credentials function ${how}`, remedy },
      cause,
    );
  };
  let cancel: (() => void) | undefined;
  const late = new Promise<never>((_, reject) => {
    cancel = hostClock.after(ANSWER_MS, () => reject(failed("has not returned in time")));
  });
  const asking = (async () => await given())().catch((error: unknown) => {
    throw failed(`threw ${error instanceof Error ? error.name : "a value"}`, error);
  });
  const { user, password } = (await Promise.race([asking, late]).finally(cancel)) ?? {};
  if (typeof user === "string" && typeof password === "string" && password !== "")
    return { username: user, password };
  throw failed("has returned no user or no password");
}
