/**
 * Finds free local ports for the processes that a test starts.
 *
 * The ports are below the ephemeral range, so the kernel never assigns them to other sockets on its
 * own. A port is unbound until its program starts, and again while the program restarts. So that no
 * other test takes it then, this process listens on the port's guard until it exits.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Server } from "node:net";

const HOST = "127.0.0.1";
/**
 * The lowest port to use. It is above 10,080, the highest port that `fetch` blocks (Fetch, §2.9).
 */
const FIRST = 10_100;
/** The guard of a port is this much higher. Both stay below 32,768, where Linux's range starts. */
const COUNT = 11_000;
/** The number of ports that one test process typically needs. */
const BLOCK_SIZE = 40;

let next: number = process.pid * BLOCK_SIZE;

export async function freePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  for (let tries = 0; ports.length < count; tries++) {
    assert.ok(tries < COUNT, "no port is free");
    const port = FIRST + (next++ % COUNT);
    if ((await listen(port + COUNT))?.unref() && (await isFree(port))) ports.push(port);
  }
  return ports;
}

export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  return port ?? assert.fail("no port was returned");
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  if (server === undefined) return false;
  await once(server.close(), "close");
  return true;
}

/** Resolves with `undefined` if the port is in use. */
function listen(port: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy());
  return new Promise((resolve) => {
    server.once("error", () => resolve(undefined));
    server.listen(port, HOST, () => resolve(server));
  });
}
