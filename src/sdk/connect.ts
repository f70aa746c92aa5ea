/**
 * `connect()`: from a url to a `Quorate`. Backends load when they are named; a url that cannot be reached or is too weak
 * fails here, not at first use. `connect.lazy` is for module scope: it connects at the first call.
 */
import { hostname } from "node:os";
import { resolve } from "node:path";
import { fail } from "../base/errors.ts";
import type { Guarantee, Requirement } from "../contract/guarantee.ts";
import { shortfall } from "../contract/guarantee.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Evaluate } from "../backends/optimistic/pump.ts";
import type { RemoteOptions } from "../backends/remote/remote.ts";
import type { TlsConnectOptions } from "../host/tls-network.ts";
import type { Network } from "../base/ports/network.ts";
import type { OwnOptions } from "./embedded.ts";
// At once, though only memory: and file: need it: loaded at the first connection it would cost those 15 ms more, and
// the import stays within its budget. What needs sockets waits until it is asked for.
import { openMemory } from "./embedded.ts";
import type { UserCredentials } from "./address.ts";
import { noUrl, parseServerUrl, shownUrl, URL_FORMS } from "./address.ts";
import type { Backend } from "./backend.ts";
import { closeOn } from "./close-on.ts";
import type { LazyKeyspace } from "./lazy.ts";
import { lazyKeyspace } from "./lazy.ts";
import { requireOptions, requirePlace } from "./options.ts";
import { Quorate } from "./quorate.ts";

/** How a connection is made. */
export interface ConnectOptions {
  /** Who this process says it is, to whoever waits for it; default the program's name. */
  readonly service?: string | undefined;
  /** Least levels; a weaker backend is refused with GUARANTEE. */
  readonly atLeast?: Requirement | undefined;
  /** How long what is held outlives a silent process, ms; default 10,000. Shorter frees sooner, longer forgives more. */
  readonly sessionTtlMs?: number | undefined;
  /** Embedded backends: re-executes procedures at random, to find those that break the rules. */
  readonly strict?: boolean | undefined;
  /** Aborts the attempt. */
  readonly signal?: AbortSignal | undefined;
  /** Accepts primitives over a backend of this consistency, though they need more. Guard resources with tokens then. */
  readonly accept?: Guarantee["consistency"] | undefined;
  /**
   * Who asks, where a server has users enabled: a request without a good password is refused with UNAUTHENTICATED. Also
   * in the url, `quorate://user:password@host:2379`, percent-encoded.
   */
  readonly credentials?: UserCredentials | undefined;
  /** Told of lost sessions, failed jobs and workers that must wait; default silence. `console` and pino fit. */
  readonly logger?: Logger | undefined;
  /** How `quorates://` connects; given with `quorate://` it means the same. Default: what the system trusts. */
  readonly tls?: TlsConnectOptions | undefined;
  /**
   * Process signals that close the connection, as `["SIGTERM"]`. See `close`: it waits for running callbacks, up to 25 s. Then the
   * signal ends the process as usual, unless the program listens for it itself. A second signal does not wait.
   */
  readonly closeOn?: readonly NodeJS.Signals[] | undefined;
}

/** The least of a logger. */
export interface Logger {
  warn(message: string): void;
}

/** A connection that is made at the first call. */
export class LazyQuorate extends Quorate {
  readonly #keyspace: LazyKeyspace;

  constructor(keyspace: LazyKeyspace, options: ConstructorParameters<typeof Quorate>[1]) {
    super(keyspace, options);
    this.#keyspace = keyspace;
  }

  /** Connects now; throws what `connect` would. */
  async ready(): Promise<this> {
    await this.#keyspace.ready();
    return this;
  }
}

/** Lazy connections of this process, also of an earlier load of the module that asked: one per url and user. */
const LAZY = Symbol.for("quorate.lazy");

const SESSION_TTL_MS = 10_000;

/** Arguments of `connect`; whether there is a first one matters. */
type Given = readonly [url?: string | Backend | undefined, options?: ConnectOptions | undefined];

