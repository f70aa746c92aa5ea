import assert from "node:assert/strict";
import { scryptSync } from "node:crypto";
import { test } from "node:test";
import { hostPasswords } from "./passwords.ts";

const base64 = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
const SALT = Buffer.alloc(16);
/** A cheap hash of the password `right`. */
const HASH = `$scrypt$ln=1,r=8,p=1$${base64(SALT)}$${base64(scryptSync("right", SALT, 32, { N: 2 }))}`;

const check = (password: string, address: string, name = "root"): Promise<unknown> =>
  hostPasswords
    .matches(password, HASH, { client: { address, isClosed: false }, name })
    .catch(({ code }) => code);

test("[PRE-7] five wrong passwords slow down that user at that address, and nobody else", async () => {
  for (let at = 0; at < 5; at++) assert.equal(await check(`guess ${at}`, "a"), false);
  const burst = Array.from({ length: 20 }, (_, at) => check(`more ${at}`, "a"));
  assert.deepEqual(new Set(await Promise.all(burst.slice(10))), new Set(["OVERLOADED"]));
  assert.deepEqual(await Promise.all([check("right", "b"), check("right", "a", "ann")]), [
    true,
    true,
  ]);
  assert.equal(await burst[2], false);
  assert.equal(await check("right", "a"), true, "the right password must still work");
});

test("[PRE-7] clients with an outdated password do not slow down the others", async () => {
  for (let at = 0; at < 10; at++) assert.equal(await check("outdated", "c"), false);
  const burst = Array.from({ length: 20 }, () => check("right", "c"));
  assert.deepEqual(new Set(await Promise.all(burst)), new Set([true]));
});
