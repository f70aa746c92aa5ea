/**
 * A TCP proxy that adds about 1 ms to each round trip. It delays only what the server sends. That
 * needs half the timers, and every path from a client through the server to a client is as long.
 */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Timers tick once per ms. Sending at the first tick after 0.5 ms gives 1 ms on average. */
const HOLD_MS_MIN = 0.5;

interface Held {
  readonly client: Socket;
  /** `undefined` is the end of the stream. */
  readonly bytes: Buffer | undefined;
  readonly since: number;
}

const held: Held[] = [];

function hold(client: Socket, bytes?: Buffer): void {
  if (held.push({ client, bytes, since: performance.now() }) === 1) setTimeout(sendDue, 1);
}

function sendDue(): void {
  for (let next = held[0]; next !== undefined; next = held[0]) {
    const ms = performance.now() - next.since;
    if (ms < HOLD_MS_MIN) return void setTimeout(sendDue, 1);
    held.shift();
    if (next.bytes === undefined) next.client.end();
    else next.client.write(next.bytes);
  }
}

// A network does not wait for a core. A low nice value would not outrank PostgreSQL's processes,
// because Linux schedules each of them in a group of its own.
if (spawnSync("chrt", ["--fifo", "--pid", "1", String(process.pid)]).status !== 0)
  console.error("The proxy has no real-time priority, so it adds more delay under load.");

const proxy = createServer({ noDelay: true }, (client) => {
  const server = connect({ port: Number(process.argv[2]), host: "127.0.0.1", noDelay: true });
  client.on("data", (bytes) => server.write(bytes)).on("close", () => server.end());
  server.on("data", (bytes: Buffer) => hold(client, bytes)).on("close", () => hold(client));
  for (const each of [client, server]) each.on("error", () => {});
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
process.once("disconnect", () => process.exit());
process.send?.({ reply: (proxy.address() as AddressInfo).port });
