/** Tests that methods reject unknown options, which untyped programs can pass. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { etcd } from "../../../src/sdk/etcd.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import type { Methods } from "../../mechanisms/profile.ts";
import { PROFILES } from "../../mechanisms/profiles.ts";
import { call, callsOf, work } from "./methods.ts";

test("[API-13] every method rejects an unknown option with INVALID and lists the valid options", async () => {
  const q = await connect("memory:");
  const lock = q.lock("a");
  const table: Methods[] = [
    [q, "explain:a find:a states close inbox:a sagaGuard:a"],
    [q.sagaGuard("g", { keepMs: 1_000 }), "run:k:work compensate:k:work"],
    [q.kv, "get:k put:k:v delete:k range:k watch:k"],
    [{ etcd }, "etcd"],
  ];
  for (const { withOptions } of Object.values(PROFILES)) table.push(...(await withOptions(q)));
  const refuses = async (
    on: object,
    method: string,
    given: readonly unknown[],
    option: string,
  ): Promise<void> => {
    await assert.rejects(call(on, method, [...given, { [option]: 300 }]), (error: unknown) => {
      assert.ok(QuorateError.is(error, "INVALID"), `${method}: ${String(error)}`);
      assert.match(error.message, new RegExp(`has no option ${option} here\\. Use \\w+`));
      return true;
    });
  };
  for (const [on, method, given] of callsOf(table)) await refuses(on, method, given, "timeoutMS");
  for (const option of ["waitMs", "barging", "lockDelayMs"])
    await refuses(lock, "run", [work], option);
  await refuses(q.limit("m", { rate: "9/s", onOutage: "open" }), "allow", ["k"], "waitMs");
  await q.close();
});
