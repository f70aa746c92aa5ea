/** The requests that administer a cluster. Each uses a connection of its own. */
import { toArray } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { ClusterCommand, ClusterResponse } from "../../contract/cluster.ts";
import { type ExchangeOptions, runExchange } from "./exchange.ts";

const NOT_CURRENT: ReadonlySet<string> = new Set(["NOT_LEADER", "LEADER_CHANGED", "TIMEOUT"]);

/** The result of a membership command. */
export interface MemberCommandResult {
  /** The cluster id, in decimal. */
  readonly cluster: string;
  readonly answer: ClusterResponse;
}

/**
 * Runs the command on the first reachable server. An error of the connection is indefinite if a
 * command other than `list` was already sent.
 */
export function sendMemberCommand(
  options: ExchangeOptions,
  command: ClusterCommand,
): Promise<MemberCommandResult> {
  const remedy = "Check the output of quorate cluster members before you retry.";
  return runExchange(options, {
    request: { kind: "order", id: 1, order: command },
    remedyIfUnknown: command.kind === "list" ? undefined : remedy,
    read: async (next, cluster) => {
      const { reply } = await next("ordered");
      if (!reply.ok) throw new QuorateError(reply.failure);
      return { cluster, answer: reply.answer };
    },
    canRepeat: (error) => QuorateError.is(error, "UNAVAILABLE") && error.outcome === "definite",
  });
}

/**
 * Returns the members' client URLs from the first server that knows any, or an empty list. It needs
 * no leader. Throws ABORTED.
 */
export function memberUrls(options: ExchangeOptions): Promise<readonly string[]> {
  return runExchange(options, {
    read: async (next) => {
      for (;;) {
        const { urls } = await next("members");
        if (urls.length > 0) return urls;
      }
    },
    canRepeat: () => true,
  }).catch((error: unknown) => {
    if (QuorateError.is(error) && error.code !== "ABORTED") return [];
    throw error;
  });
}

/**
 * Passes the parts of a snapshot to `write` in order. Resolves once the server has confirmed the end.
 * The time that `write` takes does not count towards the timeout. Without `allowsStale`, a member
 * that may lack acknowledged writes refuses, and the next one is asked.
 */
export function receiveSnapshot(
  options: ExchangeOptions,
  write: (bytes: Uint8Array) => Promise<void>,
  allowsStale = false,
): Promise<void> {
  let hasPart = false;
  return runExchange(options, {
    request: { kind: "snapshotOpen", id: 1, allowsStale },
    isStream: true,
    read: async (next) => {
      for (;;) {
        const message = await next("snapshotPart", "snapshotEnded");
        hasPart ||= message.kind === "snapshotPart";
        if (message.kind === "snapshotPart") await write(toArray(message.bytes));
        else if (message.failure === undefined) return;
        else throw new QuorateError(message.failure);
      }
    },
    // The parts of two servers must not be mixed.
    canRepeat: (error) => !hasPart && QuorateError.is(error) && NOT_CURRENT.has(error.code),
  });
}