/** Where to connect: the first argument, or QUORATE_URL if there is none. Empty: nobody said. */
function placeOf(given: Given): string | Backend {
  const place = given.length === 0 ? process.env["QUORATE_URL"] : given[0];
  return place ?? "";
}

async function connectTo(...given: Given): Promise<Quorate> {
  const [, options = {}] = given;
  const backend = backendOf(placeOf(given), options);
  const keyspace = await openChecked(backend, options);
  return attended(new Quorate(keyspace, quorateOptions(options)), options);
}

async function openChecked(backend: Backend, options: ConnectOptions): Promise<Keyspace> {
  const keyspace = await backend.open(options.signal, options.logger);
  try {
    demand(keyspace, options.atLeast ?? {});
    if (backend.foreign) await (await import("./deadline-poller.ts")).pollDeadlines(keyspace);
  } catch (error) {
    await keyspace.close();
    throw error;
  }
  return keyspace;
}

function connectLazily(...given: Given): LazyQuorate {
  const [, options = {}] = given;
  const url = placeOf(given);
  const backend = backendOf(url, options);
  const global = globalThis as { [LAZY]?: Map<string, LazyQuorate> };
  const connections = (global[LAZY] ??= new Map<string, LazyQuorate>());
  // Whoever asks acts with the rights of who connected.
  const { user, password } = options.credentials ?? {};
  const place = typeof url === "string" ? url : backend.label;
  const name = JSON.stringify([place, user, password]);
  const found = connections.get(name);
  if (found !== undefined && !found.commitment.closing.aborted) return found;
  const { consistency = HOPED.consistency, fencing = HOPED.fencing } = {
    consistency: options.accept,
    ...options.atLeast,
  };
  // Primitives have been made by then, on the hope that it gives what they need.
  const atLeast = { ...options.atLeast, consistency, fencing };
  const keyspace = lazyKeyspace(backend.label, HOPED, () =>
    openChecked(backend, { ...options, atLeast }),
  );
  const made = attended(new LazyQuorate(keyspace, quorateOptions(options)), options);
  connections.set(name, made);
  return made;
}

