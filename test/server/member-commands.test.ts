/**
 * Tests cluster membership commands against a server that is shutting down. Each command uses its
 * own connection.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { failure, QuorateError } from "../../src/base/errors.ts";
import type { ClusterResponse } from "../../src/contract/cluster.ts";
import {
  sendMemberCommand,
  type MemberCommandResult,
} from "../../src/backends/remote/administration.ts";
import { hostClock } from "../../src/host/clock.ts";
import type { ServiceConnection } from "../../src/store/service/connection.ts";
import { cutNetwork, flushNetwork, memoryDriver } from "./cut-network.ts";

const REPLY: ClusterResponse = { members: [], leader: 1, term: 1, added: 0 };
const SHUTDOWN = failure("SHUTDOWN", { object: "server", what: "is shutting down", remedy: "" });

/**
 * Sends a cluster membership command and returns its result. The server starts draining while it
 * handles the command, and then calls `next`.
 */
async function sendDuringDrain(
  next: (connection: ServiceConnection, answer: () => void) => void,
): Promise<MemberCommandResult> {
  const driver = await memoryDriver();
  const accepted: ServiceConnection[] = [];
  const network = cutNetwork(
    driver,
    () => Infinity,
    {
      cluster: {
        urls: () => [],
        leaderUrls: () => [],
        observe: () => () => {},
        isLeader: true,
        submitCommand: (_order, done) => {
          const connection = accepted.at(-1) ?? assert.fail("no connection was accepted");
          void connection.drain(SHUTDOWN);
          void flushNetwork().then(() => next(connection, () => done({ ok: true, answer: REPLY })));
        },
      },
    },
    (connection) => accepted.push(connection),
  );
  try {
    return await sendMemberCommand(
      {
        addresses: [{ kind: "tcp", host: "here", port: 1 }],
        network,
        clock: hostClock,
        label: "quorate://here:1",
        program: "test",
        timeoutMs: 60_000,
      },
      { kind: "remove", id: 7 },
    );
  } finally {
    await driver.close();
  }
}

test("[REM-14] a cluster membership command in progress still gets its reply when the server drains", async () => {
  const { answer } = await sendDuringDrain((_connection, reply) => reply());
  assert.deepEqual(answer, REPLY);
});

test("[REM-14] if a draining server closes without replying, a membership command fails with an indefinite error", async () => {
  await assert.rejects(
    sendDuringDrain((connection) => connection.end()),
    (error) => QuorateError.is(error, "SHUTDOWN") && error.outcome === "indefinite",
  );
});
