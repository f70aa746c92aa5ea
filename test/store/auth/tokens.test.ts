/** Tests simple tokens, signed tokens (JWT) and password hashes. */
import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { hostPasswords } from "../../../src/host/passwords.ts";
import { jwtTokens, type Signing } from "../../../src/host/jwt.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";
import { parsePasswordHash } from "../../../src/base/ports/passwords.ts";
import { tokensFor } from "../../../src/server/auth-tokens.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import type { AuthCommand } from "../../../src/contract/auth.ts";
import type { StatusResponse } from "../../../src/contract/requests.ts";
import { hostSha256 } from "../../../src/host/digest.ts";
import { Users } from "../../../src/store/keyspace/auth/users.ts";
import type { Tokens } from "../../../src/base/ports/tokens.ts";
import { sharedTokens } from "../../../src/store/service/auth/shared-tokens.ts";
import { simpleTokens } from "../../../src/store/service/auth/simple-tokens.ts";

const ann = { name: "ann", revision: 7 };
const random = prng(5);
const entropy = { u32: (): number => random.below(2 ** 32) };

/** A clock that the test sets by hand. */
class ManualClock {
  ms = 1_000_000_000_000;
  readonly clock = { wallMs: () => this.ms, monotonicMs: () => this.ms } as Clock;
}

test("[AUTH-14] a simple token stays valid while it is used and expires when it is idle", () => {
  const wall = new ManualClock();
  const tokens = simpleTokens(wall.clock, entropy, 300_000);
  const token = tokens.assign(ann) ?? "";
  assert.match(token, /^[a-zA-Z]{16}\.1$/);
  for (let used = 0; used < 5; used++) {
    wall.ms += 299_999;
    assert.deepEqual(tokens.claim(token), ann);
  }
  const [letters = "", index = ""] = token.split(".");
  const flipped = letters.startsWith("a") ? "b" : "a";
  for (const wrong of ["", ".", ".1", "1", letters, `${letters}.2`, `${letters}.01`])
    assert.equal(tokens.claim(wrong), undefined, wrong);
  assert.equal(tokens.claim(`${flipped}${letters.slice(1)}.${index}`), undefined);
  assert.equal(tokens.claim(`${letters}x.${index}`), undefined);
  wall.ms += 300_000;
  assert.equal(tokens.claim(token), undefined);
  assert.equal(simpleTokens(wall.clock, entropy, 1_000).claim(token), undefined, "another server");
});

test("[AUTH-14] a member accepts another member's recent token, and only the token's hash is replicated", async () => {
  const wall = new ManualClock();
  const users = new Users();
  const commands: AuthCommand[] = [];
  const one = (given: Users): Tokens =>
    sharedTokens({
      own: simpleTokens(wall.clock, entropy, 300_000),
      driver: {
        users: given,
        status: () => ({ time: wall.ms }) as StatusResponse,
      },
      submitCommand: (order, done) => {
        commands.push(order);
        if (order.kind === "giveToken")
          users.addToken(order.digest, { ...order, time: wall.ms, atMs: wall.ms });
        done();
      },
      clock: wall.clock,
      sha256: hostSha256,
      ttlMs: 300_000,
    });
  const [issuer, verifier, late] = [one(users), one(users), one(users)];
  const token = issuer.assign(ann) ?? "";
  assert.equal(verifier.claim(token), undefined, "the token has not been shared yet");
  await issuer.share?.(token, ann);
  assert.ok(
    !JSON.stringify(commands).includes(token.slice(0, 16)),
    "the command must not contain the token",
  );
  for (let used = 0; used < 3; used++) {
    wall.ms += 299_999;
    assert.deepEqual(verifier.claim(token), ann);
  }
  assert.equal(late.claim(token), undefined, "the token was issued too long ago");
  wall.ms += 300_000;
  assert.equal(verifier.claim(token), undefined);
});

test("[AUTH-14] the least recently used token is evicted when there are more than 100,000", () => {
  const wall = new ManualClock();
  const tokens = simpleTokens(wall.clock, entropy, 300_000);
  const first = tokens.assign(ann) ?? "";
  const second = tokens.assign(ann) ?? "";
  for (let at = 2; at < 100_000; at++) tokens.assign(ann);
  assert.deepEqual(tokens.claim(first), ann);
  tokens.assign(ann);
  assert.equal(tokens.claim(second), undefined);
  assert.deepEqual(tokens.claim(first), ann);
});

