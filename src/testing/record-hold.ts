/**
 * Records in the run's history when locks and leaderships are acquired and released.
 *
 * A release is recorded as `held` only if the caller is still the holder according to its own
 * clock.
 *
 * A failed or refused acquisition is recorded as indefinite (outcome unknown), because other
 * clients may have seen the caller in the queue. The checker therefore does not verify refusals. A
 * refusal can be correct even if the lock appears free, because the release might not have reached
 * the backend yet.
 */
import type { World } from "./world.ts";

/** A held lock or leadership. */
export interface Owned {
  readonly ok?: true | undefined;
  readonly token: number;
  readonly created?: number | undefined;
  readonly signal: AbortSignal;
  remainingMs(): number;
}
interface NotOwned {
  readonly ok: false;
}
type Primitive = "lock" | "election";

/**
 * Acquires `name` with `get`, runs `use`, and releases with `end`. Skips `use` and `end` if the
 * acquisition is refused.
 */
export async function withRecordedHold<G extends Owned | NotOwned>(
  { history }: World,
  {
    process,
    primitive,
    name,
  }: { readonly process: string; readonly primitive: Primitive; readonly name: string },
  get: () => Promise<G>,
  use: (owned: Exclude<G, NotOwned>) => Promise<void>,
  end: (owned: Exclude<G, NotOwned>) => Promise<void>,
): Promise<void> {
  const [take, give] =
    primitive === "lock" ? (["acquire", "release"] as const) : (["campaign", "resign"] as const);
  const op = history?.begin(process, { kind: take, name });
  const failed = (error?: unknown): void => {
    if (op !== undefined) history?.fail(op, error);
  };
  const got = await get().catch((error: unknown) => {
    failed(error);
    throw error;
  });
  if (got.ok === false) return failed();
  const owned = got as Exclude<G, NotOwned>;
  const { token, created: place } = owned;
  if (op !== undefined) history?.answer(op, { token, place });
  try {
    await use(owned);
  } finally {
    const held = !owned.signal.aborted && owned.remainingMs() > 0;
    const releaseOp = history?.begin(process, { kind: give, name, token });
    await end(owned);
    if (releaseOp !== undefined) history?.answer(releaseOp, { held });
  }
}
