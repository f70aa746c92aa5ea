/** Bugs of a document's compaction. Each changes the transaction of a correct client. */
import type { TxnRequest } from "../../../../src/contract/requests.ts";
import type { Wrap } from "../../../support/wrapped.ts";

function compacting(change: (txn: TxnRequest) => Partial<TxnRequest>): Wrap {
  return (inner) => ({
    call: (request, options) => {
      const txn = request.kind === "txn" ? (request as TxnRequest) : undefined;
      const isCompaction = txn?.compare.some(({ key }) => key.endsWith("/s")) === true;
      return inner.call(isCompaction ? { ...request, ...change(txn) } : request, options);
    },
  });
}

export const overwritesSnapshot = compacting(({ compare }) => ({
  compare: compare.filter(({ key }) => !key.endsWith("/s")),
}));

export const keepsPages = compacting(({ success }) => ({
  success: success.filter((each) => each.kind !== "deleteRange" || !each.key.includes("/p/")),
}));
