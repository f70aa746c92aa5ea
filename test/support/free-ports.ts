/**
 * Finds free local ports for the processes that a test starts.
 *
 * The ports are below the ephemeral range, so the kernel never assigns them to other sockets on its
 * own. Each test process starts searching in its own block of ports. Two processes share a block
 * only if their PIDs differ by a multiple of 550.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";

const HOST = "127.0.0.1";
/**
 * The lowest port to use. It is above 10,080, the highest port that `fetch` blocks (Fetch, §2.9).
 */
const FIRST = 10_100;
/** Keeps the ports below 32,768, where Linux's ephemeral range starts. */
const COUNT = 22_000;
/** The number of ports that one test process typically needs. */
const BLOCK_SIZE = 40;

let next: number = process.pid * BLOCK_SIZE;

export async function freePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  for (let tries = 0; ports.length < count; tries++) {
    assert.ok(tries < COUNT, "no port is free");
    const port = FIRST + (next++ % COUNT);
    if (await isFree(port)) ports.push(port);
  }
  return ports;
}

export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  return port ?? assert.fail("no port was returned");
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer();
  const isBound = new Promise<boolean>((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(port, HOST, () => resolve(true));
  });
  if (!(await isBound)) return false;
  server.close();
  await once(server, "close");
  return true;
}
