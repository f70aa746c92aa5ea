/**
 * `v3lockpb.Lock`: the oldest contender under a name holds the lock for as long as its lease lives.
 *
 * The key layout matches etcd's concurrency package. A lock taken through that package therefore
 * also blocks callers of this service, and vice versa.
 */
import { EMPTY } from "../../base/bytes.ts";
import { LOCK } from "../../wire/etcd/concurrency.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";
import { unary, type UnaryMethod } from "../grpc/method.ts";
import { leaveAndThrow, join, prefixOf, withClientErrors, waitInQueue } from "./contender.ts";
import type { EtcdContext } from "./context.ts";

export function lockMethods(context: EtcdContext): readonly (readonly [string, UnaryMethod])[] {
  return [
    unary(
      LOCK.lock,
      withClientErrors(async ({ name, lease }, { signal }) => {
        const { contender } = await join(context, prefixOf(name), lease, EMPTY);
        try {
          const revision = await waitInQueue(context, contender, signal);
          if (revision === undefined) throw expired();
          return { header: context.header(revision), key: contender.key };
        } catch (error) {
          return await leaveAndThrow(context, contender, error);
        }
      }),
    ),
    unary(
      LOCK.unlock,
      withClientErrors(async ({ key }) => {
        if (key === "") throw etcdError("emptyKey");
        const { revision } = await context.submit({ kind: "deleteRange", key });
        return { header: context.header(revision) };
      }),
    ),
  ];
}

const expired = (): RpcStatus => new RpcStatus(GRPC.unknown, "mutex: session is expired");
