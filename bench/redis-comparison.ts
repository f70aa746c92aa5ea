/**
 * Compares `limit`, `once` and `waiting-room` with Redis. A service calls these primitives on every
 * request.
 */
import { compare } from "./compare.ts";
import { runClient } from "./drivers.ts";
import type { BenchOptions } from "./options.ts";
import { requirePrograms } from "./programs.ts";
import type { Row } from "./rows.ts";
import { startQuorate, startRedis } from "./servers.ts";
import { settingOf } from "./conditions.ts";

const PEERS = {
  limit: "rate-limiter-flexible on Redis",
  once: "SET NX, then SET on Redis",
  "waiting-room": "ZADD NX and ZRANK on Redis, without admission or expiry",
} as const;

/** Each round starts a new client, whose code V8 needs this long to optimise on two busy cores. */
const WARM_UP_S = 3;

export async function requestsBench(
  bench: keyof typeof PEERS,
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  requirePrograms(["redis-server"]);
  const ours = await startQuorate();
  const peer = await startRedis();
  const labels = {
    ...{ bench, driver: "sdk", peerName: PEERS[bench] },
    setting: settingOf(options, {
      flushesFrom: "Quorate's log writes (O_DSYNC); Redis has no flush counter",
    }),
    note: "Redis with appendfsync always: both servers flush before they reply",
  };
  try {
    for (const inFlight of options.inFlight) {
      const shape = { inFlight, warmUpS: WARM_UP_S, seconds: options.seconds };
      const us = { server: ours, run: () => runClient("native", ours, bench, shape) };
      const them = { server: peer, run: () => runClient("redis", peer, bench, shape) };
      report(await compare(us, them, shape, labels));
    }
  } finally {
    await ours.remove();
    await peer.remove();
  }
}
