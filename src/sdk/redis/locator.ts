/**
 * Finds the primary of a store and connects to it: directly, through Sentinel, or in a Cluster.
 *
 * Invariants:
 * - I1 A connection is returned only if its server does not say that it is a replica.
 * - I2 Several addresses are allowed only for Sentinel and for a Cluster. Otherwise two clients
 *   could use two unrelated servers as one store.
 * - I3 A connection through Sentinel breaks when a Sentinel announces another primary. The old
 *   primary may still accept writes then, which would be lost. An attempt to reach it ends too.
 *
 * Source: the Redis manual, "Sentinel client spec" and "Redis cluster specification".
 */
import { fail } from "../../base/errors.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import {
  RedisError,
  type PrimaryConnection,
  type RedisConnection,
  type RedisEvents,
  type RedisReply,
} from "../../base/ports/redis.ts";
import { hostClock } from "../../host/clock.ts";
import type { NodeOptions, OpenNode } from "../../host/redis-sharing.ts";
import { itemsOf, readFacts, textOf, type ServerFacts } from "./inspection.ts";
import { SentinelWatch, type Subscription } from "./sentinel.ts";
import type { NodeAddress } from "./url.ts";

/** How to reach the servers. */
export interface Route {
  /** One server, or Sentinels, or nodes of a Cluster. */
  readonly seeds: readonly NodeAddress[];
  optionsOf(node: NodeAddress): Promise<NodeOptions>;
  readonly sentinel: ({ readonly name: string } & Pick<Route, "optionsOf">) | undefined;
  /** Maps an address that a server has announced to one that this process can reach. */
  translate(node: NodeAddress): NodeAddress;
}

export interface Primary {
  readonly connection: PrimaryConnection;
  readonly facts: ServerFacts;
}

/** The time that a server gets for the login, and for each question about it. */
const ANSWER_MS = 10_000;
/** The time that a node gets if there are others to ask. */
const SEED_MS = 2_000;
/** How many nodes one attempt asks. The next attempt goes on with the others. */
const TRIES_MAX = 3;
const LEARNED_MAX = 8;
const SWITCHED = "Sentinel has announced another primary";

export class Locator {
  readonly #openNode: OpenNode;
  readonly #route: Route;
  readonly #prefix: string;
  readonly #label: string;
  /** Nodes of the Cluster, in case all seeds are down. The store's own nodes come first. */
  #learned: readonly NodeAddress[] = [];
  /** The position of the node to ask first. It moves past a node that has failed. */
  #first = 0;

  constructor(
    openNode: OpenNode,
    target: { readonly route: Route; readonly prefix: string; readonly label: string },
  ) {
    this.#openNode = openNode;
    this.#route = target.route;
    this.#prefix = target.prefix;
    this.#label = target.label;
  }

