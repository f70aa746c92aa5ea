/** Error cases for authentication and authorization. */
import { utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { SYSTEM, type AuthCommand, type Identity } from "../../../../src/contract/auth.ts";
import type { Reply, Request } from "../../../../src/contract/requests.ts";
import type { Driver } from "../../../../src/store/driver/api.ts";
import { SOME_HASH } from "../../../store/keyspace/auth-generators.ts";
import { captureReplyError, captureThrown, type ErrorCase, type Fixture } from "./fixture.ts";

const read: Request = { kind: "range", key: utf8("a") };

function submit(driver: Driver, request: Request, identity: Identity): Promise<Reply> {
  return new Promise((done) => driver.submit(request, undefined, done, identity));
}

/**
 * Starts a server with authentication enabled and the users root and ann. Ann has no permissions.
 */
async function startServerWithAuth(
  fixture: Fixture,
): Promise<{ readonly driver: Driver; readonly url: string }> {
  const server = await fixture.server();
  const commands: readonly AuthCommand[] = [
    { kind: "addUser", name: "root", password: SOME_HASH },
    { kind: "grantRole", name: "root", role: "root" },
    { kind: "addUser", name: "ann" },
    { kind: "enable" },
  ];
  for (const order of commands) await submit(server.driver, { kind: "auth", order }, SYSTEM);
  return server;
}

export const userErrors = {
  UNAUTHENTICATED: [
    {
      title: "authentication is enabled and a client sends no credentials",
      outcome: "definite",
      object: /^client$/,
      what: /no credentials were sent/,
      remedy: /^Give a user and password\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const { url } = await startServerWithAuth(fixture);
        const { keyspace } = (await fixture.connect(url)).commitment;
        return captureThrown(() => keyspace.call(read));
      },
    },
  ],
  PERMISSION_DENIED: [
    {
      title: "a user reads a key without permission",
      outcome: "definite",
      object: /^key a$/,
      what: /^may not be read by user ann$/,
      remedy: /^Grant the missing permission to one of the user's roles/,
      exit: 3,
      trigger: async (fixture) => {
        const { driver } = await startServerWithAuth(fixture);
        const { revision } = driver.users.state;
        return captureReplyError(
          await submit(driver, read, { kind: "user", name: "ann", revision }),
        );
      },
    },
  ],
  AUTH_STALE: [
    {
      title: "the roles change after a request was authenticated",
      outcome: "definite",
      object: /^client$/,
      what: /have changed since/,
      remedy: /^Retry\. If that fails/,
      exit: 3,
      trigger: async (fixture) => {
        const { driver } = await startServerWithAuth(fixture);
        const { revision } = driver.users.state;
        await submit(driver, { kind: "auth", order: { kind: "addRole", name: "r" } }, SYSTEM);
        return captureReplyError(
          await submit(driver, read, { kind: "user", name: "ann", revision }),
        );
      },
    },
  ],
  AUTH_REFUSED: [
    {
      title: "a client enables authentication before the root user exists",
      outcome: "definite",
      object: /^users$/,
      what: /without the user root$/,
      remedy: /^Add the user root first\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const { keyspace } = (await fixture.connect()).commitment;
        return captureThrown(() => keyspace.call({ kind: "auth", order: { kind: "enable" } }));
      },
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
