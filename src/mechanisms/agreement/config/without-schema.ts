/**
 * The handle for the protocol and the CLI, which have no schema. A value that
 * the followers' schema refuses keeps new processes from starting. So `set` and `rollback` use the
 * current value as a stand-in for the schema.
 */
import { fail } from "../../../base/errors.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { hasMask, unmask } from "../../kit/values/mask.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  config,
  type ConfigHandle,
  type ConfigWriteOptions,
  type ConfigWritten,
} from "./config.ts";
import { readDefinition } from "./definition.ts";
import { ConfigDocument } from "./document.ts";

type SetOptions = ConfigWriteOptions & { readonly changeTypes?: boolean | undefined };

interface HandleWithoutSchema extends ConfigHandle {
  set(value: unknown, options?: SetOptions): Promise<ConfigWritten<unknown>>;
  rollback(revision: number, options?: SetOptions): ReturnType<ConfigHandle["rollback"]>;
}

export function withoutSchema(on: OnCommitment, name: Name): HandleWithoutSchema {
  const handle = config(on, name);
  const requireSameTypes = (before: unknown, after: unknown): void => {
    const what = typeChange(before, after, "value");
    if (what === undefined) return;
    const remedy =
      "Use another value. If every process accepts this one, give changeTypes (--change-types).";
    throw fail("INVALID", { object: `config ${handle.name}`, what, remedy });
  };
  return {
    ...handle,
    set: async (given, { changeTypes, ...options }: SetOptions = {}) => {
      const isMasked = hasMask(given);
      if (changeTypes === true && !isMasked) return await handle.set(given, options);
      const current = await handle.get({ signal: options.signal, timeoutMs: options.timeoutMs });
      const value = isMasked ? unmask(given, current.value, "value") : given;
      if (changeTypes !== true) requireSameTypes(current.value, value);
      // Without this condition, an old secret could replace one that was written meanwhile.
      const conditional = isMasked ? { ifRevision: current.revision, ...options } : options;
      return await handle.set(value, conditional);
    },
    rollback: async (revision, { changeTypes, ...options }: SetOptions = {}) => {
      if (changeTypes !== true) {
        const call = { signal: options.signal, timeoutMs: options.timeoutMs };
        const past = await new ConfigDocument(on, readDefinition(name)).readVersion(revision, call);
        if (past !== undefined) requireSameTypes((await handle.get(call)).value, past.value);
      }
      return await handle.rollback(revision, options);
    },
  };
}

/** Describes the first field that is missing or has another type. Null matches every type. */
function typeChange(before: unknown, after: unknown, path: string): string | undefined {
  if (before === undefined || before === null || after === null) return undefined;
  if (after === undefined) return `${path} would be removed`;
  const [from, to] = [before, after].map((each) => (Array.isArray(each) ? "list" : typeof each));
  if (from !== to) return `${path} would change from ${from} to ${to}`;
  if (from !== "object") return undefined;
  const fields = new Map(Object.entries(after));
  return Object.entries(before)
    .map(([name, field]) => typeChange(field, fields.get(name), `${path}.${name}`))
    .find((change) => change !== undefined);
}
