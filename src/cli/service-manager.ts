/**
 * Notifies systemd (`Type=notify`) when the server is ready and when it is stopping.
 *
 * A notification is a datagram to the Unix socket in `NOTIFY_SOCKET`. Node cannot send Unix
 * datagrams, so this module runs `systemd-notify`. As root, that program sends with this process's
 * pid. Otherwise it sends with its own pid, which systemd accepts only with `NotifyAccess=all`.
 *
 * Invariants:
 * - I1 Nothing runs unless `NOTIFY_SOCKET` is set.
 * - I2 A notification has a timeout. An error only causes a warning, and the server keeps running.
 *
 * Source: sd_notify(3), systemd-notify(1).
 */
import { execFile } from "node:child_process";

export type ManagerState = "READY=1" | "STOPPING=1";

/** `systemd-notify` itself waits up to 5 s for systemd to read the message. */
const TIMEOUT_MS = 8_000;

/**
 * Sends `state` to the service manager, if there is one. Passes errors to `warn` and never throws.
 */
export function notifyManager(
  state: ManagerState,
  environment: Readonly<Record<string, string | undefined>>,
  warn: (message: string) => void,
): Promise<void> {
  const socket = environment["NOTIFY_SOCKET"];
  if (socket === undefined || socket === "") return Promise.resolve();
  const env = { PATH: environment["PATH"] ?? "", NOTIFY_SOCKET: socket };
  return new Promise((resolve) => {
    execFile("systemd-notify", [state], { env, timeout: TIMEOUT_MS }, (error, _, stderr) => {
      if (error !== null)
        warn(`could not notify the service manager of ${state}: ${describeError(error, stderr)}`);
      resolve();
    });
  });
}

function describeError(error: Error & { readonly code?: unknown }, stderr: string): string {
  if (error.code === "ENOENT")
    return "NOTIFY_SOCKET is set, but systemd-notify was not found; install it or use Type=exec";
  const line = stderr.trim();
  return line === "" ? error.message : line;
}
