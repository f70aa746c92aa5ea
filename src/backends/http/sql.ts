/**
 * SQL support for an HTTP client. The client can see the effects of transactions in the server's
 * SQL backend, but it cannot take part in a transaction.
 */
import { QuorateError } from "../../base/errors.ts";
import type { CallOptions, Keyspace } from "../../contract/keyspace.ts";
import type { GuardState, Scope, SqlSupport, Values } from "../../contract/sql.ts";
import { StagedWaiters } from "../staged-waiters.ts";
import type { SqlCall } from "../../wire/http/messages.ts";
import type { HttpOptions } from "./http.ts";

/** Sends one call. A result of null arrives as undefined. */
type Send = (call: SqlCall, options?: CallOptions) => Promise<unknown>;

export function sqlOverHttp(keyspace: Keyspace, options: HttpOptions, send: Send): SqlSupport {
  const waitersUntil = (signal?: AbortSignal, scope?: Scope): StagedWaiters =>
    new StagedWaiters(keyspace, options.clock, "Try again.", async (of, isWanted) => {
      while (isWanted())
        try {
          return void (await send(
            { do: "awaitStaged", of: of && { ...of, scope: of.scope ?? scope } },
            { signal },
          ));
        } catch (error) {
          // Each waiter has a timeout of its own.
          if (!QuorateError.is(error, "TIMEOUT")) throw error;
        }
    });
  const shared = options.callsMax === Infinity ? undefined : waitersUntil();
  return {
    // A call with its own poll sends its scope in the first request, so no request outlives it.
    awaitStaged: (given = {}, of) =>
      shared?.wait(of, given) ??
      waitersUntil(given.signal, of?.scope).wait(of && { ...of, scope: undefined }, given),
    refusals: (of, given) => send({ do: "refusals", of }, given) as Promise<string[]>,
    peek: async (of, keys, given) => {
      const found = (await send({ do: "peek", of, keys }, given)) as Values | undefined;
      return found && { ...found, values: found.values.map((each) => each ?? undefined) };
    },
    guardTable: {
      last: (key, given) => send({ do: "last", key }, given) as Promise<GuardState | undefined>,
      raise: (key, state, given) =>
        send({ do: "raise", key, ...state }, given) as Promise<GuardState>,
      clear: (key, given) => send({ do: "clear", key }, given) as Promise<boolean>,
    },
  };
}
