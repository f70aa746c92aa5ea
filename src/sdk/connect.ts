/**
 * `connect()` opens a `Quorate` connection from a URL. Backends are loaded on demand. If the
 * backend is unreachable or lacks a required guarantee, `connect()` fails, rather than the first
 * operation. `connect.lazy` connects on the first operation instead, so it can be called at module
 * scope.
 */
import { fail } from "../base/errors.ts";
import { connectAbortedError } from "../contract/connection-errors.ts";
import { closingOfHolds } from "../mechanisms/kit/holds/enclosing.ts";
import type { Tracer } from "../contract/diagnostics.ts";
import { unmetRequirements, type Guarantee, type Requirement } from "../contract/guarantee.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import { hostChannels } from "../host/diagnostics.ts";
import type { TlsConnectOptions } from "../host/tls-network.ts";
import { requireGuarantee } from "../mechanisms/kit/object/object.ts";
import { acceptedIn, missingUrlError, type UserCredentials } from "./address.ts";
import type { Backend } from "./backend.ts";
import { requireUsed } from "./backend-options.ts";
import { lazyKeyspace, type LazyKeyspace } from "./lazy.ts";
import { logOutages } from "./log-outages.ts";
import { requireOptions, requireSameOptions, requireTarget } from "./options.ts";
import { platform } from "./platform.ts";
import { Quorate } from "./quorate.ts";
import { safeLogger } from "./user-code.ts";

/** Options for `connect`. A backend that cannot use an option refuses it with CONFIG. */
export interface ConnectOptions {
  /**
   * The name that other processes see when this process is a holder or waiter. Default: the
   * program's name.
   */
  readonly service?: string | undefined;
  /**
   * The minimum guarantee levels. Connecting to a weaker backend throws GUARANTEE. PostgreSQL with
   * only asynchronous standbys counts as `best-effort` and `replica-async`.
   */
  readonly atLeast?: Requirement | undefined;
  /**
   * How long this process keeps its locks, permits and leadership after it stops responding, in ms.
   * Default: 10,000. A shorter TTL frees locks sooner after a crash. A longer TTL tolerates longer
   * pauses and slower links.
   */
  readonly sessionTtlMs?: number | undefined;
  /**
   * Runs randomly chosen procedures again to detect nondeterminism. Applies to embedded backends
   * only.
   */
  readonly strict?: boolean | undefined;
  /** Aborts the connection attempt. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Allows a backend with this consistency level, even for primitives that require more. If you set
   * this, protect your resources with fencing tokens. A `redis://` or `https://` URL can say the
   * same with `?accept=best-effort`.
   */
  readonly accept?: Guarantee["consistency"] | undefined;
  /**
   * The user and password for a server that has authentication enabled. Requests without valid
   * credentials fail with UNAUTHENTICATED. You can also put them in the URL, percent-encoded:
   * `quorate://user:password@host:2379`. Redis also takes a function, for a token that expires.
   * It is called for each new connection, and must return within 5 s.
   */
  readonly credentials?:
    | UserCredentials
    | (() => UserCredentials | Promise<UserCredentials>)
    | undefined;
  /**
   * The bearer token for `https://` or `http://`. You can also put it in the URL, percent-encoded:
   * `https://TOKEN@example.com/quorate`.
   */
  readonly token?: string | undefined;
  /**
   * Receives warnings about outages, lost sessions, failed jobs, failed deadlines and stalled workers.
   * `console` and pino both work. Without a logger, standard error gets lost writes, the outage of a
   * limit, and final failures that no `onError` handles.
   */
  readonly logger?: Logger | undefined;
  /**
   * Carries traces from `add`, `publish` and `start` into the handlers. Give `openTelemetry()` from
   * `quorate/otel`. By default, nothing is traced.
   */
  readonly tracer?: Tracer | undefined;
  /**
   * TLS options for `quorates://`. Setting them also enables TLS for `quorate://`, `redis://` and
   * `etcd://`. By default, the system's certificate authorities are trusted.
   */
  readonly tls?: TlsConnectOptions | undefined;
  /**
   * Process signals that close the connection, such as `["SIGTERM"]`. Workers first finish their
   * running handlers, within `drainMs`. Closing then waits for other callbacks (see `close`). The signal then ends the process as usual, unless your program
   * has its own listener. A second signal skips the wait.
   */
  readonly closeOn?: readonly NodeJS.Signals[] | undefined;
}

