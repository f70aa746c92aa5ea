/**
 * Limits the load that each caller puts on this process and on the store. A caller is a granted
 * namespace, or a user of a Quorate server. A caller at its limit does not affect other callers.
 *
 * Invariants:
 * - I1 A request counts until its response has been sent, or its caller has gone.
 * - I2 A tenant's bytes count as they arrive, from its connection or from the store.
 * - I3 A tenant runs one step per event-loop turn, and few store requests at a time.
 * - I4 Waiting calls count as streams, so that they never keep a tenant from finishing work.
 */
import { text } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { Limiter } from "../base/limiter.ts";
import type { Clock } from "../base/ports/clock.ts";
import { ConnectionState } from "../contract/connection-state.ts";
import { type CallOptions, type Keyspace, TIMEOUT_MS } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { lru } from "../mechanisms/kit/object/lru.ts";
import type { Grant } from "./access.ts";
import { VALUE_BYTES, weigh } from "./input.ts";
import { Ledger } from "./ledger.ts";

/** The bounds for each tenant, for each other caller, and for all callers of this process. */
const BOUNDS = {
  calls: { of: "calls in flight", tenant: 256, other: Infinity, all: Infinity },
  streams: {
    of: "open watches, event streams and long polls",
    tenant: 256,
    other: 4_096,
    all: 8_192,
  },
  bytes: { of: "bytes in flight", tenant: 16 << 20, other: Infinity, all: 256 << 20 },
};
const STORE_REQUESTS_MAX = 8;
/**
 * If a step takes longer than this, the tenant pauses for the step's duration. Yielding for one
 * turn would not be enough, because another caller needs many turns to complete one call.
 */
const LONG_STEP_MS = 10;
const REST_MS_MAX = 500;
/** A write has already taken effect, so its response is dropped only at this much higher limit. */
const UNSENT_BYTES_MAX = 4 * BOUNDS.bytes.tenant;
/** Data up to this size is never dropped or paced. The limits on calls and streams are enough. */
const SMALL_BYTES = 16 << 10;

type Kind = keyof typeof BOUNDS;
type Counts = Record<Kind, number>;

const zero = (): Counts => ({ calls: 0, streams: 0, bytes: 0 });
const all = zero();
/** Each token of a user has its own connection, so users are counted by name. */
const users = new Map<string, { caller?: Caller }>();

/** What all requests of one caller share. */
class Caller {
  readonly counts = zero();
  readonly warned = new Set<Kind>();
  /**
   * The layer on which a tenant's requests run (I3). It has its own state, because a shared producer
   * or watch would send the requests of all tenants through the keyspace of the first.
   */
  readonly paced: Pick<CommitmentLayer, "keyspace" | "clock" | "state">;
  readonly ledger: Ledger;

  constructor(layer: CommitmentLayer) {
    const requests = new Limiter(STORE_REQUESTS_MAX, layer.clock);
    const clock = oneStepPerTurn(layer.clock);
    const keyspace = intercept(paceWatches(layer.keyspace, clock), (send, options) =>
      requests.run("request", { timeoutMs: TIMEOUT_MS, ...options }, () => {
        // Unread responses can push the tenant over its byte limit, so check before each request.
        if (this.counts.bytes > BOUNDS.bytes.tenant) throw overloaded("tenant", "bytes");
        return send();
      }),
    );
    this.paced = { keyspace, clock, state: new ConnectionState() };
    this.ledger = new Ledger(layer);
  }
}

/** The load of one request. */
export class Load {
  /** The grant on which the request must run. */
  readonly grant: Grant;
  readonly #caller: Caller;
  readonly #counts = zero();
  #isOpen = true;

