/** Error cases for acquiring, holding and losing locks and other primitives. */
import pg from "pg";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { waitForAbort } from "../../../support/shorthands.ts";
import type { Guarantee } from "../../../../src/contract/guarantee.ts";
import type { Backend, Quorate } from "../../../../src/sdk/index.ts";
import {
  captureError,
  captureCliError,
  captureThrown,
  type ErrorCase,
  type Fixture,
} from "./fixture.ts";

/** Returns an in-memory backend whose guarantee is weakened by `overrides`. */
async function weakBackend(fixture: Fixture, overrides: Partial<Guarantee>): Promise<Backend> {
  const { keyspace } = (await fixture.connect()).commitment;
  const weak = { ...keyspace, label: "weak:", guarantee: { ...keyspace.guarantee, ...overrides } };
  return { label: "weak:", foreign: false, open: () => Promise.resolve(weak) };
}

async function revokeSession(q: Quorate): Promise<void> {
  const { lease } = await q.commitment.session();
  await q.commitment.keyspace.call({ kind: "leaseRevoke", id: lease });
}

export const heldErrors = {
  GUARANTEE: [
    {
      title: "atLeast requires more than the backend guarantees",
      outcome: "definite",
      object: /^memory:$/,
      what: /^durability is process, but majority is required$/,
      remedy: /lower the requirement\.$/,
      exit: 3,
      trigger: (fixture) =>
        captureThrown(() => fixture.connect("memory:", { atLeast: { durability: "majority" } })),
    },
    {
      title: "a lock is created on a backend that is not linearizable",
      outcome: "definite",
      object: /^lock a$/,
      what: /^weak: provides best-effort, but linearizable is required$/,
      remedy: /accept: "best-effort" .* guard the resource with the token\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect(await weakBackend(fixture, { consistency: "best-effort" }));
        return captureThrown(() => q.lock("a"));
      },
    },
  ],
  LOST: [
    {
      title: "the server is unresponsive for longer than the session TTL",
      outcome: "definite",
      object: /^lock a$/,
      what: /^renewal stopped for \d+\.\d s, the lease was 1\.0 s; its token was \d+$/,
      remedy: /raise sessionTtlMs \(1000\)\.$/,
      exit: 5,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const q = await fixture.connect(proxy.url, { sessionTtlMs: 1_000 });
        const held = await q.lock("a").acquire();
        proxy.set("hung");
        return captureError(await waitForAbort(held.signal));
      },
    },
  ],
  EXPIRED: [
    {
      title: "the session's lease is revoked",
      outcome: "definite",
      object: /^lock a$/,
      what: /expired or was revoked; its token was \d+$/,
      remedy: /^Acquire again to get a new fencing token\.$/,
      exit: 5,
      trigger: async (fixture) => {
        const q = await fixture.connect("memory:", { sessionTtlMs: 3_000 });
        const held = await q.lock("a").acquire();
        await revokeSession(q);
        return captureError(await waitForAbort(held.signal));
      },
    },
    {
      title: "the lease of a running `quorate lock` command is revoked",
      outcome: "definite",
      object: /^lock a$/,
      remedy: /^Acquire again/,
      exit: 5,
      trigger: async (fixture) => {
        const { url } = await fixture.server();
        const { keyspace } = (await fixture.connect(url)).commitment;
        const captured = captureCliError(
          fixture.shell(url),
          "quorate lock a --ttl-ms 3000 -- sh -c 'exec sleep 60'",
        );
        for (;;) {
          const { ids } = await keyspace.call({ kind: "leases" });
          const held = await keyspace.call({
            kind: "range",
            key: utf8("lock/a/"),
            end: utf8("lock/a0"),
          });
          if (held.count === 0) continue;
          for (const id of ids) await keyspace.call({ kind: "leaseRevoke", id });
          return await captured;
        }
      },
    },
  ],
  DEADLOCK: [
    {
      title: "two holders each wait for the other's lock",
      outcome: "definite",
      object: /^lock b$/,
      what: /^waiting would never end: it waits for lock b of .* \(token \d+\), which waits for lock a of .*, which waits for this$/,
      remedy: /^Release your locks and retry/,
      holder: /^provoked@.* \(pid \d+\)$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        const a = await q.lock("a").acquire();
        const b = await q.lock("b").acquire();
        const waiting = q.lock("a").acquire({ within: b });
        waiting.catch(() => {});
        while ((await q.lock("a").explain()).waiters.length === 0);
        return captureThrown(() => q.lock("b").acquire({ within: a }));
      },
    },
  ],
  REVOKED: [
    {
      title: "revoke is called on a revocable lock",
      outcome: "definite",
      object: /^lock a$/,
      what: /^was revoked by provoked@.*: deploy$/,
      remedy: /^Finish the work and release the lock\. It stays held until then\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        const held = await q.lock("a").acquire({ revocable: true });
        await q.lock("a").revoke({ reason: "deploy" });
        return captureError(await waitForAbort(held.signal));
      },
    },
  ],
  CANCELLED: [
    {
      title: "a leader calls proclaim after it has resigned",
      outcome: "definite",
      object: /^election e$/,
      what: /^was released$/,
      remedy: /^Acquire it again to continue\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const leadership = await (await fixture.connect()).election("e").campaign();
        await leadership.resign();
        return captureThrown(() => leadership.proclaim("x"));
      },
    },
  ],
  MOVED: [
    {
      title: "a lock is acquired in a store that is moving",
      outcome: "definite",
      object: /./,
      what: /is closed, because it is moving to postgres:\/\/new/,
      remedy: /Connect there/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        const step = { kind: "close", id: "m", other: "postgres://new" } as const;
        await q.commitment.keyspace.call({ kind: "move", step });
        return captureThrown(() => q.lock("report").acquire());
      },
    },
  ],
  TX_ELSEWHERE: [
    {
      title: "an SQL transaction is passed to a non-SQL backend",
      outcome: "definite",
      object: /^queue emails$/,
      what: /^is stored in memory:, which cannot/,
      remedy: /postgres:\/\//,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        return captureThrown(() => q.queue("emails").add({}, { tx: new pg.Client() }));
      },
    },
  ],
  LAYOUT: [
    {
      title: "extendLease finds a record that a newer version wrote",
      outcome: "definite",
      object: /^lock a$/,
      what: /layout that this version does not know$/,
      remedy: /the version that wrote it, or a newer one\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        const value = utf8(JSON.stringify({ layout: 2, expiresAt: 1e15 }));
        await q.commitment.keyspace.call({ kind: "put", key: utf8("lock/a/feed"), value });
        return captureThrown(() => q.lock("a").extendLease("feed", 1_000));
      },
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
