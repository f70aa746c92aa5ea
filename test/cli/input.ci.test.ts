/** Gives the CLI its files and its standard input as editors and shells really write them. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { Shell } from "./shell.ts";

/** Returns `lines` as Notepad saves them, with blank lines in between. */
const fromWindows = (...lines: string[]): string => `\uFEFF\r\n${lines.join("\r\n\r\n")}\r\n`;
const utf16 = (text: string): Buffer => Buffer.from(`\uFEFF${text}`, "utf16le");
const TOKEN = "t".repeat(16);

describe("files and standard input", { concurrency: 2 }, () => {
  const shell = new Shell();
  let q: Quorate;
  let files = 0;
  const fileWith = (content: string | Buffer): string => {
    const name = `file-${files++}`;
    writeFileSync(join(shell.directory, name), content);
    return name;
  };
  const payloadsOf = async (name: string): Promise<unknown[]> =>
    await Array.fromAsync(q.queue(name).list({ state: "ready" }), ({ payload }) => payload);
  before(async () => {
    await shell.serve();
    q = await connect(shell.environment["QUORATE_URL"] ?? "");
  });
  after(async () => {
    await q.close();
    await shell.close();
  });

  test("[CLI-TEXT] queue add adds a job for each line of its input", async () => {
    const file = fileWith(fromWindows('{"city":"München"}', "2", '"three"'));
    for (const [name, operand] of [
      ["piped", ""],
      ["dash", "-"],
    ] as const) {
      const added = await shell.run(`quorate queue ${name} add ${operand} < ${file}`);
      assert.deepEqual(added, { code: 0, stdout: "lines 3\n", stderr: "" });
      assert.deepEqual(await payloadsOf(name), [{ city: "München" }, 2, "three"]);
    }
  });

  test("[CLI-TEXT] without any input, queue add adds one job without a payload", async () => {
    assert.equal((await shell.run("quorate queue cron add < /dev/null")).code, 0);
    assert.deepEqual(await payloadsOf("cron"), [undefined]);
  });

  test("[CLI-TEXT] a line that is not JSON becomes no job", async () => {
    const { stderr } = await shell.run("quorate queue cut add", '{"a":1}\n"b":2}\n');
    assert.match(stderr, /line 2: is not JSON; 1 other line was done/);
    assert.deepEqual(await payloadsOf("cut"), [{ a: 1 }]);
  });

  test("[CLI-TEXT] one id cannot name several lines", async () => {
    const { code, stderr } = await shell.run("quorate queue ids add --id a", "1\n2\n");
    assert.equal(code, 4);
    assert.match(stderr, /--id.*line 2/);
  });

  test("[CLI-TEXT] a line that is not UTF-8 is refused by its number", async () => {
    const latin1 = fileWith(Buffer.from('1\n{"city":"München"}\n3\n', "latin1"));
    const refused = await shell.run(`quorate queue latin add < ${latin1}`);
    assert.equal(refused.code, 4);
    assert.match(refused.stderr, /line 2: is not UTF-8; 1 other line was done/);
    assert.deepEqual(await payloadsOf("latin"), [1]);

    const wide = await shell.run(`quorate topic wide publish < ${fileWith(utf16("1\n2\n"))}`);
    assert.equal(wide.code, 2);
    assert.match(wide.stderr, /line 1: is not UTF-8; 0 other lines/);
  });

  test("[CLI-TEXT] input without an end is refused at the limit", async () => {
    for (const command of ["topic big publish", "put key -", "auth user add ann"]) {
      const { stderr } = await shell.run(`tr '\\0' x < /dev/zero | quorate ${command}`);
      assert.match(stderr, /TOO_LARGE.*more than 4 MiB/, command);
    }
  });

  test("[CLI-TEXT] an argument may begin with the byte order mark of its file", async () => {
    const file = fileWith(fromWindows('{"on":true}'));
    assert.equal((await shell.run(`quorate queue cat add "$(cat ${file})"`)).code, 0);
    assert.deepEqual(await payloadsOf("cat"), [{ on: true }]);
  });

  test("[CLI-TEXT] an empty variable counts as unset, but a command under a lock gets it", async () => {
    const empty = "env QUORATE_OUTPUT= QUORATE_USER= QUORATE_TIMEOUT_MS= EMPTY=";
    const ran = await shell.run(`${empty} quorate lock empty -- printenv EMPTY`);
    assert.deepEqual([ran.code, ran.stdout], [0, "\n"], ran.stderr);
  });

  test("[CLI-4] a dry run escapes the control characters of its arguments", async () => {
    await q.queue("escapes").add(1, { id: "x\x1b[31m" });
    const line = `quorate queue escapes cancel "$(printf 'x\\033[31m')" --dry-run`;
    const { stderr } = await shell.run(line);
    assert.match(stderr, /cancel x\\x1b\[31m would/);
  });

  test("[CLI-TEXT] the files of a server and a password may come from Windows", async () => {
    await using own = new Shell();
    const write = (name: string, content: string | Buffer): void =>
      writeFileSync(join(own.directory, name), content);
    const entry = JSON.stringify({ token: TOKEN, access: "write", namespace: "acme" });
    write("tokens.json", fromWindows("[", entry, "]"));
    write("serve.json", fromWindows("{", '"tokenFile": "tokens.json"', "}"));
    await own.serve("--config serve.json");
    const url = own.environment["QUORATE_URL"] ?? "";
    const headers = { authorization: `Bearer ${TOKEN}` };
    const listed = await fetch(`${url.replace("quorate:", "http:")}/v1/queue`, { headers });
    assert.equal(listed.status, 200);

    write("wide", utf16("secret\n"));
    assert.match((await own.run("quorate auth user add root < wide")).stderr, /is not UTF-8/);
    await own.run("quorate auth user add root", fromWindows("secret"));
    await own.run("quorate auth user grant root root");
    await own.run("quorate auth enable");
    await using root = await connect(url, { credentials: { user: "root", password: "secret" } });
    assert.equal((await root.kv.put("key", "value")).ok, true);
  });

  test("[CLI-TEXT] a file of a server that cannot be read is refused with the cause", async () => {
    const refusalOf = async (flag: string, content: string | Buffer): Promise<string> => {
      const file = fileWith(content);
      return (await shell.run(`quorate serve --data-dir data-${file} ${flag} ${file}`)).stderr;
    };
    assert.match(await refusalOf("--config", utf16("{}")), /is not UTF-8/);
    assert.match(await refusalOf("--token-file", utf16("[]")), /is not UTF-8/);
    const comma = await refusalOf("--token-file", `[\n{"token":"${TOKEN}",}\n]`);
    assert.match(comma, /is not JSON, line 2, column 29/);
    assert.doesNotMatch(await refusalOf("--token-file", `[{"token":"${TOKEN}"},]`), /ttt/);
  });
});