/** The logger interface that Quorate needs. */
export interface Logger {
  warn(message: string): void;
  /** Receives the actions of operators in a mounted console or protocol. Default: `warn`. */
  info?(message: string): void;
  /** Receives work that has failed for good. Default: `warn`. */
  error?(message: string): void;
  /** Returns a logger that adds `fields` to its lines, such as `queue`, `id`, `attempt` and `err`. */
  child?(fields: Record<string, unknown>): Logger;
}

/** A connection that opens on its first call. */
export class LazyQuorate extends Quorate {
  readonly #keyspace: LazyKeyspace;

  constructor(keyspace: LazyKeyspace, options: ConstructorParameters<typeof Quorate>[1]) {
    super(keyspace, options);
    this.#keyspace = keyspace;
  }

  /** Connects now. Throws the same errors as `connect`. */
  async ready(): Promise<this> {
    await this.#keyspace.ready();
    return this;
  }
}

/**
 * The `globalThis` key under which lazy connections are cached, so that they survive module
 * reloads. There is one connection per URL and user.
 */
const LAZY = Symbol.for("quorate.lazy");
type LazyCache = { [LAZY]?: Map<string, readonly [LazyQuorate, ConnectOptions]> };

const SESSION_TTL_MS = 10_000;

/** The arguments of `connect`. A tuple distinguishes `connect()` from `connect(undefined)`. */
export type ConnectArgs = readonly [
  url?: string | Backend | undefined,
  options?: ConnectOptions | undefined,
];

/**
 * Returns the first argument, or QUORATE_URL if there are no arguments. Returns "" if that value is
 * undefined.
 */
function targetOf(args: ConnectArgs): string | Backend {
  const target = args.length === 0 ? platform.defaultUrl() : args[0];
  return target ?? "";
}

/** Validates the arguments. Returns the backend, and the options with the level that is accepted. */
function resolve(args: ConnectArgs): { backend: Backend; options: ConnectOptions } {
  const [[, given = {}], target] = [args, targetOf(args)];
  const backend = backendOf(target, given);
  const inUrl = typeof target === "string" ? acceptedIn(target) : target.accept;
  return { backend, options: { ...given, accept: given.accept ?? inUrl } };
}

async function connectTo(...args: ConnectArgs): Promise<Quorate> {
  const { backend, options } = resolve(args);
  const keyspace = await platform.detached(() => openChecked(backend, options));
  return installListeners(new Quorate(keyspace, quorateOptions(options)), options);
}

/** `ofPrimitives` is what the primitives need that were created before the backend opened. */
async function openChecked(
  backend: Backend,
  options: ConnectOptions,
  ofPrimitives: Requirement = {},
): Promise<Keyspace> {
  if (options.signal?.aborted) throw connectAbortedError(backend.label, options.signal.reason);
  const logger = safeLogger(options.logger);
  const { identity } = quorateOptions(options);
  const keyspace = await backend.open(options.signal, logger, identity);
  try {
    requireLevels(keyspace, options.atLeast ?? {});
    requireGuarantee({ keyspace, accept: options.accept }, ofPrimitives, "connection");
    const risk = keyspace.status().failoverRisk;
    if (risk !== undefined)
      (logger ?? console).warn(`${keyspace.label}: ${risk.reason}. To fix it, ${risk.fix}.`);
    logOutages(keyspace, logger, hostChannels.outage);
    if (!backend.foreign) return keyspace;
    return await (await import("./background.ts")).withBackgroundWork(keyspace, logger);
  } catch (error) {
    await keyspace.close();
    throw error;
  }
}

function connectLazily(...args: ConnectArgs): LazyQuorate {
  const url = targetOf(args);
  const { backend, options } = resolve(args);
  const { credentials, token, tls } = options;
  // Only its identity tells one function from another, so each has its own cache.
  const owner = (typeof credentials === "function" ? credentials : globalThis) as LazyCache;
  const connections = (owner[LAZY] ??= new Map());
  // The cache key includes the credentials, so that a caller never gets another user's permissions.
  const { user, password } = typeof credentials === "object" ? credentials : {};
  const target = typeof url === "string" ? url : (backend.id ?? backend.label);
  const name = JSON.stringify([target, user, password, token, tls]);
  const [found, first] = connections.get(name) ?? [];
  if (found !== undefined && !closingOfHolds(found.commitment).aborted) {
    requireSameOptions(backend.label, first, options);
    return found;
  }
  // Primitives created before the backend opens are checked against `ASSUMED_GUARANTEE`. The real
  // backend must therefore be as strong, unless its level is accepted.
  const { consistency, fencing } = ASSUMED_GUARANTEE;
  const open = (signal = options.signal): Promise<Keyspace> =>
    openChecked(backend, { ...options, signal }, { consistency, fencing });
  const keyspace = lazyKeyspace(
    backend.label,
    ASSUMED_GUARANTEE,
    (signal) => platform.detached(() => open(signal)),
    {
      spansRequests: platform.endsWorkWithRequest,
      joinEarly: backend.joinEarly,
      mayHaveSql: backend.mayHaveSql,
    },
  );
  const made = installListeners(new LazyQuorate(keyspace, quorateOptions(options)), options);
  connections.set(name, [made, options]);
  return made;
}

