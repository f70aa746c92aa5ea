/**
 * Reads the stored versions of a config, and applies this process's schema.
 *
 * Invariant: a value gets the type `Out` only by passing the schema. The store has no schema,
 * because releases with different schemas run together.
 */
import { fail } from "../../../base/errors.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { isReadable } from "../../kit/object/list.ts";
import { type Kind, PrimitiveObject } from "../../kit/object/object.ts";
import type { Checked } from "../../kit/values/standard-schema.ts";
import { tryValidate } from "../../kit/values/typed-values.ts";
import type { ConfigDefinition } from "./definition.ts";
import { currentKey, currentVersion, pastKey, pastVersion, type Version } from "./procedures.ts";

export const CONFIG: Kind = { name: "config", requires: { consistency: "linearizable" } };

export interface ConfigValue<T> {
  readonly value: T;
  /** Grows with each write, by any amount. It is 0 while nothing is stored. */
  readonly revision: number;
}

/** A version as it is stored. Its value has not passed this process's schema. */
export interface ConfigVersion extends ConfigValue<unknown> {
  /** The process that wrote it, such as `billing@pod-7`. */
  readonly by: string;
  /** When it was written, by the backend's clock. */
  readonly writtenAt: Date;
  /** For a rollback, the revision whose value it restored. */
  readonly restores?: number | undefined;
}

/** The current version. While nothing is stored, it has revision 0 and no value. */
export interface ConfigExplanation extends Explanation<"config">, Partial<ConfigVersion> {
  readonly revision: number;
  /** Set if this process's schema refuses the value. */
  readonly problem?: string | undefined;
}

export class ConfigDocument<Out> extends PrimitiveObject {
  readonly definition: ConfigDefinition<unknown, Out>;

  constructor(on: OnCommitment, definition: ConfigDefinition<unknown, Out>) {
    super(on, CONFIG, definition.name);
    this.definition = definition;
  }

  async readCurrent(options?: CallOptions): Promise<KeyValue | undefined> {
    return (await this.read(currentKey(this.prefix), options)).kv;
  }

  /** Returns the JSON form of a value to store. Throws INVALID if JSON or the schema refuses it. */
  async toStored(given: unknown, what: string): Promise<unknown> {
    const copy = toJsonData(given, "value");
    if ("problem" in copy) throw notJsonError(this.object, copy);
    if (copy.value === undefined)
      throw this.invalid("value is undefined", "Give null, or call delete().");
    await this.#requireValid(copy.value, what);
    return copy.value;
  }

  /** Returns the default value. Throws INVALID if the schema refuses it. */
  async parseDefault(): Promise<Out> {
    return await this.#requireValid(this.definition.default, "the default");
  }

  /** Applies the schema to a stored value. Throws LAYOUT (definite) if the schema refuses it. */
  async parse({ value, revision }: ConfigValue<unknown>): Promise<ConfigValue<Out>> {
    if (revision === 0) return { value: await this.parseDefault(), revision };
    const parsed = await this.#validate(value);
    if ("value" in parsed) return { value: parsed.value, revision };
    throw fail("LAYOUT", {
      object: this.object,
      what: `revision ${revision} does not match this process's schema: ${parsed.problem}`,
      remedy: "Set a value that matches, roll back, or deploy a release that accepts it.",
    });
  }

  /** Like `parse`, for the current key. Also throws LAYOUT if the record is unreadable. */
  async parseCurrent(kv: KeyValue | undefined): Promise<ConfigValue<Out>> {
    const value = kv && currentVersion.decode(kv).value;
    return await this.parse({ value, revision: kv?.modRevision ?? 0 });
  }

  async explain(kv: KeyValue | undefined): Promise<ConfigExplanation> {
    if (kv === undefined)
      return { ...explanationOf("config", this, "nothing is stored"), revision: 0 };
    const version = versionOf(kv.modRevision, currentVersion.decode(kv));
    const { revision, by, restores, writtenAt: since } = version;
    const summary = joinFacts(
      `revision ${revision}`,
      `written by ${by}`,
      restores !== undefined && `restores revision ${restores}`,
    );
    const parsed = await this.#validate(version.value);
    const problem = "problem" in parsed ? parsed : undefined;
    const trouble = problem && `this process's schema refuses the value: ${problem.problem}`;
    return { ...explanationOf("config", this, summary, trouble), since, ...version, ...problem };
  }

  /** Returns the version with this revision, if it is kept. Cost: up to two round trips. */
  async readVersion(revision: number, options: CallOptions): Promise<Version | undefined> {
    // A version moves from the current key to a past key, so read them in that order.
    const current = await this.readCurrent(options);
    if (current?.modRevision === revision) return currentVersion.decode(current);
    const { kv } = await this.read(pastKey(this.prefix, revision), options);
    return kv && pastVersion.decode(kv);
  }

  async *history(options?: CallOptions): AsyncGenerator<ConfigVersion, void> {
    const first = await this.readCurrent(options);
    if (first === undefined) return;
    const current = currentVersion.decode(first);
    yield versionOf(first.modRevision, current);
    for (const revision of current.past) {
      const { kv } = await this.read(pastKey(this.prefix, revision), options);
      if (kv !== undefined && isReadable(this, pastVersion, kv))
        yield versionOf(revision, pastVersion.decode(kv));
    }
  }

  /** Validates a copy, because a schema may change its input or return it to the caller. */
  #validate(value: unknown): Promise<Checked<Out>> {
    const copy: unknown = value === undefined ? value : JSON.parse(JSON.stringify(value));
    return tryValidate(this.definition.schema, copy);
  }

  async #requireValid(value: unknown, what: string): Promise<Out> {
    const parsed = await this.#validate(value);
    if ("value" in parsed) return parsed.value;
    const problem = `${what} does not match the schema: ${parsed.problem}`;
    throw this.invalid(problem, "Use another value, or fix the schema.");
  }
}

function versionOf(revision: number, { value, by, atMs, restores }: Version): ConfigVersion {
  return { revision, value, by, writtenAt: dateOf(atMs), ...(restores && { restores }) };
}
