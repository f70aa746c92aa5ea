/** `quorate serve --backend URL` serves the HTTP protocol over another backend until it is stopped. */
import { redactUrl } from "../../sdk/address.ts";
import { connect } from "../../sdk/index.ts";
import { startGateway } from "../../server/gateway.ts";
import type { Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { serverLog } from "../server-log.ts";
import { notifyManager } from "../service-manager.ts";
import type { ServeSettings } from "../settings.ts";
import { untilAborted } from "../waiting.ts";

export async function run(
  { terminal, environment, interrupt, tls, credentials }: Context,
  backend: string,
  settings: ServeSettings,
): Promise<ExitCode> {
  const log = serverLog(terminal);
  const warn = (message: string): void => log({ level: "warn", message });
  const options = { service: "quorate", signal: interrupt, logger: { warn }, tls, credentials };
  await using q = await connect(backend, options);
  const gateway = await startGateway(q, { ...settings, warn, log });
  const { url } = gateway;
  if (terminal.format === "json") terminal.json({ url, pid: process.pid });
  else {
    terminal.line(`quorate serves ${url} over ${redactUrl(backend)}`);
    terminal.line(`Console: ${url}/`);
    terminal.line(`\nTry next, in another terminal:\n  curl ${url}/v1/objects`);
  }
  await notifyManager("READY=1", environment, warn);
  await untilAborted(interrupt);
  log({ level: "info", message: "draining; a second signal exits immediately" });
  await Promise.all([notifyManager("STOPPING=1", environment, warn), gateway.close()]);
  return EXIT.ok;
}
