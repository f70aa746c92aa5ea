/** The commands for PostgreSQL as the backend. */
import type { CommandSpec, FlagSpec } from "./catalogue.ts";

const SCHEMA: FlagSpec = {
  usage: "--schema <name>",
  meaning: "the schema for Quorate's tables and functions (default quorate)",
};
const URL = "--url postgres://localhost/postgres";

export const POSTGRES: readonly CommandSpec[] = [
  {
    path: "postgres init",
    operands: "",
    summary: "Create or upgrade the schema in PostgreSQL, or print its SQL",
    details: `It upgrades the tables and the data of an earlier release, whose programs then stop working. connect() also creates the schema
if its database role is allowed to, but never upgrades it. The pg package is required, except with --print.`,
    flags: [
      SCHEMA,
      { usage: "--print", meaning: "print the SQL for your own migrations, and do not connect" },
    ],
    examples: ["quorate postgres init --print", `quorate postgres init ${URL}`],
    load: async () => (await import("../commands/postgres.ts")).init,
  },
  {
    path: "postgres doctor",
    operands: "",
    summary: "Check whether a PostgreSQL server is fit to be the backend",
    details:
      "It checks settings, the clock, the schema, privileges and notifications. It changes nothing. Exit code 1 if a check fails.",
    flags: [SCHEMA],
    examples: [`quorate postgres doctor ${URL}`, `quorate postgres doctor ${URL} --output json`],
    load: async () => (await import("../commands/postgres.ts")).doctor,
  },
  {
    path: "postgres raise-tokens",
    operands: "",
    summary: "Make new fencing tokens higher than those that a restore has lost",
    details: `Run it after you have restored PostgreSQL from a disk snapshot or a copy of its files, and before clients connect.
Open watches end with COMPACTED. It is safe to repeat.`,
    flags: [SCHEMA],
    examples: [
      `quorate postgres raise-tokens ${URL}`,
      `quorate postgres raise-tokens ${URL} --schema jobs`,
    ],
    load: async () => (await import("../commands/postgres.ts")).raise,
  },
];
