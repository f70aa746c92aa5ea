/** The transports of a mesh on Node: TCP, and UDP on the same port. */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, isIP, type Server, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import type { ByteStream, StreamHandler } from "../base/ports/network.ts";
import {
  formatHostPort,
  parseHostPort,
  type HostPort,
  type MeshEndpoint,
  type MeshReceiver,
  type MeshTransport,
} from "../mesh/transport.ts";
import { hostClock } from "./clock.ts";
import { plainArray } from "./mesh-cipher.ts";
import { streamOf } from "./network.ts";

/** A free TCP port may be taken for UDP. The transport then tries another, this many times. */
const PORT_ATTEMPTS = 16;

export function hostTransport(kind: "udp" | "tcp"): MeshTransport {
  return {
    listen: async (address = "127.0.0.1:0", receiver) => {
      const wanted = must(parseHostPort(address), "the address was checked");
      for (let attempt = 1; ; attempt++) {
        try {
          return await open(wanted, kind, receiver);
        } catch (error) {
          const isInUse = (error as NodeJS.ErrnoException).code === "EADDRINUSE";
          if (isInUse && wanted.port === 0 && attempt < PORT_ATTEMPTS) continue;
          const what = `cannot be opened: ${(error as Error).message}`;
          const remedy = "Give listen an address of this machine with a free port, or port 0.";
          const code = isInUse ? "ADDRESS_IN_USE" : "CONFIG";
          throw fail(code, { object: `address ${address}`, what, remedy }, error);
        }
      }
    },
  };
}

/** Opens a connection. Its socket is in `sockets` until it has closed. */
export async function hostDial(
  to: string,
  attach: (stream: ByteStream) => StreamHandler,
  signal: AbortSignal,
  sockets?: Set<Socket>,
): Promise<void> {
  const socket = connect(must(parseHostPort(to), `${to} is an address`));
  sockets?.add(socket.once("close", () => sockets.delete(socket)));
  try {
    await once(socket, "connect", { signal });
  } catch (error) {
    socket.destroy();
    throw error;
  }
  streamOf(socket, to, attach);
}

/** Returns the IPv4 addresses at which other machines may reach this one. */
export function externalHosts(): readonly string[] {
  const all = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return all.filter((each) => !each.internal && each.family === "IPv4").map((each) => each.address);
}

async function open(
  wanted: HostPort,
  kind: "udp" | "tcp",
  receiver: MeshReceiver,
): Promise<MeshEndpoint> {
  const server = createServer((socket: Socket) => {
    const peer = formatHostPort({ host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 });
    streamOf(socket, peer, (stream) => receiver.accept(stream));
  });
  await once(server.listen(wanted), "listening");
  // A failed `accept`, as when the process has no file descriptors left, must not end the process.
  server.on("error", () => {});
  const { address: host, port } = server.address() as AddressInfo;
  const udp = kind === "udp" ? await bind({ host, port }, server) : undefined;
  const dialled = new Set<Socket>();
  udp?.on("message", (packet) => receiver.packet(plainArray(packet)));
  return {
    address: formatHostPort({ host, port }),
    send: udp && ((to, packet) => send(udp, isIP(host), to, packet)),
    dial: (to, attach, signal) => hostDial(to, attach, signal, dialled),
    resolve: async (name) => (await lookup(name, { all: true })).map((each) => each.address),
    close: async () => {
      // Node hands a packet to the operating system a moment after `send`.
      await new Promise<void>((resolve) => hostClock.soon(resolve));
      const closing = [server.close(), ...(udp ? [udp.close()] : []), ...dialled];
      await Promise.all(
        closing.map((each) => new Promise((resolve) => each.once("close", resolve))),
      );
    },
  };
}

/** Opens the UDP port. Closes `server` if that fails. */
async function bind({ host, port }: HostPort, server: Server): Promise<UdpSocket> {
  const udp = createSocket(isIP(host) === 6 ? "udp6" : "udp4");
  try {
    await once(udp.bind(port, host), "listening");
  } catch (error) {
    udp.close();
    server.close();
    throw error;
  }
  // To the protocol, any error of UDP is a lost packet.
  return udp.on("error", () => {});
}

function send(udp: UdpSocket, family: number, to: string, packet: Uint8Array): void {
  const { host, port } = parseHostPort(to) ?? { host: "", port: 0 };
  // An address from the network must not make this process look up names.
  if (isIP(host) === 0 || port === 0) return;
  udp.send(packet, port, isIP(host) < family ? `::ffff:${host}` : host, () => {});
}
