/**
 * Keeps the guarantee of a Redis store current. It inspects the server of each new connection, and
 * again while the connection is in use.
 *
 * Invariants:
 * - I1 The first connection is refused if the server evicts keys, unless its policy is accepted by
 *   name. A later change only lowers the guarantee, so that holders can still finish and release.
 * - I2 An idle client sends nothing.
 * - I3 Each change of the risks is logged once.
 */
import { fail } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { PrimaryConnection, RedisConnect } from "../../base/ports/redis.ts";
import { queryAfter } from "../../base/url-query.ts";
import type { Guarantee, Shortfall } from "../../contract/guarantee.ts";
import {
  evictingPolicy,
  guaranteeOf,
  readFacts,
  risksOf,
  shortfallOf,
  type Risk,
  type ServerFacts,
} from "./inspection.ts";
import type { Locator } from "./locator.ts";
import type { RedisTarget } from "./options.ts";

const INSPECT_EVERY_MS = 5_000;

export class Monitor {
  /** The weakest guarantee until the first connection has opened. */
  guarantee: Guarantee = guaranteeOf(risksOf(new Map(), false), new Map());
  shortfall: Shortfall | undefined;
  readonly #locator: Locator;
  readonly #target: RedisTarget;
  readonly #clock: Clock;
  readonly #warn: (message: string) => void;
  #inspectedAt: number | undefined;

  constructor(locator: Locator, target: RedisTarget, clock: Clock, warn: (text: string) => void) {
    this.#locator = locator;
    this.#target = target;
    this.#clock = clock;
    this.#warn = warn;
  }

  readonly connect: RedisConnect = async (events, signal) => {
    const { connection, facts } = await this.#locator.connect(events, signal);
    if (facts.has("dragonfly_version")) {
      connection.close();
      throw fail("CONFIG", {
        object: this.#target.label,
        what: "is Dragonfly, which cannot run Quorate's scripts",
        remedy: "Use Redis 7 or later, or Valkey.",
      });
    }
    const policy = evictingPolicy(facts);
    const isFirst = this.#inspectedAt === undefined;
    if (isFirst && policy !== undefined && policy !== this.#target.acceptEviction) {
      connection.close();
      throw evictionError(this.#target.label, policy);
    }
    this.#record(facts);
    return this.#inspecting(connection);
  };

  #inspecting(connection: PrimaryConnection): PrimaryConnection {
    return {
      ...connection,
      send: (...command) => {
        const now = this.#clock.monotonicMs();
        if (now - (this.#inspectedAt ?? 0) >= INSPECT_EVERY_MS) {
          this.#inspectedAt = now;
          // If the connection fails, the command fails too, and the next connection is inspected.
          readFacts(connection).then(
            (facts) => this.#record(facts),
            () => {},
          );
        }
        return connection.send(...command);
      },
    };
  }

  #record(facts: ServerFacts): void {
    const { label, route } = this.#target;
    const risks: readonly Risk[] = risksOf(facts, route.sentinel !== undefined);
    const [before, isFirst] = [this.shortfall?.reason, this.#inspectedAt === undefined];
    this.#inspectedAt = this.#clock.monotonicMs();
    this.guarantee = guaranteeOf(risks, facts);
    this.shortfall = shortfallOf(risks);
    const reason = this.shortfall?.reason;
    if (isFirst && !facts.has("maxmemory_policy"))
      this.#warn(`${label} hides its maxmemory-policy. Make sure that it is noeviction.`);
    if (isFirst || reason === before) return;
    const because = reason === undefined ? "" : `, because ${reason}`;
    this.#warn(`${label} has changed. It now provides ${this.guarantee.consistency}${because}.`);
  }
}

function evictionError(object: string, policy: string): Error {
  const query = queryAfter(object, `acceptEviction=${policy}&accept=best-effort`);
  return fail("GUARANTEE", {
    object,
    what: `deletes held locks and accepted jobs when it is full, because maxmemory-policy is ${policy}`,
    remedy: `Set maxmemory-policy noeviction. To accept the loss, add ${query} to the URL, or use connect(redis({ client, acceptEviction: "${policy}" }), { accept: "best-effort" }).`,
  });
}
