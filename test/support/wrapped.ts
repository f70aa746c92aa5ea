/** Changes what a connection sends or receives, to inject a fault or a bug. */
import { fail } from "../../src/base/errors.ts";
import { ConnectionState } from "../../src/contract/connection-state.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";

/** Returns replacements for some methods of `inner`. */
export type Wrap = (inner: Keyspace) => Partial<Pick<Keyspace, "call" | "run" | "watch" | "sql">>;

export function wrapped({ commitment }: OnCommitment, wrap: Wrap = () => ({})): OnCommitment {
  const inner = commitment.keyspace;
  const keyspace: Keyspace = {
    guarantee: inner.guarantee,
    label: inner.label,
    call: (...all) => inner.call(...all),
    run: (...all) => inner.run(...all),
    watch: (...all) => inner.watch(...all),
    status: () => inner.status(),
    observe: (listener) => inner.observe(listener),
    close: () => inner.close(),
    ...wrap(inner),
  };
  return { commitment: { ...commitment, keyspace, state: new ConnectionState() } };
}

export function lostReply(): Error {
  return fail("UNAVAILABLE", { object: "network", what: "lost a message", remedy: "Try again." });
}

/** Runs each procedure, and loses the replies for which `isLost` returns true. */
export function losingReplies(isLost: () => boolean, error: () => Error = lostReply): Wrap {
  return (inner) => ({
    run: async (...all) => {
      const reply = await inner.run(...all);
      if (isLost()) throw error();
      return reply;
    },
  });
}