  /** Rejects with a `RedisError`, or with CONFIG if the addresses are of the wrong kind. */
  async connect(events: RedisEvents, signal?: AbortSignal): Promise<Primary> {
    const { seeds, sentinel } = this.#route;
    const nodes = [...this.#learned, ...seeds];
    const limitMs = nodes.length > 1 ? SEED_MS : ANSWER_MS;
    const last = this.#first + Math.min(nodes.length, TRIES_MAX) - 1;
    for (let at = this.#first; ; at++) {
      const node = nodes[at % nodes.length] as NodeAddress;
      // The caller hears only of a connection that it has been given.
      let isGiven = false;
      const own: RedisEvents = {
        message: (channel, payload) => events.message(channel, payload),
        broken: () => void (isGiven && events.broken()),
      };
      try {
        const primary = await (sentinel === undefined
          ? this.#direct(node, own, limitMs, signal)
          : this.#throughSentinel(sentinel, node, own, limitMs));
        requirePrimary(primary.connection, primary.facts);
        isGiven = true;
        return primary;
      } catch (error) {
        this.#first = at + 1;
        if (at === last || signal?.aborted === true || !(error instanceof RedisError)) throw error;
      }
    }
  }

  async #inspect(
    node: NodeAddress,
    events: RedisEvents,
    limitMs: number,
    signal?: AbortSignal,
  ): Promise<Primary> {
    const options = await this.#route.optionsOf(node);
    const connection = await this.#openNode(options, events, limitMs, signal);
    const stopListening = onAbort(signal, () => connection.close());
    const asking = orClose(connection, limitMs, () => readFacts(connection));
    const facts = await asking.finally(stopListening);
    const openSubscriber: PrimaryConnection["openSubscriber"] = async (own) => {
      const news = await connection.openBeside(await this.#route.optionsOf(node), own, limitMs);
      // A socket answers no questions after its first subscription.
      requirePrimary(news, await orClose(news, limitMs, () => readFacts(news, Infinity)));
      return news;
    };
    return { connection: { ...connection, openSubscriber }, facts };
  }

  async #direct(
    node: NodeAddress,
    events: RedisEvents,
    limitMs: number,
    signal?: AbortSignal,
  ): Promise<Primary> {
    const { connection, facts } = await this.#inspect(node, events, limitMs, signal);
    const owner = await orClose(connection, limitMs, async () => {
      if (facts.get("cluster_enabled") === "1") return await this.#findOwner(connection, node);
      if (facts.has("sentinel_masters"))
        throw this.#misconfigured("is a Sentinel", "Add ?sentinel=NAME with the primary's name.");
      if (this.#route.seeds.length === 1) return node;
      const remedy = "Give one address, or those of Sentinels with ?sentinel=NAME.";
      throw this.#misconfigured("has several addresses, but is not a Cluster", remedy);
    });
    if (owner.host === node.host && owner.port === node.port) return { connection, facts };
    connection.close();
    return await this.#inspect(owner, events, limitMs, signal);
  }

  async #findOwner(connection: RedisConnection, asked: NodeAddress): Promise<NodeAddress> {
    const [slot, slots] = await Promise.all([
      connection.send("CLUSTER", ["KEYSLOT", this.#prefix]),
      connection.send("CLUSTER", ["SLOTS"]),
    ]);
    const ranges = itemsOf(slots).map(itemsOf);
    const at = Number(slot);
    const own = ranges.find(([from, to]) => Number(from) <= at && at <= Number(to));
    if (own === undefined) throw new RedisError("refused", "CLUSTERDOWN no node has the slot");
    const nodes = [own, ...ranges.filter((each) => each !== own)].flatMap((each) => each.slice(2));
    this.#learned = nodes.slice(0, LEARNED_MAX).map((each) => this.#addressOf(each, asked));
    return this.#addressOf(own[2], asked);
  }

  async #throughSentinel(
    sentinel: NonNullable<Route["sentinel"]>,
    node: NodeAddress,
    events: RedisEvents,
    limitMs: number,
  ): Promise<Primary> {
    const watch = new SentinelWatch({
      name: sentinel.name,
      nodes: this.#route.seeds,
      subscribe: (each, own) => this.#subscribe(sentinel, each, own, limitMs),
    });
    const address = await watch.ask(node);
    const broken = (): void => {
      watch.close();
      events.broken();
    };
    const opening = this.#inspect(address, { ...events, broken }, limitMs, watch.signal);
    const { connection, facts } = await opening.catch((error: unknown) => {
      watch.close();
      throw watch.isStale ? new RedisError("unsent", SWITCHED) : error;
    });
    const close = (cause?: unknown): void => {
      watch.close();
      connection.close(cause);
    };
    watch.onSwitch = () => {
      close();
      events.broken();
    };
    if (!watch.isStale) return { facts, connection: { ...connection, close } };
    close();
    throw new RedisError("unsent", SWITCHED);
  }

  async #subscribe(
    sentinel: NonNullable<Route["sentinel"]>,
    node: NodeAddress,
    events: RedisEvents,
    limitMs: number,
  ): Promise<Subscription> {
    const options = await sentinel.optionsOf(node);
    // This connection stays open, so that the next store finds the subscriber's socket beside it.
    const asked = await this.#openNode(options, { ...events, broken: () => {} }, limitMs);
    const news = await orClose(asked, limitMs, () => asked.openBeside(options, events, limitMs));
    const close = (cause?: unknown): void => {
      for (const each of [asked, news]) each.close(cause);
    };
    return await orClose({ close }, limitMs, async () => {
      await news.send("SUBSCRIBE", ["+switch-master"]);
      const address = await asked.send("SENTINEL", ["get-master-addr-by-name", sentinel.name]);
      if (address === null) throw new RedisError("unsent", `Sentinel knows no ${sentinel.name}`);
      // The caller would not hear of a subscription that has broken meanwhile.
      await news.send("PING", []);
      return { close, primary: this.#addressOf(address, node) };
    });
  }

  /** Reads `[host, port]`. An empty host stands for the host of the node that was asked. */
  #addressOf(reply: RedisReply | undefined, asked: NodeAddress): NodeAddress {
    const [host, port] = itemsOf(reply);
    const number = typeof port === "number" ? port : Number(textOf(port));
    return this.#route.translate({ host: textOf(host) || asked.host, port: number });
  }

  #misconfigured(what: string, remedy: string): Error {
    return fail("CONFIG", { object: this.#label, what, remedy });
  }
}

function requirePrimary(connection: RedisConnection, facts: ServerFacts): void {
  if (facts.get("role") !== "slave") return;
  const error = new RedisError("refused", "READONLY the server is a replica");
  connection.close(error);
  throw error;
}

/** Runs `ask`. Closes the connection if `ask` fails or takes more than `limitMs`. */
export async function orClose<T>(
  connection: Pick<RedisConnection, "close">,
  limitMs: number,
  ask: () => Promise<T>,
): Promise<T> {
  let late: RedisError | undefined;
  const cancel = hostClock.after(limitMs, () =>
    connection.close((late = new RedisError("unsent", `no answer in ${limitMs} ms`))),
  );
  try {
    return await ask();
  } catch (error) {
    // Any other error is about the caller's settings.
    connection.close(error instanceof RedisError ? error : undefined);
    throw late ?? error;
  } finally {
    cancel();
  }
}
