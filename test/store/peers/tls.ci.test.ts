/** Tests mutual TLS between members. A member accepts only certificates from its trusted CA. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import { hostClock } from "../../../src/host/clock.ts";
import {
  parsePeerUrl,
  PeerListener,
  type PeerTlsOptions,
} from "../../../src/server/cluster/peer-sockets.ts";
import { FairScheduler } from "../../../src/store/service/fair-scheduler.ts";
import type { DialPeer } from "../../../src/store/service/peers/peer-dial.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { waitForLeader, SocketMember } from "./socket-member.ts";
import { until } from "../../support/until.ts";

const skip = noOpenssl();

async function withDirectory(use: (directory: string) => Promise<void>): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-peers-"));
  try {
    await use(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function identity(authority: Authority, name: string, trusted = authority): PeerTlsOptions {
  const { cert, key } = authority.issue(name);
  return { peerCertFile: cert, peerKeyFile: key, peerTrustedCaFile: trusted.cert };
}

async function inClusterOf(
  tls: readonly PeerTlsOptions[],
  use: (members: readonly SocketMember[]) => Promise<void>,
): Promise<void> {
  const ids = tls.map((_, at) => at + 1);
  const members = await Promise.all(
    ids.map((id) => SocketMember.open(id, ids, { tls: tls[id - 1] })),
  );
  try {
    for (const member of members) member.start(members);
    await use(members);
  } finally {
    await Promise.all(members.map((member) => member.close()));
  }
}

test(
  "[PEER-TLS-1] members with certificates from the same CA elect a leader and commit",
  { skip },
  async () => {
    await withDirectory(async (directory) => {
      const authority = new Authority(join(directory, "ca"));
      const tls = ["m1", "m2", "m3"].map((name) => identity(authority, name));
      await inClusterOf(tls, async (members) => {
        const leader = await waitForLeader(members);
        assert.ok(leader.propose("over TLS")?.ok);
        await until(
          () => members.every(({ sim }) => sim.state.includes("over TLS")),
          () => members.map(({ state }) => state).join(),
        );
      });
    });
  },
);

test(
  "[PEER-TLS-2] a peer whose certificate is from another CA cannot connect",
  { skip },
  async () => {
    await withDirectory(async (directory) => {
      const authority = new Authority(join(directory, "ca"));
      const other = new Authority(join(directory, "other"));
      // This member trusts the cluster's CA, but its own certificate is from another CA.
      const stranger = identity(other, "m3", authority);
      await inClusterOf(
        [identity(authority, "m1"), identity(authority, "m2"), stranger],
        async (members) => {
          const [one, two, three] = members as [SocketMember, SocketMember, SocketMember];
          await waitForLeader([one, two]);
          assert.equal(three.sim.raft.leader, 0);
          assert.deepEqual([...three.identified.keys()], []);
          assert.ok(!one.links.stateOf(3).isConnected && !three.links.stateOf(1).isConnected);
          assert.deepEqual([...one.identified.keys()], [2]);
        },
      );
    });
  },
);

/** Returns whether a member with the options `listening` replies to one with `dialling`. */
async function getsReply(listening: PeerTlsOptions, dialling: PeerTlsOptions): Promise<boolean> {
  let hasReply: boolean | undefined;
  const dial =
    (real: DialPeer): DialPeer =>
    (url, attach, signal) =>
      real(
        url,
        (stream) => {
          const handler = attach(stream);
          return {
            received: (bytes) => {
              hasReply ??= true;
              handler.received(bytes);
            },
            drained: () => handler.drained(),
            closed: (reason) => {
              hasReply ??= false;
              handler.closed(reason);
            },
          };
        },
        signal,
      );
  const members = [
    await SocketMember.open(1, [1, 2], { tls: listening }),
    await SocketMember.open(2, [1, 2], { tls: dialling, dial }),
  ];
  try {
    for (const member of members) member.start(members);
    await until(
      () => hasReply !== undefined,
      () => "the connection got no reply and is still open",
    );
    return hasReply === true;
  } finally {
    await Promise.all(members.map((member) => member.close()));
  }
}

test("[PEER-TLS-2] a peer from the trusted CA needs the allowed name", { skip }, async () => {
  await withDirectory(async (directory) => {
    const authority = new Authority(join(directory, "ca"));
    const named = { ...identity(authority, "m1"), peerCertAllowedCn: "allowed" };
    assert.equal(await getsReply(named, identity(authority, "allowed")), true);
    assert.equal(await getsReply(named, identity(authority, "other")), false);
  });
});

test(
  "[PEER-TLS-3] listening for peers on a public address requires mutual TLS or insecureBind",
  { skip },
  async () => {
    await withDirectory(async (directory) => {
      const { peerTrustedCaFile: _, ...oneSided } = identity(
        new Authority(join(directory, "ca")),
        "m1",
      );
      const where = [{ host: "0.0.0.0", port: 0 }];
      const scheduler = new FairScheduler(hostClock);
      const warn = (): void => {};
      for (const tls of [{}, oneSided]) {
        await assert.rejects(
          PeerListener.open(where, tls, { insecureBind: false, scheduler, warn }),
          (error) => QuorateError.is(error, "CONFIG"),
        );
        const listener = await PeerListener.open(where, tls, {
          insecureBind: true,
          scheduler,
          warn,
        });
        await listener.close();
      }
    });
  },
);

test("[PEER-11] a peer URL must consist of exactly a scheme, a host and a port", () => {
  assert.deepEqual(parsePeerUrl("https://[::1]:2380"), { host: "::1", port: 2380, isSecure: true });
  assert.deepEqual(parsePeerUrl("http://a.b:1/"), { host: "a.b", port: 1, isSecure: false });
  for (const url of ["", "a:1", "http://a", "http://a:70000", "http://a:1/x", "ftp://a:1"])
    assert.throws(() => parsePeerUrl(url), { code: "CONFIG", outcome: "definite" });
});
