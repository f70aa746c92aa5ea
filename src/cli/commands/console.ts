/** `quorate console` serves the console over any backend until it is stopped. */
import { redactUrl } from "../../sdk/address.ts";
import { startGateway } from "../../server/gateway.ts";
import { type Context, withConnection } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { remoteMember } from "../mesh-member.ts";
import { serverLog } from "../server-log.ts";
import { untilAborted } from "../waiting.ts";

/** The page waits for all meshes, so a member that hangs must not delay it for long. */
const MESH_TIMEOUT_MS = 2_000;

export function run(
  context: Context,
  _operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const { terminal, interrupt } = context;
  const log = serverLog(terminal);
  const list = (flag: string): readonly string[] | undefined =>
    flags
      .text(flag)
      ?.split(",")
      .map((each) => each.trim());
  const timeoutMs = Math.min(context.timeoutMs, MESH_TIMEOUT_MS);
  const meshes = list("mesh")?.map((target) => remoteMember(context, flags, target, timeoutMs));
  // A mesh needs no backend, but the protocol needs a store. An empty one takes its place.
  const isMeshOnly = meshes !== undefined && !flags.text("url");
  const store = isMeshOnly ? { url: "memory:", timeoutMs: context.timeoutMs, interrupt } : context;
  return withConnection(store, async (q) => {
    const gateway = await startGateway(q, {
      listen: flags.text("listen") ?? "127.0.0.1:2378",
      readOnly: flags.on("read-only") || isMeshOnly,
      meshes,
      redact: list("redact"),
      allowOrigins: list("allow-origins"),
      basePath: flags.text("base-path"),
      tokenFile: flags.text("token-file"),
      certFile: flags.text("cert-file"),
      keyFile: flags.text("key-file"),
      insecureBind: flags.on("insecure-bind"),
      log,
      warn: (message) => log({ level: "warn", message }),
    });
    if (terminal.format === "json") terminal.json({ url: gateway.url, pid: process.pid });
    else if (isMeshOnly)
      terminal.line(`Console: ${gateway.url}/#/meshes\nIt shows no backend; ^C stops`);
    else terminal.line(`Console: ${gateway.url}/\nIt shows ${redactUrl(context.url)}; ^C stops`);
    await untilAborted(interrupt);
    await gateway.close();
    return EXIT.ok;
  });
}
