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

test("[PRE-7] guesses that arrive together are slowed down too", async () => {
  const results = await Promise.all(Array.from({ length: 100 }, (_, at) => check(`${at}`, "d")));
  const checked = results.filter((each) => each === false).length;
  assert.ok(checked < 20, `${checked} guesses were checked`);
});

test("[PRE-7] an outdated password does not use up the checks of a slowed user", async () => {
  for (const guess of ["a", "b", "c", "d", "outdated"]) await check(guess, "e");
  const repeats = Array.from({ length: 20 }, () => check("outdated", "e"));
  assert.equal(await check("right", "e"), true);
  assert.deepEqual(new Set(await Promise.all(repeats)), new Set([false]));
});

test("[PRE-6] addresses that guess do not queue in front of another address", async () => {
  const addresses = Array.from({ length: 60 }, (_, at) => `guesser ${at}`);
  await Promise.all(addresses.map((address) => check("first", address)));
  let checked = 0;
  const guesses = addresses.map((address) => check("second", address).then(() => checked++));
  assert.equal(await check("right", "f"), true);
  assert.ok(checked < 50, `${checked} guesses went first`);
  await Promise.all(guesses);
});