/**
 * The guarantee that a lazy connection reports until it opens. The real guarantee is checked on
 * opening.
 */
const ASSUMED_GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "process",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

/**
 * Connects to a URL or a backend. Without arguments, connects to the URL in the environment
 * variable QUORATE_URL. There is no other default, because a misspelled variable would silently
 * give each host its own store.
 *
 * Throws these errors. All are definite, so nothing has happened:
 * - CONFIG if the URL is undefined, empty or has an unknown form, or its backend cannot use an option.
 * - INVALID for an invalid argument or option.
 * - UNAVAILABLE if the backend does not reply.
 * - GUARANTEE if the backend is too weak.
 * - DATA_DIR_IN_USE if another process has the data directory open and cannot be reached.
 *
 * `connect.lazy` takes the same arguments and returns immediately. It connects on the first call,
 * and that call throws any connection error. A process has one lazy connection per URL and user.
 * A later call may leave options out, but throws CONFIG if it adds or changes one.
 * After a hot reload, the old workers keep running: see docs/guide/nextjs.md.
 * In an edge runtime, requests can share only a lazy connection: see docs/guide/serverless.md.
 */
export const connect: typeof connectTo & { readonly lazy: typeof connectLazily } = Object.assign(
  connectTo,
  { lazy: connectLazily },
);

function quorateOptions(options: ConnectOptions): ConstructorParameters<typeof Quorate>[1] {
  return {
    identity: platform.identity(options.service),
    sessionTtlMs: options.sessionTtlMs ?? SESSION_TTL_MS,
    detached: platform.detached,
    accept: options.accept,
    logger: options.logger,
    standardError: safeLogger(console),
    channels: hostChannels,
    tracer: options.tracer,
  };
}

/** Installs the listeners for the options `logger` and `closeOn`. Returns `q`. */
function installListeners<Q extends Quorate>(q: Q, options: ConnectOptions): Q {
  const { closeOn: signals = [] } = options;
  const { logger } = q.commitment;
  const warn = (reason: unknown): void =>
    logger?.warn(reason instanceof Error ? reason.message : String(reason));
  if (logger !== undefined) q.commitment.onLost(warn);
  if (signals.length > 0) platform.closeOn(q, signals, warn);
  return q;
}

function requireLevels(keyspace: Keyspace, needed: Requirement): void {
  const { shortfall, failoverRisk } = keyspace.status();
  const given = { ...keyspace.guarantee, ...failoverRisk?.levels };
  const weak = unmetRequirements(given, needed);
  if (weak.length === 0) return;
  const gaps = weak.map(
    (aspect) => `${aspect} is ${given[aspect]}, but ${String(needed[aspect])} is required`,
  );
  const { reason, fix } = failoverRisk ?? shortfall ?? {};
  const stronger = fix === undefined ? "Use a stronger backend" : `On the server, ${fix}`;
  throw fail("GUARANTEE", {
    object: keyspace.label,
    what: gaps.join("; ") + (reason === undefined ? "" : `: ${reason}`),
    remedy: `${stronger}, or lower the requirement.`,
  });
}

/** Validates the arguments and returns the backend for `url`. Does no I/O. */
function backendOf(url: string | Backend, options: ConnectOptions): Backend {
  requireOptions(options);
  requireTarget(url);
  if (url === "") {
    const how =
      "Give one, such as process.env.QUORATE_URL, or set QUORATE_URL and call connect() without an argument";
    return { label: "", foreign: false, open: () => Promise.reject(missingUrlError(how)) };
  }
  const backend = typeof url === "string" ? platform.backendOf(url, options) : url;
  requireUsed(url, options);
  return ((options.tls ?? options.credentials) && backend.withLogin?.(options)) ?? backend;
}
