/**
 * `etcdserverpb.Lease`, with TTLs in whole seconds. For a lease that no longer exists, KeepAlive
 * returns a TTL of 0 and TimeToLive returns -1. Neither fails.
 */
import { METHODS, type LeaseId, type LeaseKeepAliveResponse } from "../../wire/etcd/messages.ts";
import { statusOf } from "../grpc/etcd-statuses.ts";
import {
  stream,
  unary,
  type Incoming,
  type Outgoing,
  type StreamMethod,
  type UnaryMethod,
} from "../grpc/method.ts";
import type { EtcdContext } from "./context.ts";

/** Rounds down, so that a client never overestimates the remaining time. */
function toSeconds(ms: number): number {
  return Math.floor(ms / 1_000);
}

export function leaseMethods(
  context: EtcdContext,
): readonly (readonly [string, UnaryMethod | StreamMethod])[] {
  return [
    unary(METHODS.leaseGrant, async ({ ttl, id }) => {
      const granted = await context.submit({ kind: "leaseGrant", id, ttlMs: ttl * 1_000 });
      const header = context.header(granted.revision);
      return { header, id: granted.id, ttl: toSeconds(granted.ttlMs) };
    }),
    unary(METHODS.leaseRevoke, async ({ id }) => {
      const { revision } = await context.submit({ kind: "leaseRevoke", id });
      return { header: context.header(revision) };
    }),
    stream(METHODS.leaseKeepAlive, (outgoing) => keepAlive(context, outgoing)),
    unary(METHODS.leaseTimeToLive, async ({ id, keys }) => {
      const found = await context.submit({ kind: "leaseTimeToLive", id, keys });
      return {
        header: context.header(found.revision),
        id,
        ttl: found.ttlMs < 0 ? -1 : toSeconds(found.ttlMs),
        grantedTtl: toSeconds(found.grantedTtlMs),
        keys: found.keys,
      };
    }),
    unary(METHODS.leaseLeases, async () => {
      const { revision, ids } = await context.submit({ kind: "leases" });
      return { header: context.header(revision), leases: ids.map((id) => ({ id })) };
    }),
  ];
}

function keepAlive(
  context: EtcdContext,
  outgoing: Outgoing<LeaseKeepAliveResponse>,
): Incoming<LeaseId> {
  let inFlight = 0;
  let finished = false;
  const endIfDone = (): void => {
    if (finished && inFlight === 0) outgoing.end();
  };
  return {
    received: ({ id }) => {
      inFlight++;
      context.submit({ kind: "leaseKeepAlive", id }).then(
        ({ revision, ttlMs }) => {
          outgoing.send({ header: context.header(revision), id, ttl: toSeconds(ttlMs) });
          inFlight--;
          endIfDone();
        },
        (error: unknown) => outgoing.end(statusOf(error)),
      );
    },
    finished: () => {
      finished = true;
      endIfDone();
    },
    drained: () => {},
    closed: () => {},
  };
}
