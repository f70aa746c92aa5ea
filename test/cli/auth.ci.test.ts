/** Tests `quorate auth`, from adding the first user to enabling and disabling authentication. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { after, before, describe, test } from "node:test";
import { Shell } from "./shell.ts";

describe("quorate auth", { timeout: 480_000 }, () => {
  const shell = new Shell();
  before(async () => {
    await shell.serve("--data-dir ./served --auth-token simple --auth-token-ttl-s 60");
  });
  after(() => shell.close());

  /** Runs a command line and checks its exit code and output. Returns the output. */
  async function assertOutput(
    line: string,
    code: number,
    expected: RegExp,
    input = "",
  ): Promise<string> {
    const ended = await shell.run(line, input);
    const all = ended.stdout + ended.stderr;
    assert.equal(ended.code, code, `${line}: ${all}`);
    assert.match(all, expected, line);
    assert.doesNotMatch(all, /hidden|\$scrypt/, `${line} printed a password or its hash`);
    return all;
  }

  test("[CLI-24] commands need credentials and permissions while authentication is enabled", async () => {
    await assertOutput("quorate auth user add root", 2, /password: is empty/);
    await assertOutput("quorate auth user add root", 0, /user root added/, "hidden\n");
    await assertOutput("quorate auth enable", 3, /AUTH_REFUSED/);
    await assertOutput("quorate auth user grant root root", 0, /root has role root/);
    await assertOutput("quorate auth user add ann", 0, /added/, "hidden too\nignored\n");
    await assertOutput("quorate auth role add r", 0, /added/);
    await assertOutput("quorate auth role grant r sing a", 2, /not a kind of access/);
    await assertOutput("quorate auth role grant r read a --prefix --from-key", 2, /be combined/);
    await assertOutput(
      "quorate auth role grant r readwrite a/ --prefix",
      0,
      /granted readwrite access/,
    );
    await assertOutput("quorate auth role grant r read x --from-key", 0, /granted read access/);
    await assertOutput("quorate auth role show r", 0, /readwrite\s+a\/\s+a0\nread\s+x\s+no end/);
    await assertOutput("quorate auth user grant ann r", 0, /has role r/);
    await assertOutput("quorate auth enable", 0, /enabled/);
    await assertOutput("quorate get a/1", 3, /UNAUTHENTICATED \(definite\)/);
    await assertOutput("quorate put a/1 v --user 'ann:hidden too'", 0, /put at/);
    await assertOutput("quorate put b v --user 'ann:hidden too'", 3, /PERMISSION_DENIED.*key b/);
    await assertOutput("quorate get a/1 --user ann:wrong", 3, /UNAUTHENTICATED.*password is wrong/);
    await assertOutput("quorate auth user list --user 'ann:hidden too'", 3, /PERMISSION_DENIED/);
    await assertOutput("quorate auth user show ann --user 'ann:hidden too'", 0, /^r$/m);
    shell.environment["QUORATE_USER"] = "root:hidden";
    await assertOutput("quorate get a/1", 0, /v/);
    await assertOutput("quorate auth status --output json", 0, /"enabled":true,"authRevision":8/);
    await assertOutput("quorate --help", 0, /--user/);
    const url = shell.environment["QUORATE_URL"] ?? "";
    shell.environment["QUORATE_URL"] = url.replace("//", "//root:hidden@");
    await assertOutput("quorate status", 0, /root@/);
    await assertOutput("quorate top --updates 1", 0, /residentBytes=\d+/);
    await assertOutput("quorate --help", 0, /root@/);
    await assertOutput("quorate snapshot save all.snap", 0, /saved quorate:\/\/root@/);
    if (spawnSync("script", ["--version"]).status === 0)
      await assertOutput(`script -qec "quorate top --updates 1" /dev/null`, 0, /root@/);
    await assertOutput("quorate auth disable", 0, /disabled/);
    shell.environment["QUORATE_URL"] = url;
    delete shell.environment["QUORATE_USER"];
    await assertOutput("quorate get a/1", 0, /v/);
  });

  test("[CLI-24] an invalid --auth-token is rejected, and users are kept after auth disable", async () => {
    await assertOutput(
      "quorate serve --data-dir ./other --auth-token jwt,sign-method=none",
      2,
      /CONFIG/,
    );
    await assertOutput("quorate serve --data-dir ./other --auth-token nonsense", 2, /auth-token/);
    await assertOutput("quorate auth user list", 0, /^ann\nroot$/m);
  });

  test("[CLI-24] cluster status uses the credentials of the URL", async () => {
    await using own = new Shell();
    await own.serve("--data-dir ./member --name m1 --peer-listen 127.0.0.1:0");
    for (const line of ["user add root", "user grant root root", "enable"])
      assert.equal((await own.run(`quorate auth ${line}`, "hidden\n")).code, 0, line);
    const url = (own.environment["QUORATE_URL"] ?? "").replace("//", "//root:hidden@");
    const { code, stdout, stderr } = await own.run(`quorate cluster status --url ${url}`);
    assert.equal(code, 0, stdout + stderr);
  });
});
