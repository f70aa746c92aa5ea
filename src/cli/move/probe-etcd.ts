/**
 * Refuses a Quorate server that a move names by `etcd://`. Through that API the server would not
 * know of the move, and would go on firing deadlines while its keys are copied.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { get as getOverTls } from "node:https";
import { text } from "node:stream/consumers";
import { fail } from "../../base/errors.ts";
import { loadTlsOptions } from "../../host/tls-network.ts";
import { etcdEndpointsIn } from "../../sdk/address.ts";
import type { Context } from "../context.ts";

/** Errors: CONFIG (definite). An endpoint that does not respond counts as etcd. */
export async function refuseQuorateServer(
  url: string,
  tls: Context["tls"],
  signal: AbortSignal,
): Promise<void> {
  const endpoints = etcdEndpointsIn(url);
  const version = await Promise.any(endpoints.map((each) => versionOf(each, tls, signal))).catch(
    () => "",
  );
  if (!version.includes('"quorate":')) return;
  throw fail("CONFIG", {
    object: `etcd://${endpoints.join(",")}`,
    what: "is a Quorate server, which cannot take part in a move through its etcd API",
    remedy: `Name it ${tls === undefined ? "quorate" : "quorates"}://${endpoints.join(",")}.`,
  });
}

async function versionOf(
  endpoint: string,
  tls: Context["tls"],
  signal: AbortSignal,
): Promise<string> {
  const options = { signal, agent: false, ...(tls && (await loadTlsOptions(tls, ""))) };
  const request =
    tls === undefined
      ? get(`http://${endpoint}/version`, options)
      : getOverTls(`https://${endpoint}/version`, options);
  request.on("error", () => {});
  const [response] = (await once(request, "response")) as [IncomingMessage];
  return await text(response);
}
