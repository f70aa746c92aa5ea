/** Tests systemd notifications and compatibility with Debian's etcd unit. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Shell, type Running } from "./shell.ts";

const UNIT = ["/lib/systemd/system/etcd.service", "/usr/lib/systemd/system/etcd.service"].find(
  (path) => existsSync(path),
);
const noUnit = UNIT === undefined && "Debian's etcd-server package is not installed";

const has = (program: string): boolean => spawnSync(program, ["--version"]).status === 0;
const python = ["/usr/bin/python3", "python3"].find(has);
const noManager = !has("systemd-notify")
  ? "systemd-notify is not installed"
  : python === undefined && "python3 is not installed";
const receiver = fileURLToPath(new URL("../../../test/cli/receiver.py", import.meta.url));

interface Notification {
  readonly message: string;
  readonly pid: number;
}

/** A fake systemd that receives notifications. */
class Manager {
  readonly #running: Running;
  private constructor(running: Running) {
    this.#running = running;
  }
  static async start(shell: Shell): Promise<Manager> {
    const path = join(shell.directory, "notify");
    const running = shell.start(`${python} ${receiver} ${path}`);
    await running.until(/"bound"/);
    shell.environment["NOTIFY_SOCKET"] = path;
    return new Manager(running);
  }
  async waitFor(what: string): Promise<readonly Notification[]> {
    const text = await this.#running.until(new RegExp(`"message": "${what}"`));
    const received = text
      .split("\n")
      .slice(1, -1)
      .map((line) => JSON.parse(line) as Notification);
    return received.filter(({ message }) => !message.startsWith("BARRIER"));
  }
}

describe("under systemd", () => {
  for (const line of ["quorate etcd", "quorate serve --data-dir ./data"])
    test(`[CLI-21] ${line} sends READY=1 and STOPPING=1 once each`, async (t) => {
      if (noManager !== false) return t.skip(noManager);
      await using shell = new Shell();
      const manager = await Manager.start(shell);
      const server = shell.start(line);
      const [ready, ...more] = await manager.waitFor("READY=1");
      assert.deepEqual([ready?.message, more], ["READY=1", []]);
      // When the server runs as root, its notification carries its own pid, which systemd's
      // NotifyAccess=main requires.
      if (process.getuid?.() === 0) assert.equal(ready?.pid, server.pid);
      const printed = await server.until(/serves quorate:\/\/\S+|"address":"[^"]+"/);
      const address = /(?:quorate:\/\/|"address":")([\d.:]+)/.exec(printed)?.[1];
      assert.equal((await fetch(`http://${address}/readyz`)).status, 200);
      server.signal("SIGTERM");
      const { code, stderr } = await server.ended;
      assert.equal(code, 0, stderr);
      const all = await manager.waitFor("STOPPING=1");
      assert.deepEqual(
        all.map(({ message }) => message),
        ["READY=1", "STOPPING=1"],
      );
      assert.doesNotMatch(stderr, /service manager/);
    });

  test("[CLI-21] a server that fails to start sends no notification", async (t) => {
    if (noManager !== false) return t.skip(noManager);
    await using shell = new Shell();
    const manager = await Manager.start(shell);
    assert.equal((await shell.run("quorate etcd --discovery http://example.com")).code, 2);
    const { NOTIFY_SOCKET } = shell.environment;
    spawnSync("systemd-notify", ["STATUS=over"], { env: { ...process.env, NOTIFY_SOCKET } });
    const received = await manager.waitFor("STATUS=over");
    assert.deepEqual(
      received.map(({ message }) => message),
      ["STATUS=over"],
    );
  });

  test("[CLI-21] the server logs a warning and keeps running if a notification fails", async () => {
    await using shell = new Shell();
    shell.environment["NOTIFY_SOCKET"] = join(shell.directory, "nobody");
    const without = join(shell.directory, "bin");
    mkdirSync(without);
    for (const name of ["sh", "node"]) {
      const [path = ""] = spawnSync("which", [name], { encoding: "utf8" }).stdout.split("\n");
      symlinkSync(path, join(without, name));
    }
    const found = shell.environment["PATH"] ?? "";
    for (const [path, why] of [
      [
        `${shell.directory}:${without}`,
        /could not notify .* READY=1: .*systemd-notify was not found/,
      ],
      ...(has("systemd-notify")
        ? [[found, /could not notify .* READY=1: .*No such file/] as const]
        : []),
    ] as const) {
      shell.environment["PATH"] = path;
      const server = shell.start("quorate serve --data-dir ./data");
      await server.until(why);
      const address = /quorate:\/\/([\d.:]+)/.exec(await server.until(/serves/))?.[1];
      assert.equal((await fetch(`http://${address}/readyz`)).status, 200);
      server.signal("SIGTERM");
      assert.equal((await server.ended).code, 0);
    }
  });

  test("[ETCD-F8] the server starts with the arguments and environment of Debian's etcd.service", async (t) => {
    if (noUnit !== false) return t.skip(noUnit);
    await using shell = new Shell();
    const unit = readFileSync(UNIT ?? "", "utf8");
    const directive = (key: string): readonly string[] =>
      [...unit.matchAll(new RegExp(`^${key}=(.*)$`, "gm"))].map(([, value = ""]) => value);
    assert.deepEqual(directive("Type"), ["notify"]);
    const pairs = (lines: readonly string[]): Record<string, string> =>
      Object.fromEntries(
        lines.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]),
      );
    const own = pairs(directive("Environment"));
    const [fileName = ""] = directive("EnvironmentFile").map((each) =>
      each.replace(/^-/, "").replace("%p", "etcd"),
    );
    const file = existsSync(fileName)
      ? readFileSync(fileName, "utf8")
          .split("\n")
          .filter((line) => /^\w+=/.test(line))
      : [];
    const passed: Record<string, string> = { ...own, ...pairs(file) };
    assert.ok("ETCD_NAME" in passed && "ETCD_DATA_DIR" in passed, Object.keys(passed).join());
    for (const [name, value] of Object.entries(passed))
      passed[name] = value
        .replaceAll("%H", hostname())
        .replace(/^\/var\/lib(?=\/)/, join(shell.directory, "var"));
    mkdirSync(join(shell.directory, "var"));
    // The variables that systemd itself sets. The port and PATH come from the test shell.
    const systemd = {
      LANG: "C.UTF-8",
      USER: "etcd",
      LOGNAME: "etcd",
      SHELL: "/bin/false",
      INVOCATION_ID: "0123456789abcdef0123456789abcdef",
      JOURNAL_STREAM: "8:1",
      SYSTEMD_EXEC_PID: String(process.pid),
    };
    Object.assign(shell.environment, passed, systemd);
    const manager = noManager === false ? await Manager.start(shell) : undefined;
    const [program = "", ...words] = (directive("ExecStart")[0] ?? "").split(" ");
    assert.match(program, /\/etcd$/);
    // Expand each $VARIABLE into zero or more words, as systemd does.
    const operands = words.flatMap((word) =>
      word.startsWith("$") ? (passed[word.slice(1)] ?? "").split(/\s+/).filter(Boolean) : [word],
    );
    const server = shell.start(["quorate etcd", ...operands].join(" "));
    const log = await server.until(/"serving client traffic/);
    assert.doesNotMatch(log, /unrecognized environment variable/);
    assert.ok(log.includes(`"name":"${hostname()}"`), log);
    assert.ok(existsSync(passed["ETCD_DATA_DIR"] ?? ""), "the unit's data directory must exist");
    await manager?.waitFor("READY=1");
    server.signal("SIGTERM");
    assert.equal((await server.ended).code, 0);
  });
});
