/** Tests how the authenticator identifies a user by certificate, token or password. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Reply } from "../../../src/contract/requests.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import type { Passwords } from "../../../src/base/ports/passwords.ts";
import { Authenticator } from "../../../src/store/service/auth/authenticator.ts";
import { simpleTokens } from "../../../src/store/service/auth/simple-tokens.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import { Replica } from "./replica.ts";

const OTHER_HASH = SOME_HASH.replace("BBBB", "CCCC");
const tokens = simpleTokens(hostClock, hostEntropy, 300_000);

/**
 * Returns a fake password hasher that uses each password as its own hash. It calls `onVerify`
 * during each comparison.
 */
function plaintextPasswords(
  onVerify: (password: string) => Promise<void> = async () => {},
): Passwords {
  return {
    hash: async (password) => password,
    matches: async (password, hash) => {
      await onVerify(password);
      return password === hash;
    },
  };
}

const code = (reply: Reply): string => (reply.ok ? "ok" : reply.failure.code);

test("[AUTH-19] a certificate's name identifies the user, unless the client sends a token", async () => {
  const replica = await Replica.open();
  const access = "readwrite" as const;
  await replica.addUser([[{ access, key: "a" as Bytes }]], "ann");
  const authenticator = new Authenticator(replica.driver, plaintextPasswords(), tokens);
  await replica.runAuthCommand({ kind: "addUser", name: "bob", password: SOME_HASH });
  const token = await authenticator.login("bob", SOME_HASH);
  const send = async (credentials: Parameters<Authenticator["identify"]>[0]): Promise<string> =>
    code(
      await replica.send({ kind: "range", key: "a" as Bytes }, authenticator.identify(credentials)),
    );
  assert.equal(await send({}), "UNAUTHENTICATED");
  assert.equal(await send({ peerName: "ann" }), "ok");
  assert.equal(await send({ peerName: "none" }), "UNAUTHENTICATED");
  assert.equal(await send({ token }), "PERMISSION_DENIED");
  assert.equal(await send({ token, peerName: "ann" }), "PERMISSION_DENIED");
  assert.equal(await send({ token: "bad", peerName: "ann" }), "UNAUTHENTICATED");
  await replica.runAuthCommand({ kind: "disable" });
  assert.equal(await send({ token: "bad" }), "ok");
  await assert.rejects(authenticator.login("bob", SOME_HASH), (error) =>
    QuorateError.is(error, "AUTH_REFUSED"),
  );
  await replica.driver.close();
});

test("[AUTH-19] a login fails if the password is changed or the user is deleted during verification", async () => {
  const replica = await Replica.open();
  await replica.runAuthCommand({ kind: "addUser", name: "ann", password: SOME_HASH });
  let verifications = 0;
  const changing = new Authenticator(
    replica.driver,
    plaintextPasswords(async () => {
      if (verifications++ > 0) return;
      await replica.runAuthCommand({ kind: "changePassword", name: "ann", password: OTHER_HASH });
    }),
    tokens,
  );
  await assert.rejects(changing.login("ann", SOME_HASH), (error) =>
    QuorateError.is(error, "UNAUTHENTICATED"),
  );
  assert.equal(verifications, 2, "the login must be verified again with the new hash");
  const deleting = new Authenticator(
    replica.driver,
    plaintextPasswords(async () => {
      if (replica.driver.users.user("ann") !== undefined)
        await replica.runAuthCommand({ kind: "deleteUser", name: "ann" });
    }),
    tokens,
  );
  await assert.rejects(deleting.login("ann", OTHER_HASH), (error) =>
    QuorateError.is(error, "UNAUTHENTICATED"),
  );
  await replica.driver.close();
});
