/** Logs and publishes when the backend stops replying, and when it replies again. Logs lost writes. */
import { causeSuffix } from "../contract/connection-errors.ts";
import type { Channels } from "../contract/diagnostics.ts";
import { epochOf } from "../contract/epoch.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { idleClock } from "../host/clock.ts";
import { safeLogger } from "./user-code.ts";

/** A shorter interruption, such as a reconnect or a change of leader, is not logged. */
const OUTAGE_MS = 1_000;

const LOST_WRITES =
  "has lost acknowledged writes in a failover or a restore. The newest jobs may be missing, finished work may run again, and a lock may have had two holders.";

/** `logger` must not throw: see `safeLogger`. */
export function logOutages(
  keyspace: Keyspace,
  logger: CommitmentLayer["logger"],
  channel: Channels["outage"],
): void {
  const publish = (isOver: boolean): void => channel.publish({ backend: keyspace.label, isOver });
  const warn = (message: string): void => logger?.warn(`${keyspace.label} ${message}`);
  let outage: { readonly since: number; readonly cancel: () => void; isLogged?: true } | undefined;
  const onOutage = (): void => {
    if (outage !== undefined) outage.isLogged = true;
    publish(false);
    warn(`is unavailable, so calls wait for it${causeSuffix(keyspace.status().error)}`);
  };
  let epoch = epochOf({ keyspace });
  keyspace.observe((state) => {
    if (epoch !== epochOf({ keyspace }))
      (logger ?? safeLogger(console))?.warn(`${keyspace.label} ${LOST_WRITES}`);
    epoch = epochOf({ keyspace });
    const now = idleClock.monotonicMs();
    if (state === "suspended") {
      outage ??= { since: now, cancel: idleClock.after(OUTAGE_MS, onOutage) };
      return;
    }
    outage?.cancel();
    if (outage?.isLogged === true) publish(true);
    if (state === "connected" && outage?.isLogged === true)
      warn(`is available again after ${Math.round((now - outage.since) / 1_000)} s`);
    outage = undefined;
  });
}
