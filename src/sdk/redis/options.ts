/**
 * Validates the options of `redis()`, and turns a URL or a client into a route to the server. Does
 * no I/O.
 *
 * Invariants:
 * - I1 The user's client is only read. Its options are read again for each connection, so a
 *   password that the user has replaced takes effect.
 * - I2 All keys of a store begin with `prefix`, which has a hash tag. They are thus in one slot.
 */
import { isIP } from "node:net";
import { fail } from "../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../contract/call-options.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import { hostSha256 } from "../../host/digest.ts";
import type { NodeOptions } from "../../host/redis-sharing.ts";
import { acceptingNames, loadTlsOptions } from "../../host/tls-network.ts";
import { fingerprint } from "../../mechanisms/kit/values/fingerprint.ts";
import { acceptedIn, redactUrl } from "../address.ts";
import type { ConnectOptions } from "../connect.ts";
import { loginOf } from "./credentials.ts";
import type { Route } from "./locator.ts";
import { isRedisUrl, parseRedisUrl, REDIS_PORT, SENTINEL_PORT, type NodeAddress } from "./url.ts";

/** A `Redis` or a `Cluster` of `ioredis` 5 or 6. */
export interface RedisClient {
  readonly options: object;
  readonly isCluster: boolean;
}

/** Options for `redis()`. Set either `client` or `url`. */
export interface RedisOptions {
  /**
   * Your own `ioredis` client: for one server, for Sentinel or for a Cluster. Quorate opens its own
   * connections with the client's addresses, login, TLS options and `keyPrefix`. It never uses,
   * changes or closes the client.
   */
  readonly client?: RedisClient | undefined;
  /** `redis://` or `rediss://`. The other options can also be parameters of the URL. */
  readonly url?: string | undefined;
  /** Tells apart several stores on one server. Default: `quorate`. */
  readonly store?: string | undefined;
  /**
   * Allows a server with this `maxmemory-policy`, such as `allkeys-lru`. When it is full, it may
   * delete held locks and accepted jobs.
   */
  readonly acceptEviction?: string | undefined;
}

/** The options of `connect` that say how to reach Redis. */
export type Login = Pick<ConnectOptions, "tls" | "credentials">;

export interface RedisTarget {
  readonly label: string;
  /** See `Backend.id`. */
  readonly id: string;
  readonly prefix: string;
  readonly route: Route;
  readonly accept: Guarantee["consistency"] | undefined;
  readonly acceptEviction: string | undefined;
}

/** What a URL and a client have in common. */
interface Source extends Pick<RedisOptions, "store" | "acceptEviction"> {
  readonly url: string;
  readonly keyPrefix: string | undefined;
  readonly route: Route;
}

/** The options of `ioredis` that are not simply passed on. */
interface ClientOptions extends NodeOptions, Partial<NodeAddress> {
  readonly path?: string;
  readonly db?: number;
  readonly keyPrefix?: string;
  readonly name?: string;
  readonly sentinels?: readonly Partial<NodeAddress>[] | null;
  readonly redisOptions?: ClientOptions;
  readonly natMap?:
    | Readonly<Record<string, NodeAddress>>
    | ((address: string) => NodeAddress | null)
    | null;
}

const OBJECT = "backend redis";
const DEFAULT_STORE = "quorate";

