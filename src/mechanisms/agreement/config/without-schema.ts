/**
 * The handle for the protocol and the CLI, which have no schema. A value that
 * the followers' schema refuses keeps new processes from starting. So `set` uses the current value
 * as a stand-in for the schema.
 */
import { fail } from "../../../base/errors.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/name.ts";
import {
  config,
  type ConfigHandle,
  type ConfigWriteOptions,
  type ConfigWritten,
} from "./config.ts";

type SetOptions = ConfigWriteOptions & { readonly changeTypes?: boolean | undefined };

interface HandleWithoutSchema extends ConfigHandle {
  set(value: unknown, options?: SetOptions): Promise<ConfigWritten<unknown>>;
}

export function withoutSchema(on: OnCommitment, name: Name): HandleWithoutSchema {
  const handle = config(on, name);
  return {
    ...handle,
    set: async (value, { changeTypes, ...options }: SetOptions = {}) => {
      const { signal, timeoutMs } = options;
      const current = changeTypes === true ? undefined : await handle.get({ signal, timeoutMs });
      const what = typeChange(current?.value, value, "value");
      if (what === undefined) return await handle.set(value, options);
      const remedy =
        "Correct the value. If every process accepts it, give changeTypes (--change-types).";
      throw fail("INVALID", { object: `config ${handle.name}`, what, remedy });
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