  /**
   * `given` must be the grant before the query's namespaces are applied. Otherwise a caller could
   * evade its limits by naming any number of nested namespaces.
   */
  constructor(given: Grant) {
    const { commitment, user, tenant } = given;
    if (user !== undefined && !users.has(user)) users.set(user, {});
    const key = `protocol ${tenant ? "tenant" : "caller"} ${commitment.prefix}`;
    const slot = users.get(user ?? "") ?? lru<{ caller?: Caller }>(commitment, key, {});
    this.#caller = slot.caller ??= new Caller(commitment);
    this.grant = tenant
      ? { ...given, commitment: { ...commitment, ...this.#caller.paced } }
      : given;
    this.#take("calls", 1);
  }

  /** Undefined unless the caller is a tenant with a namespace. */
  get ledger(): Ledger | undefined {
    return this.grant.tenant && this.#caller.ledger;
  }

  get bytes(): number {
    return this.#counts.bytes;
  }

  /** Resolves when the request may use the CPU. */
  async turn(): Promise<void> {
    const { tenant, commitment } = this.grant;
    if (tenant) await new Promise<void>((resolve) => commitment.clock.soon(resolve));
  }

  /** Counts the request as a stream from now on. Throws OVERLOADED. */
  beginStream(): void {
    // A watch starts when its response body is first read, which can be after `end()` was called.
    this.#isOpen = true;
    this.#take("streams", 1);
    this.#add("calls", -this.#counts.calls);
  }

  /** Counts memory that the request holds. Throws OVERLOADED or TOO_LARGE. */
  hold(bytes: number): void {
    if (this.grant.tenant) this.#take("bytes", bytes);
  }

  /** The request now holds only a response of this size. Throws OVERLOADED if it must be dropped. */
  holdOnly(bytes: number, access: Grant["access"] = "read"): void {
    if (this.grant.tenant === undefined) return;
    const own = this.#counts.bytes;
    const bytesMax = access === "read" ? BOUNDS.bytes.tenant : UNSENT_BYTES_MAX;
    if (bytes > Math.max(own, SMALL_BYTES) && this.#caller.counts.bytes - own > bytesMax)
      throw overloaded("tenant", "bytes");
    this.#add("bytes", bytes - own);
  }

  /**
   * Returns a grant that counts the store's responses as held memory. Use it only for reads. After
   * a write, exceeding the limit would throw a definite error although the write has happened.
   */
  reading(grant: Grant): Grant {
    if (grant.tenant === undefined) return grant;
    const keyspace = intercept(grant.commitment.keyspace, async (send) => {
      const response = await send();
      this.hold(sizeOf(response));
      return response;
    });
    // Other requests must not use this keyspace, which counts against this request.
    const state = new ConnectionState();
    return { ...grant, commitment: { ...grant.commitment, keyspace, state } };
  }

  /** Idempotent. */
  end(): void {
    for (const kind of Object.keys(BOUNDS) as Kind[]) this.#add(kind, -this.#counts[kind]);
    this.#isOpen = false;
  }

  #take(kind: Kind, amount: number): void {
    const { tenant, user, commitment } = this.grant;
    const level = tenant ? "tenant" : "other";
    if (this.#counts[kind] + amount > BOUNDS[kind][level]) {
      const what = `needs more than ${BOUNDS[kind][level]} ${BOUNDS[kind].of}`;
      throw fail("TOO_LARGE", { object: "request", what, remedy: "Give a smaller limit." });
    }
    const isFull = this.#caller.counts[kind] + amount > BOUNDS[kind][level];
    if (!isFull && all[kind] + amount <= BOUNDS[kind].all) return this.#add(kind, amount);
    const error = overloaded(isFull ? level : "all", kind);
    const { prefix, logger = commitment.standardError } = commitment;
    const who = user === undefined ? `the grant of "${text(prefix)}"` : `user "${user}"`;
    if (!this.#caller.warned.has(kind)) logger?.warn(`protocol: refused ${who}: ${error.message}`);
    this.#caller.warned.add(kind);
    throw error;
  }

  #add(kind: Kind, amount: number): void {
    if (this.#isOpen)
      for (const each of [this.#counts, this.#caller.counts, all]) each[kind] += amount;
  }
}

function overloaded(level: "tenant" | "other" | "all", kind: Kind): Error {
  return fail("OVERLOADED", {
    object: level === "all" ? "this server" : "this caller",
    what: `has reached its bound of ${BOUNDS[kind][level]} ${BOUNDS[kind].of}`,
    remedy: "Try again when others have ended, or run more instances.",
  });
}

/** Returns the memory that a response of the store takes once its values are parsed. */
function sizeOf(value: unknown): number {
  if (typeof value === "string") return value.length;
  if (typeof value !== "object" || value === null) return 0;
  // A procedure returns parsed values, but a stored value is still JSON text.
  const stored = "modRevision" in value && "value" in value ? value.value : undefined;
  const own = VALUE_BYTES + (typeof stored === "string" ? weigh(stored) - stored.length : 0);
  return Object.values(value).reduce<number>((sum, each) => sum + sizeOf(each), own);
}

type Around = <T>(send: () => Promise<T>, options: CallOptions | undefined) => Promise<T>;

/** Returns a keyspace whose requests and procedures pass through `around`. */
function intercept(inner: Keyspace, around: Around): Keyspace {
  return override(inner, {
    call(request, options) {
      const bounded =
        request.kind === "range" ? { ...request, bytesMax: BOUNDS.bytes.tenant } : request;
      return around(() => inner.call(bounded, options), options);
    },
    run: (procedure, args, options) => around(() => inner.run(procedure, args, options), options),
  });
}

/** One large change can wake all long polls of a tenant. They take turns to parse it. */
function paceWatches(inner: Keyspace, clock: Clock): Keyspace {
  return override(inner, {
    watch(request, options) {
      const watch = inner.watch(request, options);
      return {
        get ready() {
          return watch.ready;
        },
        async *[Symbol.asyncIterator]() {
          for await (const batch of watch) {
            if (batch.events.reduce((sum, { kv }) => sum + kv.value.length, 0) > SMALL_BYTES)
              await new Promise<void>((resolve) => clock.soon(resolve));
            yield batch;
          }
        },
      };
    },
  });
}

function override(inner: Keyspace, own: Partial<Keyspace>): Keyspace {
  return new Proxy(own as Keyspace, {
    get(_, name: keyof Keyspace): unknown {
      const found = own[name] ?? inner[name];
      return typeof found === "function" ? found.bind(inner) : found;
    },
  });
}

/** Returns a clock whose `soon` runs one function in each turn of the event loop. */
function oneStepPerTurn(clock: Clock): Clock {
  const turns = new Limiter(1, clock);
  let restsUntil = 0;
  const step = (fire: () => void): void => {
    let beganAt = Infinity;
    clock.soon(() => {
      const restMs = restsUntil - clock.monotonicMs();
      restsUntil = 0;
      if (restMs > 0) return void clock.after(restMs, () => step(fire));
      beganAt = clock.monotonicMs();
      turns.release();
      fire();
    });
    // This runs after the step, and after the promises that the step has resolved.
    clock.soon(() => {
      const now = clock.monotonicMs();
      if (now - beganAt > LONG_STEP_MS) restsUntil = now + Math.min(now - beganAt, REST_MS_MAX);
    });
  };
  return {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    after: (...args) => clock.after(...args),
    soon: (fire) => void turns.request(() => step(fire)),
  };
}
