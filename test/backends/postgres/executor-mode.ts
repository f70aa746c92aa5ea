/**
 * Forces the executor of PostgreSQL or Redis on, off, or to change all the time. QUORATE_EXECUTOR sets
 * the mode for the conformance suites, the fault table of handlers and the tests of this folder.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { NEVER, WHEN_CONTENDED, type RolePolicy } from "../../../src/backends/executor/role.ts";
import { connect, type ConnectOptions, type Quorate } from "../../../src/sdk/index.ts";
import { postgresBackend } from "../../../src/sdk/postgres-backend.ts";
import { redisBackend } from "../../../src/sdk/redis/backend.ts";

export const ALWAYS: RolePolicy = { periodMs: 1_000, claimsAt: 0, resignsBelow: 0 };
const BRIEFLY: RolePolicy = { periodMs: 15, claimsAt: 0, resignsBelow: Infinity };

/** The policy of the tests' clients, and that of an extra client. */
const MODES = {
  default: [WHEN_CONTENDED, undefined],
  on: [NEVER, ALWAYS],
  off: [NEVER, undefined],
  changing: [BRIEFLY, BRIEFLY],
} as const;
export type ExecutorMode = keyof typeof MODES;

export const EXECUTOR_MODE = (process.env["QUORATE_EXECUTOR"] ?? "default") as ExecutorMode;
if (!(EXECUTOR_MODE in MODES))
  throw new Error(`QUORATE_EXECUTOR must be one of ${Object.keys(MODES).join(", ")}`);

export function connectWith(
  policy: RolePolicy,
  url: string,
  options: ConnectOptions = {},
): Promise<Quorate> {
  const backend = url.startsWith("redis")
    ? redisBackend({ url }, {}, { policy })
    : postgresBackend({ url }, true, policy);
  return connect(backend, options);
}

export interface Clients {
  readonly connect: (url: string, options?: ConnectOptions) => Promise<Quorate>;
  /** Closes the extra client. */
  close(): Promise<void>;
}

/** Returns a way to connect in `mode`. The extra client starts with the first one, at `storeUrl`. */
export function clientsIn(mode: ExecutorMode, storeUrl: string): Clients {
  const [policy, extraPolicy] = MODES[mode];
  const closing = new AbortController();
  let extra: Promise<Quorate> | undefined;
  /** A client claims the role only when it has a call. */
  const keepCalling = async (q: Quorate): Promise<void> => {
    while (!closing.signal.aborted) {
      await Promise.all([
        sleep(10),
        q
          .lock("extra client")
          .explain()
          .catch(() => {}),
      ]);
    }
  };
  return {
    connect: async (url, options) => {
      if (extraPolicy !== undefined && extra === undefined)
        void (extra = connectWith(extraPolicy, storeUrl)).then(keepCalling, () => {});
      await extra;
      return await connectWith(policy, url, options);
    },
    close: async () => {
      closing.abort();
      await (await extra)?.close();
    },
  };
}
