/** Tests that a simple token issued by one member is valid on every member. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ProcessCluster, type Process } from "./processes.ts";
import { until } from "../../support/until.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");

async function post(
  { client }: Process,
  path: string,
  body: object,
  token?: string,
): Promise<{ readonly status: number; readonly reply: Readonly<Record<string, unknown>> }> {
  const headers = token === undefined ? {} : { authorization: token };
  const request = { method: "POST", body: JSON.stringify(body), headers };
  const response = await fetch(`http://${client}/v3/${path}`, request);
  return { status: response.status, reply: (await response.json()) as Record<string, unknown> };
}

describe("simple tokens", { timeout: 480_000 }, () => {
  const cluster = ProcessCluster.forSuite();

  test("[AUTH-14] a token is valid on every member until the password changes, even if its issuer is down", async () => {
    const leader = await cluster.leader();
    const root = { name: "root", password: "secret" };
    const steps: readonly (readonly [string, object])[] = [
      ["auth/user/add", root],
      ["auth/role/add", { name: "root" }],
      ["auth/user/grant", { user: "root", role: "root" }],
      ["auth/user/add", { name: "ann", password: "hers" }],
      ["auth/enable", {}],
    ];
    for (const [path, body] of steps) {
      const { status, reply } = await post(leader, path, body);
      assert.ok(status === 200 || path === "auth/role/add", `${path}: ${JSON.stringify(reply)}`);
    }
    const issuer =
      cluster.members.find((each) => each !== leader) ?? assert.fail("expected three members");
    let token = "";
    await until(
      async () => {
        const { reply } = await post(issuer, "auth/authenticate", root);
        token = String(reply["token"]);
        return /^[A-Za-z]{16}\.\d+$/.test(token);
      },
      () => `unexpected token ${token}`,
    );
    const range = { key: base64("k") };
    const isValidAt = async (member: Process): Promise<boolean> =>
      (await post(member, "kv/range", range, token)).status === 200;
    for (const member of cluster.members)
      await until(
        () => isValidAt(member),
        () => `${member.name} rejects the token`,
      );
    await issuer.kill();
    const others = cluster.members.filter((each) => each !== issuer);
    for (const member of others) assert.ok(await isValidAt(member), member.name);
    assert.equal((await post(others[0] as Process, "kv/range", range, `${token}9`)).status, 401);
    // Changing the user's password invalidates the token.
    const asRoot = { name: "root", password: "another" };
    assert.equal(
      (await post(others[0] as Process, "auth/user/changepw", asRoot, token)).status,
      200,
    );
    for (const member of others)
      await until(
        async () => !(await isValidAt(member)),
        () => `${member.name} still accepts the token`,
      );
  });
});