const pairs = {
  RSA: generateKeyPairSync("rsa", { modulusLength: 2048 }),
  EC256: generateKeyPairSync("ec", { namedCurve: "P-256" }),
  EC384: generateKeyPairSync("ec", { namedCurve: "P-384" }),
  ED: generateKeyPairSync("ed25519"),
};
const PAIRS: Readonly<Record<string, (typeof pairs)[keyof typeof pairs]>> = {
  RS256: pairs.RSA,
  RS512: pairs.RSA,
  PS256: pairs.RSA,
  ES256: pairs.EC256,
  ES384: pairs.EC384,
  EdDSA: pairs.ED,
};

const part = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString("base64url");
const read = (token: string, at: number): unknown =>
  JSON.parse(Buffer.from(token.split(".")[at] ?? "", "base64url").toString());

for (const [algorithm, pair] of Object.entries(PAIRS)) {
  test(`[AUTH-15] a token signed with ${algorithm} is valid until it expires, and forgeries are rejected`, () => {
    const wall = new ManualClock();
    const signing: Signing = { algorithm, ttlMs: 60_000, ...pair };
    const tokens = jwtTokens(signing, wall.clock);
    const token = tokens.assign(ann) ?? "";
    assert.deepEqual(read(token, 0), { alg: algorithm, typ: "JWT" });
    const exp = wall.ms / 1_000 + 60;
    assert.deepEqual(read(token, 1), { username: "ann", revision: 7, exp });
    assert.deepEqual(tokens.claim(token), ann);
    const { privateKey: _, ...verifying } = signing;
    const others = jwtTokens(verifying, wall.clock);
    assert.deepEqual(others.claim(token), ann, "the public key is enough to verify a token");
    assert.equal(others.assign(ann), undefined, "the public key cannot sign a token");
    const [head = "", body = "", signature = ""] = token.split(".");
    const forged = part({ username: "root", revision: 7, exp });
    for (const wrong of [
      `${head}.${forged}.${signature}`,
      `${head}.${body}.`,
      `${head}.${body}`,
      `${token}.x`,
      `${part({ alg: "none" })}.${forged}.`,
      `${head}.${body}.${Buffer.alloc(64).toString("base64url")}`,
      "",
      "..",
    ])
      assert.equal(tokens.claim(wrong), undefined, wrong);
    // Algorithm confusion attack: the forger uses the public key as an HMAC secret.
    const secret = pair.publicKey.export({ type: "spki", format: "pem" });
    const hs = `${part({ alg: "HS256", typ: "JWT" })}.${forged}`;
    const hmac = createHmac("sha256", secret).update(hs).digest("base64url");
    assert.equal(tokens.claim(`${hs}.${hmac}`), undefined);
    wall.ms += 60_000;
    assert.equal(tokens.claim(token), undefined, "expired");
  });
}

test("[AUTH-15] a correctly signed token is rejected if its header names another algorithm", () => {
  const wall = new ManualClock();
  const tokens = jwtTokens({ algorithm: "RS256", ttlMs: 60_000, ...pairs.RSA }, wall.clock);
  const body = part({ username: "ann", revision: 7, exp: wall.ms / 1_000 + 60 });
  const signed = (alg: string): string => {
    const text = `${part({ alg, typ: "JWT" })}.${body}`;
    const signature = sign("sha256", Buffer.from(text), pairs.RSA.privateKey);
    return `${text}.${signature.toString("base64url")}`;
  };
  assert.deepEqual(tokens.claim(signed("RS256")), ann);
  for (const alg of ["none", "HS256", "RS384", "PS256", "rs256"])
    assert.equal(tokens.claim(signed(alg)), undefined, alg);
});

