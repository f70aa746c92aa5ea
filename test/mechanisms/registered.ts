/** The streams and waiting calls of all registered primitives, for the suites that test each. */
import { apis } from "../../src/mechanisms/apis.ts";
import type { Stream } from "./outages.ts";
import { PROFILES } from "./profiles.ts";

export const streams = apis.flatMap(({ descriptor, streams: own = {} }) => {
  const { name: kind, handle, inspectOptions = {} } = descriptor;
  const { change, streams: rows } = PROFILES[kind] ?? {};
  const watch: Stream = (q) =>
    (
      handle(q, "a" as never, inspectOptions as never) as { watch: () => ReturnType<Stream> }
    ).watch();
  return Object.keys(own).map((method) => {
    const name = `${kind} ${method}`;
    return {
      name,
      row: method === "watch" ? ([() => {}, watch, change] as const) : rows?.[method],
    };
  });
});

export const callsOf = (field: "waits" | "loops") =>
  Object.entries(PROFILES).flatMap(([kind, profile]) =>
    Object.entries(profile[field] ?? {}).map(
      ([method, row]) => [`${kind} ${method}`, row] as const,
    ),
  );
