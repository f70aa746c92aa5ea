/** The commands that move a store's data to another backend. */
import type { CommandSpec, FlagSpec } from "./catalogue.ts";

const flags = (cancel: string): readonly FlagSpec[] => [
  { usage: "--dry-run", meaning: "show the data and what the target cannot hold; change nothing" },
  { usage: "--yes", meaning: "do not ask for confirmation" },
  { usage: "--cancel", meaning: `end an unfinished move: ${cancel}` },
];

export const MOVING: readonly CommandSpec[] = [
  {
    path: "migrate",
    operands: "",
    summary: "Move all data to an empty store on another backend, and close the old store for good",
    details: `Jobs, runs, deadlines, positions and fencing tokens come along. Users and roles do not. etcd can only be the source.

It closes the source, copies it, waits for the source's sessions to expire, verifies the copy, and opens the target.
Meanwhile the clients of both stores get the error MOVED, so the two never serve at once. Then restart your programs with the new URL.

If it stops halfway, run it again to continue, or add --cancel. Once the source has moved, it cannot be opened again.
With --dry-run, the exit code is 1 if the move would be refused.`,
    flags: [
      { usage: "--from <url>", meaning: "the source", required: true },
      { usage: "--to <url>", meaning: "the target, which must be empty", required: true },
      ...flags("open the source again, and delete the copy"),
    ],
    examples: [
      "quorate put greeting hello --url file:./old",
      "quorate migrate --from file:./old --to file:./new --dry-run",
      "quorate migrate --from file:./old --to file:./new --yes",
      "quorate migrate --from file:./new --to postgres://localhost/postgres --dry-run",
    ],
    load: async () => (await import("../commands/migrate.ts")).migrate,
  },
  {
    path: "export",
    operands: "<file>",
    summary: "Move all data to a file, and close the store for good",
    details: `This is the first half of migrate, for stores that no one machine can reach. quorate import is the second half.
It is not a backup: the store at --url stops serving. For a backup, see quorate snapshot save.

If it stops halfway, run it again with the same file, or add --cancel. The file is not encrypted.`,
    flags: [
      ...flags("open the store again"),
      {
        usage: "--target-is-lost",
        meaning: "export a store that has already moved, because its target is gone for good",
      },
    ],
    examples: [
      "quorate put greeting hello --url file:./leaving",
      "quorate export shop.export --url file:./leaving --dry-run",
      "quorate export shop.export --url file:./leaving --yes",
    ],
    load: async () => (await import("../commands/migrate.ts")).exportFile,
  },
  {
    path: "import",
    operands: "<file>",
    summary: "Load a file that export has written into an empty store",
    details: `The store at --url opens once its copy is verified. It cannot be etcd. A file that is damaged or cut short is refused.
Import a file into one store only: two stores would each run the same jobs, and grant the same locks.

If it stops halfway, run it again to continue, or add --cancel.`,
    flags: flags("delete the copy"),
    examples: [
      "quorate put greeting hello --url file:./here",
      "quorate export here.export --url file:./here --yes",
      "quorate import here.export --url file:./there --dry-run",
      "quorate import here.export --url file:./there --yes",
    ],
    load: async () => (await import("../commands/migrate.ts")).importFile,
  },
];