test("[AUTH-15] a token is rejected before its nbf time, or if it requires an extension", () => {
  const wall = new ManualClock();
  const tokens = jwtTokens({ algorithm: "RS256", ttlMs: 60_000, ...pairs.RSA }, wall.clock);
  const nowS = wall.ms / 1_000;
  const signed = (nbf: unknown, crit?: readonly string[]): string => {
    const body = part({ username: "ann", revision: 7, exp: nowS + 60, nbf });
    const text = `${part({ alg: "RS256", crit })}.${body}`;
    const signature = sign("sha256", Buffer.from(text), pairs.RSA.privateKey);
    return `${text}.${signature.toString("base64url")}`;
  };
  assert.deepEqual(tokens.claim(signed(nowS)), ann);
  for (const nbf of [nowS + 1, "0", null]) assert.equal(tokens.claim(signed(nbf)), undefined);
  assert.equal(tokens.claim(signed(nowS, ["b64"])), undefined);
});

describe("token configuration", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-tokens-"));
  after(() => rmSync(directory, { recursive: true, force: true }));
  const file = (name: string, content: string | Buffer): string => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const key = file("key", pairs.RSA.privateKey.export({ type: "pkcs8", format: "pem" }));
  const pub = file("pub", pairs.RSA.publicKey.export({ type: "spki", format: "pem" }));
  const other = file("other", pairs.EC256.publicKey.export({ type: "spki", format: "pem" }));
  const secret = file("secret", "a secret of some length");

  test("[AUTH-15] etcd's token options are accepted", async () => {
    for (const text of [
      "simple",
      `jwt,sign-method=RS256,priv-key=${key}`,
      `jwt,sign-method=RS256,priv-key=${key},pub-key=${pub},ttl=1h30m`,
      `jwt,sign-method=HS256,priv-key=${secret},ttl=10s`,
    ]) {
      const tokens = await tokensFor(text);
      assert.deepEqual(tokens.claim(tokens.assign(ann) ?? ""), ann, text);
    }
    const checking = await tokensFor(`jwt,sign-method=RS256,pub-key=${pub}`);
    assert.equal(checking.assign(ann), undefined);
  });

  test("[AUTH-15] invalid token options fail with CONFIG", async () => {
    for (const text of [
      "",
      "none",
      "simple,x=1",
      "jwt",
      "jwt,sign-method=none",
      "jwt,sign-method=RS256",
      `jwt,sign-method=RS256,priv-key=${key},priv-key=${key}`,
      `jwt,sign-method=RS256,priv-key=${key},ttl=soon`,
      `jwt,sign-method=RS256,priv-key=${key},ttl=0s`,
      `jwt,sign-method=RS256,priv-key=${key},colour=red`,
      `jwt,sign-method=RS256,priv-key=${secret}`,
      `jwt,sign-method=RS256,priv-key=${directory}/missing`,
      `jwt,sign-method=RS256,priv-key=${key},pub-key=${other}`,
      `jwt,sign-method=RS256,pub-key=${other}`,
      `jwt,sign-method=HS256,pub-key=${pub}`,
    ])
      await assert.rejects(tokensFor(text), (error) => QuorateError.is(error, "CONFIG"), text);
  });
});

test("[AUTH-16] a password is stored as a salted hash that includes its parameters", async () => {
  const [one, two] = await Promise.all([hostPasswords.hash("pass"), hostPasswords.hash("pass")]);
  assert.notEqual(one, two);
  assert.ok(parsePasswordHash(one ?? "") !== undefined);
  assert.equal(await hostPasswords.matches("pass", one), true);
  assert.equal(await hostPasswords.matches("Pass", one), false);
  assert.equal(await hostPasswords.matches("", one), false);
  assert.equal(await hostPasswords.matches("pass", undefined), false);
  assert.equal(await hostPasswords.matches("pass", "pass"), false);
  const costly = one?.replace("ln=14", "ln=30") ?? "";
  assert.equal(parsePasswordHash(costly), undefined, "the cost of a hash must be bounded");
  const queued = Array.from({ length: 300 }, () => hostPasswords.matches("x", SOME_HASH));
  const settled = await Promise.allSettled(queued);
  const refused = settled.filter((each) => each.status === "rejected");
  assert.ok(refused.length > 0 && refused.length < 60, `${refused.length} checks were rejected`);
  assert.ok(refused.every(({ reason }) => QuorateError.is(reason, "OVERLOADED")));
});