/** Taken to be given until a lazy connection stands; what it does give is checked then. */
const HOPED: Guarantee = {
  consistency: "linearizable",
  durability: "process",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

/**
 * Connects to a url or a backend; without an argument, to QUORATE_URL. There is no default beyond that: with a typo in the name of a
 * variable, each host would have a store of its own.
 *
 * Throws, all definite: CONFIG if the url is undefined, empty or has an unknown form, INVALID for a wrong argument or option,
 * UNAVAILABLE if the backend does not answer, GUARANTEE if it is too weak, DATA_DIR_IN_USE.
 *
 * `connect.lazy` takes the same, returns at once and connects at the first call, which throws what `connect` would. There is one
 * lazy connection per url and user in a process.
 */
export const connect: typeof connectTo & { readonly lazy: typeof connectLazily } = Object.assign(
  connectTo,
  { lazy: connectLazily },
);

function quorateOptions(options: ConnectOptions): ConstructorParameters<typeof Quorate>[1] {
  return {
    identity: { service: options.service ?? programName(), host: hostname(), pid: process.pid },
    sessionTtlMs: options.sessionTtlMs ?? SESSION_TTL_MS,
    accept: options.accept,
    logger: options.logger,
  };
}

/** Attaches what lives as long as the connection: the logger and the process signals. */
function attended<Q extends Quorate>(q: Q, options: ConnectOptions): Q {
  const { logger, closeOn: signals = [] } = options;
  const warn = (reason: unknown): void =>
    logger?.warn(reason instanceof Error ? reason.message : String(reason));
  if (logger !== undefined) q.onLost(warn);
  if (signals.length > 0) closeOn(q, signals, warn);
  return q;
}

function programName(): string {
  return (process.argv[1] ?? "node").split("/").at(-1) ?? "node";
}

function demand(keyspace: Keyspace, needed: Requirement): void {
  const weak = shortfall(keyspace.guarantee, needed);
  if (weak.length === 0) return;
  const gaps = weak.map(
    (aspect) =>
      `${aspect} is ${keyspace.guarantee[aspect]}, ${String(needed[aspect])} is asked for`,
  );
  throw fail("GUARANTEE", {
    object: keyspace.label,
    what: gaps.join("; "),
    remedy: "Use a backend that gives it, or ask for less.",
  });
}

/** The backend that a url names, or the one that was given. No I/O. */
function backendOf(url: string | Backend, options: ConnectOptions): Backend {
  requireOptions(options);
  requirePlace(url);
  if (typeof url !== "string") return url;
  const native = (open: Backend["open"]): Backend => ({
    label: shownUrl(url),
    foreign: false,
    open,
  });
  if (url === "") {
    const how = "Give one, or set QUORATE_URL and call connect() without an argument";
    return native(() => Promise.reject(noUrl(how)));
  }
  switch (/^(memory:|file:|[a-z]+:\/\/)/.exec(url)?.[1]) {
    case "memory:":
      return native(async () => openMemory(own("memory:", options)));
    case "file:":
      return native(async (signal) =>
        (await import("./data-directory.ts")).openFile(filePath(url), own(url, options), signal),
      );
    case "quorate://":
    case "quorates://":
      return native((signal) => openOverWire(url, options, signal));
    case "etcd://":
      return {
        label: url,
        foreign: true,
        open: async (signal) => (await import("./etcd.ts")).etcdFromUrl(url).open(signal),
      };
    case "postgres://":
    case "postgresql://":
      return {
        label: shownUrl(url),
        foreign: true,
        open: async (...given) => (await import("./postgres.ts")).postgres({ url }).open(...given),
      };
    default:
      throw fail("CONFIG", {
        object: `url ${shownUrl(url)}`,
        what: "has a scheme that is not known here",
        remedy: `Use ${URL_FORMS}.`,
      });
  }
}

/** Evaluates in this process what the backend at the other end does not know. */
function evaluator(): RemoteOptions["evaluate"] {
  let made: Promise<Evaluate> | undefined;
  return async (keyspace, procedure, args, options) => {
    made ??= Promise.all([
      import("../backends/optimistic/pump.ts"),
      import("../backends/optimistic/time.ts"),
    ]).then(([{ optimistic }, { keyspaceTime }]) => {
      const time = keyspaceTime(keyspace, hostClock);
      return optimistic(keyspace, { clock: hostClock, entropy: hostEntropy, ...time });
    });
    return (await made)(procedure, args, options);
  };
}

function filePath(url: string): string {
  const path = url.slice("file:".length).replace(/^\/\//, "");
  return resolve(path === "" ? ".quorate" : path);
}

/** What the backends of this process are opened with, whichever it is. */
function own(label: string, options: ConnectOptions): OwnOptions {
  return {
    label,
    program: options.service ?? programName(),
    strict: options.strict === true,
    evaluate: evaluator(),
  };
}

async function openOverWire(
  url: string,
  options: ConnectOptions,
  signal: AbortSignal | undefined,
): Promise<Keyspace> {
  const [{ openRemote, REMOTE_GUARANTEE }, network] = await Promise.all([
    import("../backends/remote/remote.ts"),
    networkOf(url, options),
  ]);
  const { addresses, credentials } = parseServerUrl(url);
  return await openRemote(
    {
      addresses,
      network,
      clock: hostClock,
      entropy: hostEntropy,
      label: shownUrl(url),
      credentials: options.credentials ?? credentials,
      guarantee: REMOTE_GUARANTEE,
      program: options.service ?? programName(),
      evaluate: evaluator(),
    },
    signal,
  );
}

/** TLS where the url or `tls` asks for it. */
export async function networkOf(
  url: string,
  { tls }: Pick<ConnectOptions, "tls">,
): Promise<Network> {
  if (tls === undefined && !url.startsWith("quorates:"))
    return (await import("../host/network.ts")).hostNetwork;
  return (await import("../host/tls-network.ts")).tlsNetwork(tls ?? {});
}
