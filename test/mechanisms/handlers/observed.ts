/** Lets a test observe and disturb the calls of one connection. */
import { fail } from "../../../src/base/errors.ts";
import { ConnectionState } from "../../../src/contract/connection-state.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import type { Quorate } from "../../../src/sdk/index.ts";

interface State {
  isAway: boolean;
  readonly lines: string[];
  /** Runs around each procedure call, given its arguments as JSON. */
  around: (args: string, call: () => Promise<unknown>) => Promise<unknown>;
}

export function withMethods(keyspace: Keyspace, methods: Partial<Keyspace>): Keyspace {
  return new Proxy(keyspace, {
    get: (target, name): unknown => {
      const found: unknown = Reflect.get(name in methods ? methods : target, name);
      return typeof found === "function" ? found.bind(target) : found;
    },
  });
}

/** Returns a view of `q` that records log lines, and whose procedures fail while `isAway` is set. */
export function observed(
  { commitment }: Quorate,
  logTo: "logger" | "standardError" = "logger",
): { readonly on: OnCommitment; readonly state: State } {
  const state: State = { isAway: false, lines: [], around: (_args, call) => call() };
  const run: Keyspace["run"] = async (...given) => {
    if (state.isAway) throw fail("UNAVAILABLE", { object: "test", what: "is away", remedy: "" });
    const call = (): Promise<unknown> => commitment.keyspace.run(...given);
    return (await state.around(JSON.stringify(given[1]), call)) as never;
  };
  const keyspace = withMethods(commitment.keyspace, { run });
  const log = { warn: (line: string) => void state.lines.push(line) };
  const on: OnCommitment = {
    commitment: { ...commitment, keyspace, state: new ConnectionState(), [logTo]: log },
  };
  return { on, state };
}
