/** `quorate serve --demo` runs a small shop on a temporary store until it is stopped. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fail } from "../../base/errors.ts";
import { type ServerEvent, startServer } from "../../server/index.ts";
import type { Context } from "../context.ts";
import { openShop } from "../demo/shop.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { serverLog } from "../server-log.ts";
import { flagOf, type ServeSettings, SETTINGS } from "../settings.ts";
import { untilAborted } from "../waiting.ts";

/** The demo ignores all other settings, so that it can never write into a real store. */
const USED: readonly string[] = ["listen", "insecureBind", "allowOrigins", "etcdApi"];

export async function run(
  { terminal, interrupt }: Context,
  flags: Flags,
  { listen, insecureBind, allowOrigins, etcdApi }: ServeSettings,
): Promise<ExitCode> {
  const others = flags.only(SETTINGS.map(({ key }) => key).filter((key) => !USED.includes(key)));
  const unused = Object.keys(others).find((key) => others[key] !== undefined);
  if (unused !== undefined)
    throw fail("CONFIG", {
      object: flagOf(unused),
      what: "has no effect with --demo",
      remedy: "Leave it out.",
    });
  const dataDir = await mkdtemp(join(tmpdir(), "quorate-demo-"));
  await using _directory = { [Symbol.asyncDispose]: () => rm(dataDir, { recursive: true }) };
  const log = (line: ServerEvent): void => {
    if (line.event === "action") serverLog(terminal)(line);
  };
  const server = await startServer({ dataDir, listen, insecureBind, allowOrigins, etcdApi, log });
  await using _server = { [Symbol.asyncDispose]: () => server.close() };
  await using _shop = await openShop(server.url);
  const { url, clientUrls } = server;
  if (terminal.format === "json") terminal.json({ url, dataDir, pid: process.pid });
  else {
    terminal.line(`A demo shop runs on ${url}. ^C stops it and deletes its data.`);
    terminal.line(`Console: ${clientUrls[0]}/`);
    terminal.line(
      "\nSome emails have failed, one order is stuck, and two services are in a deadlock.",
    );
  }
  await untilAborted(interrupt);
  return EXIT.ok;
}
