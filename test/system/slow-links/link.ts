/** A TCP proxy that gives one client a long round trip to its backend. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Flow } from "../../../src/cli/up/proxy/flow.ts";

interface SlowLink {
  readonly url: string;
  /** Drops all further traffic of the open connections, and tells neither side. New ones work. */
  dieSilently(): void;
}

export async function startLink(backendUrl: string, roundTripMs: number): Promise<SlowLink> {
  const url = new URL(backendUrl);
  const target = { host: url.hostname, port: Number(url.port) };
  const options = { allowHalfOpen: true, noDelay: true };
  const flows: Flow[] = [];
  const proxy = createServer(options, async (client) => {
    client.on("error", () => {});
    // The TCP handshake takes a round trip too.
    await sleep(roundTripMs);
    if (client.destroyed) return;
    const server = connect({ ...target, ...options }).on("error", () => {});
    for (const flow of [new Flow(client, server, () => {}), new Flow(server, client, () => {})]) {
      flow.rule = { kind: "delay", ms: roundTripMs / 2 };
      flows.push(flow);
    }
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  url.port = String((proxy.address() as AddressInfo).port);
  return {
    url: url.href,
    dieSilently: () => {
      for (const flow of flows) flow.rule = { kind: "swallow" };
    },
  };
}
