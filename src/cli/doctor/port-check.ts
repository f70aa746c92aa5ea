/** Checks whether the listen address is free, and tries to identify the program that uses it. */
import { createServer } from "node:net";
import { type Check, pass } from "./check.ts";

const PROBE_TIMEOUT_MS = 1000;

/** Tries to listen on the address, then closes the socket. */
export async function checkPort(listen: string): Promise<Check> {
  const cut = listen.lastIndexOf(":");
  const host = listen.slice(0, cut).replace(/^\[|\]$/g, "");
  const number = Number(listen.slice(cut + 1));
  const failed = await tryListen(host, number);
  if (failed === undefined) return pass("port", `${listen} is free`);
  if (failed !== "EADDRINUSE") {
    const remedy = "Give --listen an address of this machine and a port that this user may open.";
    return { name: "port", verdict: "fail", found: `${listen}: ${failed}`, remedy };
  }
  const who = await identifyOwner(listen);
  if (who === undefined) {
    const remedy = `Stop the program that uses it, or choose another address: --listen ${host}:0.`;
    return {
      name: "port",
      verdict: "warn",
      found: `${listen} is taken by another program`,
      remedy,
    };
  }
  const remedy = `A server is already running there. Use it (--url quorate://${listen}), or choose another address.`;
  return { name: "port", verdict: "warn", found: `${listen} is taken by ${who}`, remedy };
}

async function tryListen(host: string, number: number): Promise<string | undefined> {
  return await new Promise((resolve) => {
    const server = createServer();
    server.once("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    server.listen({ host, port: number, exclusive: true }, () =>
      server.close(() => resolve(undefined)),
    );
  });
}

async function identifyOwner(listen: string): Promise<string | undefined> {
  try {
    const response = await fetch(`http://${listen}/version`, {
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    });
    const text = (await response.text()).slice(0, 200);
    return response.ok && /quorate/i.test(text) ? `a Quorate server (${text.trim()})` : undefined;
  } catch {
    return undefined;
  }
}
