/** Admits calls without the backend during an outage. */
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/object/lru.ts";
import { decide, type Reply, type TakeRequest } from "./admission.ts";
import type { State } from "./rules.ts";
import type { LimitOptions } from "./policy.ts";
import type { TakeStep } from "./procedures.ts";

const OUTAGE_SHARE = 1 / 10;
const OUTAGE_RETRY_MS = 1_000;

/** Applies the `onOutage` policy to a call. */
export function decideLocally(
  layer: CommitmentLayer,
  onOutage: LimitOptions["onOutage"],
  step: TakeStep & TakeRequest,
): Reply {
  if (onOutage !== "local-share") {
    const ok = onOutage === "open";
    const delayMs = Math.max(step.afterMs ?? 0, ok ? 0 : OUTAGE_RETRY_MS);
    const left = [{ free: 0, resetMs: 0, mark: [] }];
    return { ok, delayMs, refusedBy: 0, taken: 0, blockedMs: 0, left };
  }
  const now = layer.clock.monotonicMs();
  const held = step.keys.map((key) =>
    lru(layer, `limit outage ${layer.prefix}${key}`, { state: [] as State, cost: 1 }),
  );
  // A call that costs more than the local burst raises the burst until the state expires. Lowering
  // the burst sooner would undercount that call.
  const costs = held.map((old) => Math.max(step.cost, (old.state[0] ?? 0) > now ? old.cost : 1));
  const policies = step.policies.map((policy, i) => {
    const burst = Math.max(costs[i] ?? 1, Math.floor(policy.burst * OUTAGE_SHARE));
    const count = policy.count * OUTAGE_SHARE;
    return { ...policy, algorithm: "token-bucket" as const, count, burst };
  });
  const found = held.map(({ state }) => state);
  const { reply, states } = decide(found, { ...step, policies }, now);
  if (states === undefined) return reply;
  for (const [i, each] of held.entries()) {
    each.state = states[i] ?? [];
    each.cost = costs[i] ?? 1;
  }
  return reply;
}
