/** Bugs of a topic's consumers. Each changes the requests of a correct client. */
import type { Bytes } from "../../../../../src/base/bytes.ts";
import type { Keyspace } from "../../../../../src/contract/keyspace.ts";
import * as positions from "../../../../../src/mechanisms/ordering/topic/consumer/positions.ts";
import {
  transact,
  type TransactArgs,
} from "../../../../../src/mechanisms/ordering/topic/consumer/procedures.ts";
import type { Wrap } from "../../../../support/wrapped.ts";

/** Replaces the arguments of each transaction, given the stored position. */
function committing(
  change: (args: TransactArgs, stored: positions.PositionRecord) => Partial<TransactArgs>,
): Wrap {
  const changed = async (inner: Keyspace, args: TransactArgs): Promise<TransactArgs> => {
    const key = (positions.groupKey(args) + args.partition) as Bytes;
    const [kv] = (await inner.call({ kind: "range", key })).kvs;
    return { ...args, ...(kv && change(args, positions.positionRecord.decode(kv))) };
  };
  return (inner) => ({
    run: async (procedure, args, options) => {
      const isCommit = procedure.name === transact.name;
      const sent = isCommit ? await changed(inner, args as TransactArgs) : args;
      return await inner.run(procedure, sent as typeof args, options);
    },
  });
}

export const ignoresToken = committing((_, { token }) => ({ token }));

export const ignoresPosition = committing(({ at }, { position }) => ({
  at: Math.max(at, position),
  from: position,
}));

export const checksOnlyLastEvent = committing(({ at }) => ({ from: at }));
