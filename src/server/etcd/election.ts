/**
 * `v3electionpb.Election`: the oldest candidate under a name is the leader, and publishes a value
 * in its key.
 *
 * Differences from etcd:
 * - A waiting candidate whose key is deleted gets "not leader". etcd makes it the leader.
 * - An observer keeps running even if a compaction makes it miss events.
 */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { hasMissedEvents } from "../../contract/keyspace.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { ELECTION, type LeaderKey, type LeaderResponse } from "../../wire/etcd/concurrency.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";
import type { Init } from "../../wire/protobuf.ts";
import { unary, type StreamMethod, type UnaryMethod } from "../grpc/method.ts";
import { serverStream } from "../grpc/server-stream.ts";
import {
  waitForPut,
  leaveAndThrow,
  join,
  leave,
  findOldest,
  prefixOf,
  withClientErrors,
  waitInQueue,
  createdAt,
  type Contender,
} from "./contender.ts";
import type { EtcdContext } from "./context.ts";

const notLeader = (): RpcStatus => new RpcStatus(GRPC.unknown, "election: not leader");
const noLeader = (): RpcStatus => new RpcStatus(GRPC.unknown, "election: no leader");

function contenderOf(leader: LeaderKey | undefined): Contender {
  if (leader === undefined) throw new RpcStatus(GRPC.unknown, '"leader" field must be provided');
  const { name, key, lease, rev } = leader;
  if (key === "") throw etcdError("emptyKey");
  return { prefix: prefixOf(name), key, lease, created: rev };
}

export function electionMethods(
  context: EtcdContext,
): readonly (readonly [string, UnaryMethod | StreamMethod])[] {
  return [
    unary(
      ELECTION.campaign,
      withClientErrors(async ({ name, lease, value }, { signal }) => {
        const { contender, revision, before } = await join(context, prefixOf(name), lease, value);
        try {
          if (before !== undefined && before.value !== value)
            await proclaim(context, contender, value);
          if ((await waitInQueue(context, contender, signal)) === undefined) throw notLeader();
        } catch (error) {
          return await leaveAndThrow(context, contender, error);
        }
        const { key, created: rev } = contender;
        const leader = { name, key, rev, lease: contender.lease };
        return { header: context.header(revision), leader };
      }),
    ),
    unary(
      ELECTION.proclaim,
      withClientErrors(async ({ leader, value }) => {
        const revision = await proclaim(context, contenderOf(leader), value);
        return { header: context.header(revision) };
      }),
    ),
    unary(
      ELECTION.resign,
      withClientErrors(async ({ leader }) => {
        const revision = await leave(context, contenderOf(leader));
        return { header: context.header(revision) };
      }),
    ),
    unary(
      ELECTION.leader,
      withClientErrors(async ({ name }) => {
        const { kv, revision } = await findOldest(context, prefixOf(name));
        if (kv === undefined) throw noLeader();
        return { header: context.header(revision), kv };
      }),
    ),
    serverStream(ELECTION.observe, ({ name }, send, signal) =>
      observe(context, prefixOf(name), send, signal),
    ),
  ];
}

async function proclaim(
  context: EtcdContext,
  { key, created, lease }: Contender,
  value: Bytes,
): Promise<number> {
  const { succeeded, revision } = await context.submit({
    kind: "txn",
    compare: [createdAt(key, created)],
    success: [{ kind: "put", key, value, lease }],
    failure: [],
  });
  if (!succeeded) throw notLeader();
  return revision;
}

type SendLeader = (message: Init<LeaderResponse>) => Promise<void>;

/** Streams the current leader and each value it proclaims, until the call ends. */
async function observe(
  context: EtcdContext,
  prefix: Bytes,
  send: SendLeader,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      const found = await findOldest(context, prefix);
      const from = found.revision + 1;
      const kv = found.kv ?? (await waitForPut(context, prefix, from, signal));
      if (kv === undefined) continue;
      const revision = found.kv === undefined ? kv.modRevision : found.revision;
      await send({ header: context.header(revision), kv });
      await follow(context, kv, revision + 1, send, signal);
    } catch (error) {
      // If the watch missed events, read the current leader again and continue from there.
      if (!QuorateError.is(error) || !hasMissedEvents(error.failure)) throw error;
    }
  }
}

/** Streams the leader's values until its key is deleted. */
async function follow(
  context: EtcdContext,
  { key }: KeyValue,
  from: number,
  send: SendLeader,
  signal: AbortSignal,
): Promise<void> {
  for await (const { events, revision } of context.watch({ key, startRevision: from }, signal)) {
    for (const { kind, kv } of events) {
      if (kind === "delete") return;
      await send({ header: context.header(revision), kv });
    }
  }
}
