/**
 * Error cases for requests that the keyspace refuses because of limits, revisions, leases or the
 * quota.
 */
import { utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { Request } from "../../../../src/contract/requests.ts";
import { procedure } from "../../../../src/contract/procedure.ts";
import {
  inClient,
  captureCliError,
  captureThrown,
  type ErrorCase,
  type Fixture,
} from "./fixture.ts";

const key = utf8("a");
const value = utf8("1");
const put: Request = { kind: "put", key, value };

/** Sends `requests` to a new in-memory keyspace and captures the error from the last request. */
async function sendRequests(
  fixture: Fixture,
  ...requests: readonly Request[]
): ReturnType<typeof captureThrown> {
  const { keyspace } = (await fixture.connect()).commitment;
  for (const request of requests.slice(0, -1)) await keyspace.call(request);
  return captureThrown(() => keyspace.call(requests.at(-1) as Request));
}

/**
 * Runs the CLI command `line` against a new server that has the key `a`, and captures the error.
 */
async function runCommand(
  fixture: Fixture,
  line: string,
  input = "",
): ReturnType<typeof captureCliError> {
  const { url } = await fixture.server();
  await (await fixture.connect(url)).commitment.keyspace.call(put);
  return captureCliError(fixture.shell(url), line, input);
}

/** A procedure that exceeds the limit of 96 writes. */
const tooManyWrites = procedure<null, null>(
  "test/many@1",
  (tx) => {
    for (let at = 0; at <= 96; at++) tx.put(utf8(`many/${at}`), value);
    return null;
  },
  () => "many",
);

export const keyspaceErrors = {
  QUOTA: [
    {
      title: "a write would exceed --quota-bytes",
      outcome: "definite",
      object: /^keyspace$/,
      what: /^has no room for \d+ more bytes: \d+ are in use, and the limit for new data is 55705 of the quota of 65536$/,
      remedy: /Or delete data, or raise --quota-bytes\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const { url } = await fixture.server({ quotaBytes: 65_536 });
        return captureCliError(fixture.shell(url), "quorate put big -", "v".repeat(70_000));
      },
    },
  ],
  COMPACTED: [
    {
      title: "a client reads at a compacted revision",
      outcome: "definite",
      object: /^range$|^revision|^key a$/,
      what: /compacted/,
      remedy: /./,
      exit: 3,
      trigger: (fixture) =>
        sendRequests(
          fixture,
          put,
          put,
          put,
          { kind: "compact", revision: 3 },
          { kind: "range", key, revision: 2 },
        ),
    },
    {
      title: "a watch starts at a compacted revision",
      outcome: "definite",
      object: /^watch a$/,
      what: /have been compacted/,
      remedy: /watch from the next revision\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        for (let at = 0; at < 3; at++) await keyspace.call(put);
        await keyspace.call({ kind: "compact", revision: 3 });
        return captureThrown(async () => {
          for await (const _ of keyspace.watch({ key, startRevision: 1 }));
        });
      },
    },
  ],
  FUTURE_REVISION: [
    {
      title: "a client reads at a future revision",
      outcome: "definite",
      object: /./,
      what: /99/,
      remedy: /./,
      exit: 3,
      trigger: (fixture) => runCommand(fixture, "quorate get a --rev 99"),
    },
  ],
  TOO_LARGE: [
    {
      title: "a value exceeds the request size limit",
      outcome: "definite",
      object: /^request$/,
      what: /^holds more than 1572864 bytes/,
      remedy: /keep a reference here/,
      exit: 3,
      trigger: (fixture) => runCommand(fixture, "quorate put big -", "v".repeat(1_600_000)),
    },
    {
      title: "a request exceeds the frame size limit",
      outcome: "definite",
      object: /^put at quorate:\/\//,
      what: /^is longer than 4194304 bytes$/,
      remedy: /^Send less at once\.$/,
      exit: 3,
      trigger: (fixture) => runCommand(fixture, "quorate put big -", "v".repeat(4 << 20)),
    },
  ],
  TOO_MANY_OPERATIONS: [
    {
      title: "a transaction has more than 128 operations",
      outcome: "definite",
      object: /^transaction$/,
      what: /more than 128 operations/,
      remedy: /^Split the transaction\.$/,
      exit: 3,
      trigger: (fixture) => {
        const success = Array.from({ length: 129 }, () => ({ kind: "range" as const, key }));
        return sendRequests(fixture, { kind: "txn", compare: [], success, failure: [] });
      },
    },
    {
      title: "a procedure writes more than 96 keys",
      outcome: "definite",
      object: /^procedure test\/many@1$/,
      what: /more than 96 writes/,
      remedy: /^Split the work/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        return captureThrown(() => inClient(keyspace).run(tooManyWrites, null));
      },
    },
  ],
  DUPLICATE_KEY: [
    {
      title: "a transaction writes one key twice",
      outcome: "definite",
      object: /^key a$|^transaction$/,
      what: /./,
      remedy: /./,
      exit: 3,
      trigger: (fixture) =>
        sendRequests(fixture, { kind: "txn", compare: [], success: [put, put], failure: [] }),
    },
  ],
  KEY_NOT_FOUND: [
    {
      title: "a put with ignoreValue names a key that does not exist",
      outcome: "definite",
      object: /^key a$/,
      remedy: /./,
      exit: 3,
      trigger: (fixture) =>
        sendRequests(fixture, { kind: "put", key, value: utf8(""), ignoreValue: true, lease: 0n }),
    },
  ],
  LEASE_NOT_FOUND: [
    {
      title: "a put names a lease that does not exist",
      outcome: "definite",
      object: /^lease 999$/,
      remedy: /./,
      exit: 3,
      trigger: (fixture) => runCommand(fixture, "quorate put a 1 --lease 999"),
    },
  ],
  LEASE_EXISTS: [
    {
      title: "a client requests a lease id that is already in use",
      outcome: "definite",
      object: /^lease 1000$/,
      what: /^already exists$/,
      remedy: /revoke the lease first\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const shell = fixture.shell((await fixture.server()).url);
        await shell.run("quorate lease grant 60 --id 1000");
        return captureCliError(shell, "quorate lease grant 60 --id 1000");
      },
    },
  ],
  LEASE_TTL: [
    {
      title: "a lease TTL exceeds the maximum",
      outcome: "definite",
      object: /^lease 0$/,
      what: /too large/,
      remedy: /keep the lease alive\.$/,
      exit: 3,
      trigger: (fixture) => runCommand(fixture, "quorate lease grant 9000000001"),
    },
  ],
  SLOW_CONSUMER: [
    {
      title: "compaction removes events that a slow watcher has not read",
      outcome: "definite",
      object: /^watch a$/,
      what: /^changes from revision \d+ on have been compacted, the oldest is \d+$/,
      remedy: /watch from the next revision\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        const watch = keyspace.watch({ key });
        await watch.ready;
        let revision = 0;
        for (let at = 0; at < 100; at++)
          ({ revision } = await keyspace.call({ kind: "put", key, value }));
        await keyspace.call({ kind: "compact", revision });
        await keyspace.call(put);
        return captureThrown(async () => {
          for await (const _ of watch);
        });
      },
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
