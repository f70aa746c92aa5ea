/** Implements the `Network` interface on Node, for TCP and local sockets. */
import { connect, type Socket } from "node:net";
import { fail } from "../base/errors.ts";
import {
  addressText,
  type ByteStream,
  type Network,
  type StreamHandler,
} from "../base/ports/network.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { openInRotation } from "./address-rotation.ts";
import { hostClock } from "./clock.ts";
import { closeGracefully } from "./graceful-close.ts";

/** The idle time before the operating system sends a TCP keepalive probe. */
const KEEPALIVE_MS = 30_000;

/** Wraps an open socket as a stream. Calls `attach` before any bytes arrive. */
export function streamOf(
  socket: Socket,
  peer: string,
  attach: (stream: ByteStream) => StreamHandler,
): ByteStream {
  socket.setNoDelay(true);
  // TCP keepalive eventually detects a dead peer, even if this side never writes.
  socket.setKeepAlive(true, KEEPALIVE_MS);
  const stream: ByteStream = {
    peer,
    write: (bytes) => socket.write(bytes),
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    keepAlive: (hold) => void (hold ? socket.ref() : socket.unref()),
    destroy: () => void socket.destroy(),
    end: () => closeGracefully(socket),
  };
  const handler = attach(stream);
  let reason: Error | undefined;
  socket.on("data", (chunk: Buffer) => handler.received(chunk));
  socket.on("drain", () => handler.drained());
  socket.on("error", (error) => {
    reason = error;
  });
  // A caller that has awaited something may have missed the socket's "close" event.
  if (socket.destroyed) hostClock.soon(() => handler.closed(reason));
  else socket.on("close", () => handler.closed(reason));
  return stream;
}

/** Waits for `socket` to emit the event named by `ready`, then wraps it as a stream. */
export function awaitStream(
  socket: Socket,
  ready: "connect" | "secureConnect",
  peer: string,
  attach: (stream: ByteStream) => StreamHandler,
  signal: AbortSignal | undefined,
): Promise<ByteStream> {
  return new Promise((resolve, reject) => {
    const refuse = (cause: unknown): void => {
      socket.destroy();
      reject(unreachableError(peer, cause));
    };
    if (signal?.aborted === true) return refuse(signal.reason);
    const stopWaiting = onAbort(signal, () => refuse(signal?.reason));
    const onError = (error: Error): void => {
      stopWaiting();
      refuse(error);
    };
    socket.once("error", onError);
    socket.once(ready, () => {
      stopWaiting();
      socket.removeListener("error", onError);
      resolve(streamOf(socket, peer, attach));
    });
  });
}

function unreachableError(peer: string, cause: unknown): Error {
  return fail(
    "UNAVAILABLE",
    {
      object: `server ${peer}`,
      what: `cannot be reached${cause instanceof Error ? `: ${cause.message}` : ""}`,
      remedy: "Check that a Quorate server is listening at that address.",
      outcome: "definite",
    },
    cause,
  );
}

export const hostNetwork: Network = {
  dial: (address, attach, signal) => {
    const socket =
      address.kind === "tcp"
        ? openInRotation(address, (lookup) =>
            connect({ host: address.host, port: address.port, lookup }),
          )
        : connect({ path: address.path });
    return awaitStream(socket, "connect", addressText(address), attach, signal);
  },
};
