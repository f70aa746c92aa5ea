/**
 * Error cases for calls that are aborted, time out, are refused by the backend or are never sent.
 */
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { procedure } from "../../../../src/contract/procedure.ts";
import type { Request, RunRequest } from "../../../../src/contract/requests.ts";
import { guard } from "../../../../src/sdk/index.ts";
import {
  inClient,
  captureError,
  captureCliError,
  captureReplyError,
  captureThrown,
  type ErrorCase,
} from "./fixture.ts";

const MIB = 1 << 20;
const key = utf8("a");
const value = utf8("1");
const put: Request = { kind: "put", key, value };

/**
 * Returns a procedure that calls `interfere` between its read and its write, so that every attempt
 * can be made to conflict.
 */
const conflictingProcedure = (interfere: () => void) =>
  procedure<null, number>(
    "test/disturbed@1",
    (tx) => {
      const version = tx.get(key)?.version ?? 0;
      interfere();
      tx.put(key, utf8(String(version)));
      return version;
    },
    () => "disturbed",
  );

/** The send queue holds other calls back, so one client would not reach the limits behind it. */
const UNQUEUED = { priority: "renew" } as const;

export const callErrors = {
  ABORTED: [
    {
      title: "the signal aborts while acquire is waiting",
      outcome: "definite",
      object: /^lock held$/,
      what: /^was aborted while it waited, and has left the queue$/,
      remedy: /^Nothing is held\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        await q.lock("held").acquire();
        const controller = new AbortController();
        const waiting = q.lock("held").acquire({ signal: controller.signal });
        while ((await q.lock("held").explain()).waiters.length === 0);
        controller.abort();
        return captureThrown(() => waiting);
      },
    },
    {
      title: "the signal aborts after a write was sent to an unresponsive server",
      outcome: "indefinite",
      object: /^put at quorate:\/\/127\.0\.0\.1:\d+$/,
      what: /^was aborted after it was sent$/,
      remedy: /^It may have happened\. Read the state before repeating it\.$/,
      exit: 4,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const { keyspace } = (await fixture.connect(proxy.url)).commitment;
        proxy.set("hung");
        return captureThrown(() => keyspace.call(put, { signal: AbortSignal.timeout(20) }));
      },
    },
    {
      title: "the signal aborts while the client is connecting",
      outcome: "definite",
      object: /^quorate:\/\/127\.0\.0\.1:\d+$/,
      what: /^connecting was aborted$/,
      remedy: /^Nothing happened\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        proxy.set("hung");
        return captureThrown(() => fixture.connect(proxy.url, { signal: AbortSignal.timeout(20) }));
      },
    },
  ],
  TIMEOUT: [
    {
      title: "the server does not reply to an acquire within timeoutMs",
      outcome: "indefinite",
      object: /^lock a$/,
      what: /^got no reply within \d+ ms$/,
      remedy: /raise timeoutMs/,
      exit: 4,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const q = await fixture.connect(proxy.url);
        await q.commitment.session();
        proxy.set("hung");
        return captureThrown(() => q.lock("a").tryAcquire({ timeoutMs: 30 }));
      },
    },
    {
      title: "the server does not open the session within timeoutMs",
      outcome: "definite",
      object: /^lock a$/,
      what: /^no session was opened within \d+ ms$/,
      remedy: /^Nothing is held/,
      exit: 3,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const q = await fixture.connect(proxy.url);
        proxy.set("hung");
        return captureThrown(() => q.lock("a").acquire({ timeoutMs: 30 }));
      },
    },
    {
      title: "the server does not complete a CLI command's handshake within --timeout-ms",
      outcome: "definite",
      object: /^quorate:\/\/127\.0\.0\.1:\d+$/,
      what: /300 ms/,
      remedy: /--timeout-ms/,
      exit: 3,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        proxy.set("hung");
        return captureCliError(fixture.shell(proxy.url), "quorate put a 1 --timeout-ms 300");
      },
    },
  ],
  UNAVAILABLE: [
    {
      title: "no server is listening at the URL",
      outcome: "definite",
      object: /^server 127\.0\.0\.1:1$/,
      what: /ECONNREFUSED/,
      remedy: /^Check that a Quorate server is listening at that address\.$/,
      exit: 3,
      trigger: (fixture) => captureCliError(fixture.shell(), "quorate get a"),
    },
  ],
  CLOSED: [
    {
      title: "a primitive is used after its connection was closed",
      outcome: "definite",
      object: /^memory:$/,
      remedy: /^Connect again, or close it later\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        await q.close();
        return captureThrown(() => q.lock("a").tryAcquire());
      },
    },
  ],
  INVALID: [
    {
      title: "a primitive's name is empty",
      outcome: "definite",
      object: /^lock$/,
      remedy: /orders\/42/,
      exit: 2,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        return captureThrown(() => q.lock(""));
      },
    },
    {
      title: "timeoutMs is 0",
      outcome: "definite",
      object: /^range at memory:$/,
      remedy: /above 0/,
      exit: 2,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        return captureThrown(() =>
          keyspace.call({ kind: "range", key: utf8("k") }, { timeoutMs: 0 }),
        );
      },
    },
    {
      title: "a flag is misspelt",
      outcome: "definite",
      object: /^command line$/,
      what: /unknown option '--limt'/,
      remedy: /Did you mean --limit\?/,
      exit: 2,
      trigger: (fixture) => captureCliError(fixture.shell(), "quorate get a --limt 3"),
    },
  ],
  STALE_TOKEN: [
    {
      title: "a resource has seen a higher token",
      outcome: "definite",
      object: /^report\.csv$/,
      remedy: /Acquire again/,
      holder: /^new$/,
      exit: 3,
      trigger: () => {
        const resource = guard("report.csv");
        resource.admit(7, "new");
        return captureThrown(() => resource.admit(6, "old"));
      },
    },
  ],
  CONTENTION: [
    {
      title: "an optimistic transaction conflicts on every attempt",
      outcome: "definite",
      object: /^procedure test\/disturbed@1 at optimistic wrapper of memory:$/,
      remedy: /^Try again later/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        const interfere = (): void => void keyspace.call(put);
        return captureThrown(() => inClient(keyspace).run(conflictingProcedure(interfere), null));
      },
    },
  ],
  OVERLOADED: [
    {
      title: "too many bytes are waiting to be written to disk",
      outcome: "definite",
      object: /^log$/,
      what: /bytes of changes are waiting for the disk$/,
      remedy: /^Send less at a time/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        const big = utf8("v".repeat(MIB));
        const all = Array.from({ length: 80 }, (_, at) =>
          keyspace.call({ kind: "put", key: utf8(`big/${at}`), value: big }, UNQUEUED),
        );
        return captureThrown(() => Promise.all(all));
      },
    },
    {
      title: "a connection has too many pending requests",
      outcome: "definite",
      object: /^quorate:\/\//,
      what: /^too many calls of this client wait for the backend/,
      remedy: /^Make fewer calls at once, and try again later\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const q = await fixture.connect(proxy.url);
        const { keyspace } = q.commitment;
        proxy.set("hung");
        const calling: Promise<unknown>[] = [];
        for (let at = 0; at < 16_384; at++)
          calling.push(keyspace.call({ kind: "range", key }, UNQUEUED));
        const settled = Promise.allSettled(calling);
        const refused = await captureThrown(() => keyspace.call({ kind: "range", key }, UNQUEUED));
        await q.close();
        await settled;
        return refused;
      },
    },
  ],
  PROCEDURE_UNKNOWN: [
    {
      title: "a client calls a procedure that the server does not have",
      outcome: "definite",
      object: /^procedure mechanism\/thing\/verb@9$/,
      remedy: /^Upgrade the server/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect((await fixture.server()).url)).commitment;
        const request: RunRequest = {
          kind: "run",
          procedure: "mechanism/thing/verb@9",
          args: EMPTY,
        };
        return captureThrown(() => keyspace.call(request));
      },
    },
  ],
  CALLER_UNKNOWN: [
    {
      title: "a client retries a write on a server that has no record of the client",
      outcome: "indefinite",
      object: /^caller [0-9a-f]+$/,
      what: /command 2 may or may not have taken effect$/,
      remedy: /^Read the state before you retry/,
      exit: 4,
      trigger: async (fixture) => {
        const proxy = await fixture.proxy();
        const { keyspace } = (await fixture.connect(proxy.url)).commitment;
        await keyspace.call(put);
        proxy.set("hung");
        const writing = captureThrown(() => keyspace.call(put));
        await new Promise((resolve) => setImmediate(resolve));
        proxy.port = Number(new URL((await fixture.server()).url).port);
        proxy.reset();
        return writing;
      },
    },
  ],
  SHUTDOWN: [
    {
      title: "a connection is closed while it holds a lock",
      outcome: "definite",
      object: /^lock a$/,
      remedy: /^Connect again/,
      exit: 3,
      trigger: async (fixture) => {
        const q = await fixture.connect();
        const held = await q.lock("a").acquire();
        await q.close();
        return captureError(held.signal.reason);
      },
    },
    {
      title: "a server receives a request while it shuts down",
      outcome: "definite",
      object: /^memory server$/,
      remedy: /^Connect to another server/,
      exit: 3,
      trigger: async (fixture) => {
        const { driver } = await fixture.server();
        void driver.close();
        return captureReplyError(await new Promise((done) => driver.submit(put, undefined, done)));
      },
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
