/** Converts between a registry's records and the members that users see. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Kind, PrimitiveObject } from "../../kit/object/object.ts";
import { validateWithSchema } from "../../kit/values/standard-schema.ts";
import { tryValidate } from "../../kit/values/typed-values.ts";
import type { RegistryDefinition } from "./definition.ts";
import { memberRecord, MEMBERS, requireSmall } from "./procedures.ts";

export const REGISTRY: Kind = {
  name: "registry",
  itemName: "member",
  requires: { consistency: "linearizable" },
};

export interface Member<T = unknown> {
  /** Identifies the member, such as `10.0.0.4:8080`. Quorate never connects to it. */
  readonly address: string;
  readonly meta: T;
  /** The process that registered it, such as `search@pod-7`. */
  readonly by: string;
  /** When it last entered the registry, by the backend's clock. */
  readonly joinedAt: Date;
}

/** A member whose record has an unknown layout, or whose metadata the reader's schema refuses. */
export interface UnreadableMember {
  readonly address: string;
  readonly problem: string;
}

export type MemberInfo<T = unknown> =
  | (Member<T> & { readonly state: "healthy" | "unhealthy" })
  | (UnreadableMember & { readonly state: "unreadable" });

export class StoredRegistry<T> extends PrimitiveObject {
  readonly #schema: RegistryDefinition<unknown, T>["meta"];

  constructor(on: OnCommitment, { name, meta }: RegistryDefinition<unknown, T>) {
    super(on, REGISTRY, name);
    this.#schema = meta;
  }

  /** Returns the JSON form of `meta`. Throws INVALID or TOO_LARGE (both definite). */
  async toStored(meta: unknown): Promise<unknown> {
    const copy = toJsonData(meta, "meta");
    if ("problem" in copy) throw notJsonError(this.object, copy);
    requireSmall(copy.value, this.object);
    const checked = await validateWithSchema(this.#schema, copy.value);
    if (!("problem" in checked)) return copy.value;
    throw this.invalid(`its schema refuses meta: ${checked.problem}`, "Correct the metadata.");
  }

  requireHealth(healthy: unknown): void {
    if (typeof healthy === "boolean") return;
    throw this.invalidValue("healthy", healthy, "Give true or false.");
  }

  /** Reads the key of a member. Never throws, even if the schema does. */
  async parse(kv: KeyValue): Promise<MemberInfo<T>> {
    const address = text(kv.key.slice(this.withNamespace(this.key(MEMBERS)).length) as Bytes);
    const stored = memberRecord.read(kv);
    if (stored === undefined)
      return { state: "unreadable", address, problem: "its record has an unknown layout" };
    const checked = await tryValidate(this.#schema, stored.meta);
    if ("problem" in checked)
      return { state: "unreadable", address, problem: `meta: ${checked.problem}` };
    const { healthy, by, joinedAtMs } = stored;
    const state = healthy ? "healthy" : "unhealthy";
    return { address, state, meta: checked.value, by, joinedAt: dateOf(joinedAtMs) };
  }
}
