/** The commands that manage users and roles. */
import type { CommandSpec, FlagSpec } from "./catalogue.ts";
import type * as handlers from "../commands/auth.ts";
import type { CommandHandler } from "../context.ts";

type Handlers = typeof handlers;

const load = (name: keyof Handlers) => async (): Promise<CommandHandler> =>
  (await import("../commands/auth.ts"))[name];

const RANGE: readonly FlagSpec[] = [
  { usage: "-p, --prefix", meaning: "all keys that begin with KEY" },
  {
    usage: "--range-end <key>",
    meaning: "all keys from KEY up to, but not including, this key",
  },
  { usage: "--from-key", meaning: "all keys from KEY on" },
  { usage: "-x, --escapes", meaning: "read \\xNN in arguments as a byte and \\\\ as a backslash" },
];

const command = (
  path: keyof Handlers,
  words: string,
  operands: string,
  summary: string,
  examples: readonly string[],
  rest: Partial<CommandSpec> = {},
): CommandSpec => ({
  path: `auth ${words}`,
  operands,
  summary,
  flags: [],
  examples,
  load: load(path),
  ...rest,
});

const user = "<user>";
const role = "<role>";

export const AUTH: readonly CommandSpec[] = [
  command(
    "userAdd",
    "user add",
    user,
    "Add a user",
    [
      'echo "secret" | quorate auth user add ann',
      "quorate auth user add backup --without-password",
    ],
    {
      details: "The password is read from the first line of standard input.",
      flags: [
        {
          usage: "--without-password",
          meaning: "the user authenticates with a client certificate only",
        },
      ],
    },
  ),
  command("roleAdd", "role add", role, "Add a role without permissions", [
    "quorate auth role add reader",
    "quorate auth role grant reader read config/ --prefix",
  ]),
  command(
    "roleGrant",
    "role grant",
    "<role> <access> <key>",
    "Allow a role to read or write a key or a range of keys",
    ["quorate auth role add writer", "quorate auth role grant writer readwrite config/ --prefix"],
    {
      details: "ACCESS is read, write or readwrite.",
      flags: RANGE,
    },
  ),
  command("roleShow", "role show", role, "Show the permissions of a role", [
    "quorate auth role add auditor",
    "quorate auth role show auditor",
  ]),
  command("roleList", "role list", "", "List all roles", [
    "quorate auth role list",
    "quorate auth role list --output json",
  ]),
  command("userGrant", "user grant", "<user> <role>", "Give a role to a user", [
    "quorate auth role add operator",
    "quorate auth user add bob --without-password",
    "quorate auth user grant bob operator",
  ]),
  command("userShow", "user show", user, "Show the roles of a user", [
    "quorate auth user add carol --without-password",
    "quorate auth user show carol",
  ]),
  command("userList", "user list", "", "List all users", [
    "quorate auth user list",
    "quorate auth user list --output json",
  ]),
  command(
    "userPassword",
    "user password",
    user,
    "Change the password of a user",
    ['echo "old" | quorate auth user add dave', 'echo "new" | quorate auth user password dave'],
    { details: "The password is read from the first line of standard input." },
  ),
  command(
    "enable",
    "enable",
    "",
    "Enable authentication",
    [
      'echo "secret" | quorate auth user add root',
      "quorate auth user grant root root",
      "quorate auth enable",
      "quorate auth disable --user root:secret",
    ],
    {
      details: `From then on each client must authenticate as a user. There must be a user root with the role root, which may
do everything. Without TLS, passwords are sent in plain text: then enable authentication only for clients on this machine.`,
    },
  ),
  command("disable", "disable", "", "Disable authentication; users and roles are kept", [
    "quorate auth disable",
    "quorate auth status",
  ]),
  command("status", "status", "", "Show whether authentication is enabled", [
    "quorate auth status",
    "quorate auth status --output json",
  ]),
  command("userRevoke", "user revoke", "<user> <role>", "Remove a role from a user", [
    "quorate auth role add guest",
    "quorate auth user add erin --without-password",
    "quorate auth user grant erin guest",
    "quorate auth user revoke erin guest",
  ]),
  command(
    "roleRevoke",
    "role revoke",
    "<role> <key>",
    "Remove a permission from a role",
    [
      "quorate auth role add tester",
      "quorate auth role grant tester read test/ --prefix",
      "quorate auth role revoke tester test/ --prefix",
    ],
    { details: "KEY and the flags must be the same as in quorate auth role grant.", flags: RANGE },
  ),
  command("roleDelete", "role delete", role, "Delete a role and remove it from its users", [
    "quorate auth role add old",
    "quorate auth role delete old",
  ]),
  command("userDelete", "user delete", user, "Delete a user", [
    "quorate auth user add frank --without-password",
    "quorate auth user delete frank",
  ]),
];
