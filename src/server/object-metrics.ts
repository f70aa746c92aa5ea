/**
 * The part of `/metrics` that describes queues, locks and the other objects.
 *
 * Invariants:
 * - I1 Only the leader reads and exports the objects, so a cluster counts each of them once.
 * - I2 A caller sees their names only if it may read every key.
 */
import { embeddedKeyspace } from "../backends/embedded/embedded.ts";
import { REMOTE_GUARANTEE } from "../backends/remote/remote.ts";
import { SYSTEM } from "../contract/auth.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { OPEN_END } from "../contract/requests.ts";
import { hostClock } from "../host/clock.ts";
import { commitmentLayer } from "../sdk/layer.ts";
import { objectsPage } from "../sdk/metrics/objects.ts";
import type { Driver } from "../store/driver/api.ts";
import { asUser } from "../store/service/auth/as-user.ts";
import type { Authenticator } from "../store/service/auth/authenticator.ts";
import { coalesce } from "./coalesce.ts";
import { identifier } from "./http/identify.ts";
import type { Caller } from "./http/status-pages.ts";

/** Like `objectsPage`, but concurrent callers with the same rights share one rendering. */
export function coalescedPage(layer: CommitmentLayer): (showsNames: boolean) => Promise<string> {
  const page = objectsPage(layer);
  const [named, unnamed] = [coalesce(() => page(true)), coalesce(() => page(false))];
  return (showsNames) => (showsNames ? named() : unnamed());
}

export function objectMetrics(
  driver: Driver,
  authenticator: Authenticator,
): (caller: Caller) => Promise<string> {
  const system = asUser(driver, () => SYSTEM);
  const keyspace = embeddedKeyspace({
    driver: system,
    clock: hostClock,
    guarantee: REMOTE_GUARANTEE,
  });
  // Explanations open no session, so nobody sees this identity.
  const identity = { service: "metrics", host: "", pid: 0 };
  const commitment = commitmentLayer(keyspace, { identity, sessionTtlMs: 10_000 });
  let page: ReturnType<typeof coalescedPage> | undefined;

  const mayReadAll = async ({ authorization, client }: Caller): Promise<boolean> => {
    const request = { kind: "range", key: OPEN_END, end: OPEN_END } as const;
    if (!driver.users.state.enabled) return driver.authorize(request) === undefined;
    const identify = await identifier(authenticator, authorization, client);
    return driver.authorize(request, identify()) === undefined;
  };
  return async (caller) => {
    const { leader, memberId } = driver.status();
    // A member that leads again must not show the values of its earlier term.
    page = leader === memberId ? (page ?? coalescedPage(commitment)) : undefined;
    const render = page;
    return (await render?.(await mayReadAll(caller).catch(() => false))) ?? "";
  };
}
