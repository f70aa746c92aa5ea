/** `etcdserverpb.KV`: ranges, puts, deletes, transactions, compaction. */
import { REQUEST_BYTES_MAX } from "../../contract/validate.ts";
import { METHODS } from "../../wire/etcd/messages.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import { unary, type Call, type UnaryMethod } from "../grpc/method.ts";
import type { EtcdContext } from "./context.ts";
import { deleteOf, putOf, rangeOf, txnOf } from "./requests.ts";
import { txnMessage } from "./responses.ts";

/** Throws if a write request exceeds the size limit for the log. */
function checkSize({ requestBytes }: Call): void {
  if (requestBytes > REQUEST_BYTES_MAX) throw etcdError("tooLarge");
}

export function kvMethods(context: EtcdContext): readonly (readonly [string, UnaryMethod])[] {
  return [
    unary(METHODS.range, async (message) => {
      const { revision, kvs, more, count } = await context.submit(rangeOf(message));
      return { header: context.header(revision), kvs, more, count };
    }),
    unary(METHODS.put, async (message, call) => {
      const request = putOf(message);
      checkSize(call);
      const { revision, prevKv } = await context.submit(request);
      return { header: context.header(revision), prevKv };
    }),
    unary(METHODS.deleteRange, async (message, call) => {
      const request = deleteOf(message);
      checkSize(call);
      const { revision, deleted, prevKvs } = await context.submit(request);
      return { header: context.header(revision), deleted, prevKvs };
    }),
    unary(METHODS.txn, async (message, call) => {
      const request = txnOf(message);
      checkSize(call);
      const response = await context.submit(request);
      return txnMessage(response, context.header(response.revision));
    }),
    unary(METHODS.compact, async ({ revision, physical }) => {
      const response = await context.submit({ kind: "compact", revision, physical });
      return { header: context.header(response.revision) };
    }),
  ];
}
