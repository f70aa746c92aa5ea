/** Creates the Redis backend, for `quorate/redis`, for URLs and for the CLI. */
import { policyFor, type RolePolicy } from "../../backends/executor/role.ts";
import { procedureSet } from "../../contract/procedure.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { loadRedisDriver } from "../../host/redis.ts";
import type { Backend } from "../backend.ts";
import { Locator } from "./locator.ts";
import { Monitor } from "./monitor.ts";
import { redisTarget, type Login, type RedisOptions } from "./options.ts";

/** How the client behaves. An application needs none of this. */
interface Role {
  /** If false, opening the backend throws CONFIG if the store is missing. */
  readonly creates?: boolean;
  /** Says when this client becomes the executor. */
  readonly policy?: RolePolicy;
}

export function redisBackend(
  options: RedisOptions,
  login: Login = {},
  { creates = true, policy = policyFor(process.env) }: Role = {},
): Backend {
  const target = redisTarget(options, login);
  const { label, id, accept, prefix } = target;
  return {
    label,
    id,
    accept,
    foreign: true,
    withLogin: (given) => redisBackend(options, given, { creates, policy }),
    open: async (signal, logger, identity) => {
      const [openNode, { openRedis }, { allProcedures }, { pollerProcedures }] = await Promise.all([
        loadRedisDriver(),
        import("../../backends/redis/redis.ts"),
        import("../../mechanisms/procedures.ts"),
        import("../../backends/deadline-poller.ts"),
      ]);
      const warn = (message: string): void => logger?.warn(message);
      const monitor = new Monitor(new Locator(openNode, target), target, hostClock, warn);
      const clientName = identity
        ? `${identity.service}@${identity.host} (pid ${identity.pid})`
        : "unnamed";
      const given = {
        connect: monitor.connect,
        prefix,
        creates,
        label,
        logger,
        standardError: console,
        policy,
        clientName,
      };
      const ports = { clock: hostClock, entropy: hostEntropy };
      const procedures = procedureSet([...allProcedures, ...pollerProcedures]);
      return await openRedis({ ...given, ...ports, procedures, server: monitor }, signal);
    },
  };
}
