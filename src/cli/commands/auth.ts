/**
 * `quorate auth …` manages users, roles and permissions. New passwords are read from standard
 * input, because other users of the machine can see the command line. Only a hash of the new
 * password is sent to the server.
 */
import { fail } from "../../base/errors.ts";
import type { Access, AuthCommand } from "../../contract/auth.ts";
import { OPEN_END, type AuthShowRequest, type AuthShowResponse } from "../../contract/requests.ts";
import { hostPasswords } from "../../host/passwords.ts";
import { decodeText } from "../../host/text.ts";
import { callOptions, withKeyspace, type Context, type CommandHandler } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { keyRange } from "../key-range.ts";
import { jsonBytes, escapeBytes, table } from "../output.ts";
import { readInput } from "../standard-input.ts";

async function sendCommand(
  context: Context,
  command: AuthCommand,
  message: string,
): Promise<ExitCode> {
  return await withKeyspace(context, async (keyspace) => {
    const reply = await keyspace.call({ kind: "auth", order: command }, callOptions(context));
    const { authRevision } = reply;
    if (context.terminal.format === "json") context.terminal.json({ done: message, authRevision });
    else context.terminal.line(message);
    return EXIT.ok;
  });
}

async function query(
  context: Context,
  of: AuthShowRequest["of"],
  name: string | undefined,
  print: (reply: AuthShowResponse) => Promise<void> | void,
): Promise<ExitCode> {
  return await withKeyspace(context, async (keyspace) => {
    await print(await keyspace.call({ kind: "authShow", of, name }, callOptions(context)));
    return EXIT.ok;
  });
}

function namePrinter(context: Context, key: string): (reply: AuthShowResponse) => void {
  const { terminal } = context;
  return (reply) => {
    if (terminal.format === "json") terminal.json({ [key]: reply.names });
    else if (reply.names.length === 0) terminal.note(`no ${key}`);
    else for (const name of reply.names) terminal.line(name);
  };
}

/** Reads a password from the first line of standard input that is not empty, and returns its hash. */
async function readPasswordHash(): Promise<string> {
  const password = /[^\r\n]+/.exec(decodeText(await readInput(), "password"))?.[0] ?? "";
  if (password !== "") return await hostPasswords.hash(password);
  throw fail("INVALID", {
    object: "password",
    what: "is empty",
    remedy:
      "Give it on standard input, or use --without-password for a user with a client certificate.",
  });
}

export const enable: CommandHandler = (context) =>
  sendCommand(context, { kind: "enable" }, "authentication is enabled");
export const disable: CommandHandler = (context) =>
  sendCommand(context, { kind: "disable" }, "authentication is disabled");
export const status: CommandHandler = (context) =>
  query(context, "state", undefined, ({ enabled, authRevision }) => {
    const { terminal } = context;
    if (terminal.format === "json") return terminal.json({ enabled, authRevision });
    terminal.line(
      `authentication is ${enabled ? "enabled" : "disabled"} (revision ${authRevision} of users and roles)`,
    );
  });

export const userAdd: CommandHandler = async (context, [name = ""], flags) => {
  const secret = flags.on("without-password") ? {} : { password: await readPasswordHash() };
  return await sendCommand(context, { kind: "addUser", name, ...secret }, `user ${name} added`);
};
export const userPassword: CommandHandler = async (context, [name = ""]) => {
  const command = { kind: "changePassword", name, password: await readPasswordHash() } as const;
  return await sendCommand(context, command, `password of user ${name} changed`);
};
export const userDelete: CommandHandler = (context, [name = ""]) =>
  sendCommand(context, { kind: "deleteUser", name }, `user ${name} deleted`);
export const userList: CommandHandler = (context) =>
  query(context, "users", undefined, namePrinter(context, "users"));
export const userShow: CommandHandler = (context, [user = ""]) =>
  query(context, "user", user, namePrinter(context, "roles"));
export const userGrant: CommandHandler = (context, [name = "", role = ""]) =>
  sendCommand(context, { kind: "grantRole", name, role }, `user ${name} has role ${role}`);
export const userRevoke: CommandHandler = (context, [name = "", role = ""]) =>
  sendCommand(
    context,
    { kind: "revokeRole", name, role },
    `user ${name} no longer has role ${role}`,
  );

export const roleAdd: CommandHandler = (context, [name = ""]) =>
  sendCommand(context, { kind: "addRole", name }, `role ${name} added`);
export const roleDelete: CommandHandler = (context, [name = ""]) =>
  sendCommand(context, { kind: "deleteRole", name }, `role ${name} deleted`);
export const roleList: CommandHandler = (context) =>
  query(context, "roles", undefined, namePrinter(context, "roles"));
export const roleShow: CommandHandler = (context, [role = ""]) =>
  query(context, "role", role, async ({ permissions }) => {
    const { terminal } = context;
    if (terminal.format === "json") {
      const each = permissions.map(({ access, key, end }) => {
        return { access, key: jsonBytes(key), end: end === undefined ? undefined : jsonBytes(end) };
      });
      return terminal.json({ permissions: each });
    }
    const rows = permissions.map(({ access, key, end }) => {
      const until = end === undefined ? "this key" : end === OPEN_END ? "no end" : escapeBytes(end);
      return [access, escapeBytes(key), until];
    });
    terminal.line(await table(["ACCESS", "FROM", "TO"], rows));
  });
export const roleGrant: CommandHandler = (
  context,
  [name = "", accessText = "", key = ""],
  flags,
) => {
  const access = parseAccess(accessText);
  const permission = { access, ...rangeOf(key, flags) };
  const command = { kind: "grantPermission", name, permission } as const;
  return sendCommand(context, command, `role ${name} was granted ${access} access`);
};
export const roleRevoke: CommandHandler = (context, [name = "", key = ""], flags) => {
  const range = rangeOf(key, flags);
  const command = { kind: "revokePermission", name, range } as const;
  return sendCommand(context, command, `permission revoked from role ${name}`);
};

function rangeOf(key: string, flags: Flags): ReturnType<typeof keyRange> {
  const range = keyRange(key, flags);
  if (!flags.on("from-key")) return range;
  if (range.end === undefined) return { key: range.key, end: OPEN_END };
  throw fail("INVALID", {
    object: "--from-key",
    what: "cannot be combined with --prefix or --range-end",
    remedy: "Give only one of them.",
  });
}

function parseAccess(word: string): Access {
  if (word === "read" || word === "write" || word === "readwrite") return word;
  throw fail("INVALID", {
    object: "access",
    what: `${JSON.stringify(word)} is not a kind of access`,
    remedy: "Give read, write or readwrite.",
  });
}
