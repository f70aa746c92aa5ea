/** Opens the stores of a move by their URLs, and closes them together. */
import { fail, QuorateError } from "../../base/errors.ts";
import { NO_MOVE } from "../../contract/move.ts";
import { FILE_GUARANTEE } from "../../backends/embedded/embedded.ts";
import { hostClock } from "../../host/clock.ts";
import { redactUrl } from "../../sdk/address.ts";
import { unusedOptionError, usesOption } from "../../sdk/backend-options.ts";
import { filePath, platform } from "../../sdk/platform.ts";
import { QUOTA_BYTES } from "../../store/driver/driver.ts";
import { callOptions, type Context, hasStore, targetOf } from "../context.ts";
import { refuseQuorateServer } from "./probe-etcd.ts";
import { probeRedis } from "./probe-redis.ts";
import type { Facts, SideKind, Source, Target } from "./side.ts";
import { Store } from "./store.ts";
import { Tables } from "./tables.ts";

const SERVICE = "quorate-migrate";
const TLS_SCHEME = /^(quorates|rediss|etcds):/;

export class Stores implements AsyncDisposable {
  readonly #context: Context;
  readonly #closers: (() => unknown)[] = [];
  readonly #urls: readonly string[];
  #target: Store | undefined;

  /** `urls` are those of all stores of the move. */
  constructor(context: Context, ...urls: readonly string[]) {
    this.#context = context;
    this.#urls = urls;
    for (const name of ["tls", "credentials"] as const) {
      const isUsed = urls.some((url) => usesOption(url, name) && this.#loginOf(url)[name]);
      if (context[name] !== undefined && !isUsed)
        throw unusedOptionError(urls.map(redactUrl).join(" and "), name);
    }
  }

  source(url: string): Promise<Source> {
    return this.#open(url, false);
  }

  /** Without `creates`, returns an empty stand-in for a store that does not exist. */
  async target(url: string, creates: boolean): Promise<Target> {
    if (this.#target !== undefined) return this.#target;
    if (!creates && url.startsWith("file:") && !hasStore(filePath(url)))
      return absent("quorate", url, {
        usersAndRoles: 0,
        quotaBytes: QUOTA_BYTES,
        guarantee: FILE_GUARANTEE,
      });
    if (!creates && kindOf(url) === "postgres") {
      const { label, exists, facts } = await Tables.probe(url, this.#context.timeoutMs);
      if (!exists) return absent("postgres", label, facts);
    }
    if (kindOf(url) !== "redis") return (this.#target = await this.#open(url, creates));
    const { label, facts } = await probeRedis(url, this.#loginOf(url), this.#context.timeoutMs);
    try {
      return (this.#target = await this.#open(url, creates, facts.quotaBytes));
    } catch (error) {
      if (creates || !QuorateError.is(error, "CONFIG")) throw error;
      return absent("redis", label, facts);
    }
  }

  /**
   * Returns the login options for one store, because both stores share one set of flags. The TLS
   * flags apply to both, unless only one URL has a TLS scheme. `--user` applies to URLs without
   * their own user. If only one such URL names a Quorate server, `--user` applies to that URL
   * alone.
   */
  #loginOf(url: string): Pick<Context, "tls" | "credentials"> {
    const { tls, credentials } = this.#context;
    const isForOther = (pattern: RegExp): boolean =>
      !pattern.test(url) && this.#urls.some((each) => pattern.test(each));
    return {
      credentials: url.includes("@") || isForOther(/^quorates?:[^@]*$/) ? undefined : credentials,
      tls: isForOther(TLS_SCHEME) ? undefined : (tls ?? (TLS_SCHEME.test(url) ? {} : undefined)),
    };
  }

  async #open(url: string, creates: boolean, freeBytes?: number): Promise<Store> {
    const { interrupt, timeoutMs } = this.#context;
    const [kind, options] = [kindOf(url), { ...this.#loginOf(url), service: SERVICE }];
    const plainUrl = url.replace(/^etcds:/, "etcd:");
    const found = await targetOf({ ...options, url: plainUrl }, creates);
    const backend = typeof found === "string" ? platform.backendOf(found, options) : found;
    const signal = AbortSignal.any([interrupt, AbortSignal.timeout(timeoutMs)]);
    const keyspace = await backend.open(signal, undefined, platform.identity(SERVICE));
    this.#closers.push(() => keyspace.close());
    if (kind === "etcd") await refuseQuorateServer(plainUrl, options.tls, signal);
    const tables = kind === "postgres" ? await Tables.open(url, timeoutMs) : undefined;
    this.#closers.push(() => tables?.close());
    const ports = { keyspace, tables, clock: hostClock, call: callOptions(this.#context) };
    return new Store({ kind, label: backend.label, freeBytes, ...ports });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#closers.map((close) => Promise.resolve(close())));
  }
}

/** Throws CONFIG unless a move can load the store at `url`. It opens nothing. */
export function requireLoadable(url: string): void {
  if (kindOf(url) !== "etcd") return;
  throw fail("CONFIG", {
    object: `url ${redactUrl(url)}`,
    what: "cannot be the target of a move, because etcd cannot store keys with their revisions",
    remedy: "Give a file:, quorate://, postgres:// or redis:// URL.",
  });
}

function kindOf(url: string): SideKind {
  if (/^(file:|quorates?:\/\/)/.test(url)) return "quorate";
  const kind = /^(postgres|redis|etcd)(ql|s)?:\/\//.exec(url)?.[1];
  if (kind !== undefined) return kind as SideKind;
  throw fail("CONFIG", {
    object: `url ${redactUrl(url)}`,
    what: "cannot take part in a move",
    remedy: "Give the store itself: file:, quorate://, postgres://, redis:// or etcd://.",
  });
}

function absent(kind: SideKind, label: string, facts: Facts): Target {
  const what = "does not exist";
  const refuse = (): Promise<never> =>
    Promise.reject(fail("CONFIG", { object: label, what, remedy: "Check the URL." }));
  return {
    kind,
    label,
    state: () => Promise.resolve({ ...NO_MOVE, identity: "", revision: 0, tokenBase: 0 }),
    facts: () => Promise.resolve(facts),
    async *read() {},
    begin: refuse,
    load: refuse,
    end: refuse,
  };
}
