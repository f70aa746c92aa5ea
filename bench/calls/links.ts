/** The ways in which clients reach a store: directly, through a relay that counts, or with a delay. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { startChild } from "../child.ts";

export interface Link extends Disposable {
  /** The URL that clients connect to. */
  readonly url: string;
  /** The round trips so far, or NaN if this link does not count them. */
  roundTrips(): number;
}

export type OpenLink = (url: string) => Promise<Link>;

export const directLink: OpenLink = (url) =>
  Promise.resolve({ url, roundTrips: () => Number.NaN, [Symbol.dispose]: () => {} });

/** Adds about 1 ms to each round trip. */
export const delayedLink: OpenLink = async (url) => {
  const proxy = await startChild("delay-proxy.js", [portOf(url)]);
  return {
    url: withPort(url, Number(proxy.greeting)),
    roundTrips: () => Number.NaN,
    [Symbol.dispose]: () => proxy.stop(),
  };
};

/**
 * A round trip begins when a client sends on a connection on which the server was the last to send. So the
 * count needs no knowledge of the protocol, and pipelined requests count once.
 */
export const countingLink: OpenLink = async (url) => {
  let roundTrips = 0;
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect({ port: portOf(url), host: "127.0.0.1", noDelay: true });
    let awaitsReply = false;
    client.on("data", () => {
      if (!awaitsReply) roundTrips++;
      awaitsReply = true;
    });
    server.on("data", () => {
      awaitsReply = false;
    });
    client.on("error", () => server.destroy()).pipe(server);
    server.on("error", () => client.destroy()).pipe(client);
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  return {
    url: withPort(url, (relay.address() as AddressInfo).port),
    roundTrips: () => roundTrips,
    [Symbol.dispose]: () => void relay.close(),
  };
};

const portOf = (url: string): number => Number(new URL(url).port);

function withPort(url: string, port: number): string {
  const changed = new URL(url);
  changed.port = String(port);
  return changed.href;
}
