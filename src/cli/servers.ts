/** The servers of a command that works only with a Quorate server. */
import type { ExchangeOptions } from "../backends/remote/exchange.ts";
import { fail } from "../base/errors.ts";
import { hostClock } from "../host/clock.ts";
import { parseServerUrl, redactUrl } from "../sdk/address.ts";
import { networkOf } from "../sdk/platform.ts";
import type { Context } from "./context.ts";

/** Throws CONFIG, with `remedy`, if `--url` names another backend. */
export async function serversOf(
  { url, tls, credentials, timeoutMs, interrupt }: Context,
  remedy = "Give --url with the address of any member, such as quorate://HOST:PORT.",
): Promise<ExchangeOptions> {
  const label = redactUrl(url);
  if (!/^quorates?:/.test(url))
    throw fail("CONFIG", {
      object: `url ${label}`,
      what: "is not the address of a server",
      remedy,
    });
  const { addresses, credentials: inUrl } = parseServerUrl(url);
  return {
    addresses,
    network: await networkOf(url, { tls }),
    clock: hostClock,
    label,
    program: "quorate-cli",
    credentials: credentials ?? inUrl,
    timeoutMs,
    signal: interrupt,
  };
}