/** Throws INVALID for an invalid option, and CONFIG for a malformed URL. */
export function redisTarget(options: RedisOptions = {}, login: Login = {}): RedisTarget {
  const known = { client: true, url: true, store: true, acceptEviction: true } as const;
  requireNoMisplacedValue(options);
  requireKnownOptions(OBJECT, options, known);
  const source = sourceOf(options, login);
  const { store = source.store ?? DEFAULT_STORE, acceptEviction = source.acceptEviction } = options;
  if (typeof store !== "string" || !/^[\w.-]{1,64}$/.test(store))
    throw invalid(`store is ${formatValue(store)}`, "Give up to 64 letters, digits, _, . and -.");
  // Hosted services have policies of their own, such as optimistic-volatile.
  if (!/^[a-z]+(-[a-z]+)+$/.test(acceptEviction ?? "allkeys-lru"))
    throw invalid(`acceptEviction is ${formatValue(acceptEviction)}`, "Name a maxmemory-policy.");
  const { url, keyPrefix = "" } = source;
  // If the first braces of a key are empty, a Cluster hashes the whole key.
  if (/^[^{]*\{\}/.test(keyPrefix))
    throw invalid(`keyPrefix ${keyPrefix} has an empty hash tag`, "Remove the braces.");
  const query = Object.entries({
    sentinel: source.route.sentinel?.name,
    keyPrefix,
    store: store === DEFAULT_STORE ? "" : store,
  }).flatMap(([name, value]) => (value ? [`${name}=${value}`] : []));
  const label = redactUrl(url) + (query.length === 0 ? "" : `?${query.join("&")}`);
  const id = fingerprint([url, label, acceptEviction ?? ""], hostSha256);
  const optionsOf: Route["optionsOf"] = async (node) => ({
    ...(await source.route.optionsOf(node)),
    ...(login.credentials && (await loginOf(login.credentials, label))),
  });
  const route = { ...source.route, optionsOf };
  const prefix = `${keyPrefix}{${store}}:`;
  return { label, id, prefix, route, accept: acceptedIn(url), acceptEviction };
}

/** Explains two likely mistakes, which would otherwise count as unknown options. */
function requireNoMisplacedValue(options: unknown): void {
  const { isCluster, accept } = (options ?? {}) as Readonly<Record<string, unknown>>;
  if (isCluster !== undefined)
    throw invalid("was given a client as its options", "Use redis({ client }).");
  if (accept !== undefined)
    throw invalid("has no option accept", "Use connect(redis({ client }), { accept }).");
}

function sourceOf({ client, url }: RedisOptions, login: Login): Source {
  if (client === undefined && typeof url === "string" && isRedisUrl(url)) return ofUrl(url, login);
  if (client !== undefined && login.tls !== undefined)
    throw invalid(
      "takes its TLS options from the client",
      "Give tls to the client, not to connect.",
    );
  if (url === undefined && typeof client?.isCluster === "boolean") return ofClient(client);
  const remedy = 'Give { client } with a client of ioredis, or { url: "redis://HOST:PORT" }.';
  throw invalid("needs either a client or a url", remedy);
}

function ofUrl(url: string, login: Login): Source {
  const { isTls, nodes, credentials, db, parameters } = parseRedisUrl(url);
  const { sentinel: name, sentinelPassword, family, keyPrefix, store, acceptEviction } = parameters;
  const { user, password } = credentials ?? {};
  const names = nodes.map(({ host }) => host).filter((host) => isIP(host) === 0);
  // A hosted Cluster may announce IP addresses that its certificate does not list.
  const tlsFor = async (host: string): Promise<NodeOptions> => ({
    ...(await loadTlsOptions(login.tls ?? {}, host)),
    ...(isIP(host) !== 0 &&
      login.tls?.serverName === undefined && { checkServerIdentity: acceptingNames(names) }),
  });
  const reach = async (node: NodeAddress): Promise<NodeOptions> => {
    const tls = isTls || login.tls !== undefined ? await tlsFor(node.host) : undefined;
    return { ...node, tls, family: Number(family ?? 0) };
  };
  const sentinelOptions = async (node: NodeAddress): Promise<NodeOptions> => ({
    ...(await reach(node)),
    password: sentinelPassword,
  });
  const route: Route = {
    seeds: nodes,
    optionsOf: async (node) => ({ ...(await reach(node)), username: user, password, db }),
    sentinel: name === undefined ? undefined : { name, optionsOf: sentinelOptions },
    translate: (node) => node,
  };
  return { url, keyPrefix, store, acceptEviction, route };
}

function ofClient(client: RedisClient): Source {
  const all = client.options as ClientOptions;
  const given = (): ClientOptions => (client.isCluster ? (all.redisOptions ?? {}) : all);
  const { sentinels, name = "", db, path, username } = given();
  const starts = client.isCluster ? startupNodes(client) : (sentinels ?? [all]);
  const defaultPort = sentinels ? SENTINEL_PORT : REDIS_PORT;
  const seeds = starts.map(({ host = "127.0.0.1", port }) => ({ host, port: port ?? defaultPort }));
  const sentinelOptions = (node: NodeAddress): Promise<NodeOptions> => {
    const { sentinelUsername: user, sentinelPassword: password, sentinelTLS: tls, family } = all;
    return Promise.resolve({ ...node, username: user, password, tls, family });
  };
  const optionsOf = (node: NodeAddress): Promise<NodeOptions> => {
    const tls = sentinels && all["enableTLSForSentinelMode"] !== true ? undefined : given()["tls"];
    const own =
      starts[seeds.findIndex(({ host, port }) => host === node.host && port === node.port)];
    const extra = client.isCluster ? own : { sentinels: null, tls };
    return Promise.resolve({ ...given(), ...extra, ...node });
  };
  const translate = (node: NodeAddress): NodeAddress => {
    const [{ natMap }, address] = [all, `${node.host}:${node.port}`];
    return (typeof natMap === "function" ? natMap(address) : natMap?.[address]) ?? node;
  };
  const sentinel = sentinels ? { name, optionsOf: sentinelOptions } : undefined;
  const hosts = seeds.map(({ host, port }) => `${isIP(host) === 6 ? `[${host}]` : host}:${port}`);
  const place = path ? encodeURIComponent(path) : hosts.join();
  // The label hides the user, but the id keeps the lazy connections of different users apart.
  const user = typeof username === "string" ? `${encodeURIComponent(username)}@` : "";
  const url = `redis${given()["tls"] ? "s" : ""}://${user}${place}${db ? `/${db}` : ""}`;
  return { url, keyPrefix: all.keyPrefix, route: { seeds, optionsOf, sentinel, translate } };
}

/** A Cluster takes each of its first nodes as options, as a port, or as a URL. */
function startupNodes(client: RedisClient): readonly ClientOptions[] {
  const { startupNodes: nodes = [] } = client as {
    readonly startupNodes?: readonly (ClientOptions | string | number)[];
  };
  return nodes.map((node) => {
    if (typeof node === "object") return node;
    const text = String(node).replace(/^\d+$/, "127.0.0.1:$&");
    const url = parseRedisUrl(isRedisUrl(text) ? text : `redis://${text}`);
    const { user: username, password } = url.credentials ?? {};
    return { ...url.nodes[0], ...(password !== undefined && { username, password }) };
  });
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: OBJECT, what, remedy });
}
