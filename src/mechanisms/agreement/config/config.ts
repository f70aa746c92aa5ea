/**
 * Config: one JSON document that all processes share, with compare-and-set and a history.
 *
 * - Every write is a new version with a higher revision. That includes a rollback, and a value that
 *   equals the current one.
 * - The history is stored as ordinary keys, so compaction does not shorten it.
 *
 * Rules: CFG-1 to CFG-11. Source: Hunt et al., ZooKeeper (ATC 2010) §2.4 (configuration management).
 */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { deleteObject } from "../../kit/object/delete-pages.ts";
import { watchKey } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Refused, requireGuarantee } from "../../kit/object/object.ts";
import { type Deleted, deleteResult, notFound } from "../../kit/object/results.ts";
import { count } from "../../kit/records/schema.ts";
import {
  readDefinition,
  type ConfigDefinition,
  type ConfigOptions,
  type OptionsWithSchema,
} from "./definition.ts";
import {
  CONFIG,
  ConfigDocument,
  type ConfigExplanation,
  type ConfigValue,
  type ConfigVersion,
} from "./document.ts";
import { followConfig, type LiveConfig } from "./live.ts";
import { currentKey, write } from "./procedures.ts";

export interface ConfigWriteOptions extends CallOptions {
  /**
   * Writes only if this is still the current revision. With 0, writes only if nothing is stored.
   * Default: no condition.
   */
  readonly ifRevision?: number;
}

export type ConfigWritten<T> =
  | { readonly ok: true; readonly revision: number }
  /** Nothing was written, because `ifRevision` is not the revision of `current`. */
  | (Refused<"conflict"> & { readonly current: ConfigValue<T> });

/**
 * `In` is the type that `set` accepts, and `Out` the type that readers receive. A method that would
 * return a value that the schema refuses throws LAYOUT (definite) instead.
 */
export interface ConfigHandle<In = unknown, Out = In> {
  readonly name: string;
  /** Returns the current value, or the default with revision 0. Cost: 1 round trip. */
  get(options?: CallOptions): Promise<ConfigValue<Out>>;
  /**
   * Replaces the whole value. Cost: 1 round trip and 1 flush.
   *
   * Errors: INVALID if the schema refuses the value, and TOO_LARGE above 256 KiB of JSON (both
   * definite). After an indefinite error, you can repeat a call that has `ifRevision`. If the first
   * call has written, the second returns `conflict`.
   */
  set(value: In, options?: ConfigWriteOptions): Promise<ConfigWritten<Out>>;
  /**
   * Writes the value that `revision` had as a new version. Returns `not-found` if that version is
   * not in the history. Errors are those of `set`. Cost: 3 round trips and 1 flush.
   */
  rollback(
    revision: number,
    options?: ConfigWriteOptions,
  ): Promise<ConfigWritten<Out> | Refused<"not-found">>;
  /** Yields the last 50 versions, beginning with the current one. Cost: 1 round trip for each. */
  history(options?: CallOptions): AsyncGenerator<ConfigVersion, void>;
  /**
   * Returns the current value, and keeps it current until disposal, until `signal` aborts, or until
   * the connection closes. If the schema refuses the stored value, it has the last valid one, and
   * `problem`. Cost: 1 round trip and 1 watch.
   */
  follow(options?: CallOptions): Promise<LiveConfig<Out>>;
  /** Deletes the value and its history, so the default applies. Cost: 3 round trips and 1 flush. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Describes the current version, even if the schema refuses it. Cost: 1 round trip. */
  explain(options?: CallOptions): Promise<ConfigExplanation>;
  /** Yields the result of `explain` now and after every change. */
  watch(options?: CallOptions): AsyncGenerator<ConfigExplanation, void>;
}

/** Returns the handle of a config. Does no I/O. Throws INVALID for an invalid name or option. */
export function config<In, Out>(
  on: OnCommitment,
  definition: ConfigDefinition<In, Out>,
): ConfigHandle<In, Out>;
export function config<In, Out = In>(
  on: OnCommitment,
  name: Name,
  options: OptionsWithSchema<In, Out>,
): ConfigHandle<In, Out>;
export function config<T>(
  on: OnCommitment,
  name: Name,
  options: { readonly default: T },
): ConfigHandle<T, JsonOf<T>>;
export function config(
  on: OnCommitment,
  name: Name,
  options?: ConfigOptions<unknown>,
): ConfigHandle;
export function config(
  on: OnCommitment,
  given: ConfigDefinition | Name,
  options?: ConfigOptions<unknown>,
): ConfigHandle {
  const definition = isDefinition("config", given, options)
    ? (given as ConfigDefinition)
    : readDefinition(given as Name, options);
  const document = new ConfigDocument(on, definition);
  requireGuarantee(document.layer, CONFIG.requires, document.object);
  return {
    name: document.name,
    get: async (call) => await document.parseCurrent(await document.readCurrent(call)),
    set: async (value, call = {}) => {
      requireWriteOptions(document, call);
      const stored = await document.toStored(value, "the value");
      // Only a rollback can get `not-found`.
      return (await writeVersion(document, { value: stored }, call)) as ConfigWritten<unknown>;
    },
    rollback: async (revision, call = {}) => {
      document.requireCount("revision", revision);
      requireWriteOptions(document, call);
      const { signal, timeoutMs } = call;
      const version = await document.readVersion(revision, { signal, timeoutMs });
      if (version === undefined) return missingVersion(document, revision);
      const value = await document.toStored(version.value, `revision ${revision}`);
      return await writeVersion(document, { value, restores: revision }, call);
    },
    history: (call) => document.history(call),
    follow: (call) => followConfig(document, call),
    delete: async (call) => deleteResult(document.object, await deleteObject(document, [], call)),
    explain: async (call) => await document.explain(await document.readCurrent(call)),
    async *watch(call) {
      for await (const kv of watchKey(document, currentKey(document.prefix), call, ({ kv }) => kv))
        yield await document.explain(kv);
    },
  };
}

type Untyped = ConfigDocument<unknown>;

function requireWriteOptions(document: Untyped, options: ConfigWriteOptions): void {
  requireCallOptions(document.object, options, { ifRevision: true });
  const { ifRevision } = options;
  // Treating undefined as "no condition" could overwrite another client's write.
  if (!("ifRevision" in options) || count.read(ifRevision) !== undefined) return;
  const remedy = "Give the revision that you have read. To write in any case, leave it out.";
  throw document.invalidValue("ifRevision", ifRevision, remedy);
}

async function writeVersion(
  document: Untyped,
  version: { readonly value: unknown; readonly restores?: number },
  { ifRevision, signal, timeoutMs }: ConfigWriteOptions,
): Promise<ConfigWritten<unknown> | Refused<"not-found">> {
  const args = { ...version, prefix: document.prefix, by: processName(document), ifRevision };
  const reply = await document.run(write, args, { signal, timeoutMs });
  if (reply.is === "written") return { ok: true, revision: reply.revision };
  if (reply.is === "not-found") return missingVersion(document, version.restores);
  const { revision, value } = reply;
  const why = `${document.object} has revision ${revision}, not ${ifRevision}`;
  return { ok: false, reason: "conflict", why, current: await document.parse({ value, revision }) };
}

function missingVersion({ object }: Untyped, revision: number | undefined): Refused<"not-found"> {
  return notFound(`revision ${revision} in the history of ${object}`);
}
