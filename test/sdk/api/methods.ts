/** Calls the methods that the profiles of the primitives list. */
import type { Methods } from "../../mechanisms/profile.ts";

export const work = (): void => {};

/** The arguments that are not their own name. */
const VALUES: Readonly<Record<string, unknown>> = {
  work,
  owner: { token: 1, holder: "a" },
  "1": 1,
};

/** Lists each method of `table` with its object, and the arguments before its options. */
export function callsOf(table: readonly Methods[]): (readonly [object, string, unknown[]])[] {
  return table.flatMap(([on, methods]) =>
    methods.split(" ").map((each) => {
      const [method = "", ...names] = each.split(":");
      const given = method === "locks" ? [["a"]] : names.map((name) => VALUES[name] ?? name);
      return [on, method, given] as const;
    }),
  );
}

/** Calls a method by name. If the method returns an iterator, also requests the first item. */
export async function call(on: object, method: string, given: readonly unknown[]): Promise<void> {
  const methods = on as Readonly<Record<string, (...given: readonly unknown[]) => unknown>>;
  const made = await methods[method]?.(...given);
  if (typeof made === "object" && made !== null && "next" in made) await call(made, "next", []);
}
