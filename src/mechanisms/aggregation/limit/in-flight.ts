/**
 * Limits the requests that waits have in flight. Thousands of them would delay all other calls of the
 * connection until those are refused. A wait can stay in this process instead.
 */
import { Limiter } from "../../../base/limiter.ts";
import type { CallOptions, Keyspace } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";

/** The waits of one key or group fill a batch, and leave as many slots to the others. */
const [PER_KEY, PER_NAMESPACE] = [128, 256];

const LIMITERS = new WeakMap<Keyspace, Map<string, Limiter>>();

/** Runs `ask` when it has a slot, when `signal` aborts, or when the wait has no time left. */
export function askInOrder<T>(
  { keyspace, prefix, clock }: CommitmentLayer,
  key: string,
  { signal, timeoutMs, leftMs }: CallOptions & { readonly leftMs: () => number },
  ask: () => Promise<T>,
): Promise<T> {
  // On an edge runtime, a call must not depend on another call.
  if (keyspace.spansRequests === true) return ask();
  const all = LIMITERS.get(keyspace) ?? new Map<string, Limiter>();
  LIMITERS.set(keyspace, all);
  const inSlot = async (name: string, slots: number, work: () => Promise<T>): Promise<T> => {
    const limiter = all.get(name) ?? new Limiter(slots, clock);
    all.set(name, limiter);
    const isFree = limiter.length < slots && signal?.aborted !== true;
    const acquiring = limiter.acquire({ signal, timeoutMs: leftMs() });
    // Use a free slot at once, so that the request comes before the caller's next one.
    const hasSlot = isFree || (await acquiring);
    try {
      return await work();
    } finally {
      if (hasSlot) limiter.release();
      if (all.get(name)?.length === 0) all.delete(name);
    }
  };
  // During an outage, waits with a long `timeoutMs` must not hold up those with a short one.
  return inSlot(prefix + key, PER_KEY, () => inSlot(`${prefix} ${timeoutMs}`, PER_NAMESPACE, ask));
}
