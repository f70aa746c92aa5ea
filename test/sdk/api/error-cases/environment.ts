/** Error cases for settings, packages, directories, disks, clocks, addresses and internal bugs. */
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createListener, type AddressInfo } from "node:net";
import { once } from "node:events";
import { dirname, join } from "node:path";
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError, type ErrorCode } from "../../../../src/base/errors.ts";
import { prng } from "../../../../src/base/prng.ts";
import { procedureSet } from "../../../../src/contract/procedure.ts";
import type { Reply } from "../../../../src/contract/requests.ts";
import { openDriver, type DriverOptions } from "../../../../src/store/driver/driver.ts";
import type { Driver } from "../../../../src/store/driver/api.ts";
import { hostClock } from "../../../../src/host/clock.ts";
import { hostDisk } from "../../../../src/host/disk.ts";
import { hostEntropy } from "../../../../src/host/entropy.ts";
import { SimDisk } from "../../../../src/testing/simulator/sim-disk.ts";
import { CLI } from "../../../support/cli.ts";
import {
  captureError,
  captureCliError,
  captureThrown,
  type CapturedError,
  type ErrorCase,
  type Fixture,
} from "./fixture.ts";

function open(options: Partial<DriverOptions>): Promise<Driver> {
  return openDriver({
    clock: hostClock,
    entropy: hostEntropy,
    procedures: procedureSet([]),
    label: "node",
    ...options,
  });
}

/** Resolves with the error that stops `driver`. */
function stopReason(driver: Driver): Promise<CapturedError> {
  return new Promise((resolve) =>
    driver.onStopped((failure) => resolve(captureError(new QuorateError(failure)))),
  );
}

function write(driver: Driver, key: string, value: string): Promise<Reply> {
  const request = { kind: "put" as const, key: utf8(key), value: utf8(value) };
  return new Promise((done) => driver.submit(request, undefined, done));
}

/** Returns a data directory in which a driver has written `keys` keys and shut down. */
async function createDataDirectory(
  fixture: Fixture,
  options: Partial<DriverOptions> = {},
  keys = 1,
): Promise<string> {
  const directory = fixture.directory();
  const driver = await open({ disk: hostDisk(directory), ...options });
  for (let at = 0; at < keys; at++) await write(driver, `key-${at}`, "v".repeat(2_000));
  await driver.close();
  return directory;
}

/** Rewrites the first file in `directory` that matches `name`. */
function rewriteFile(directory: string, name: RegExp, change: (bytes: Buffer) => Buffer): void {
  const found = readdirSync(directory).find((each) => name.test(each)) ?? "";
  const path = join(directory, found);
  writeFileSync(path, change(readFileSync(path)));
}

/**
 * Copies the CLI to a directory without the optional peer dependencies. Returns the path of its
 * entry point.
 */
function copyCliWithoutPeers(fixture: Fixture): string {
  const directory = fixture.directory();
  cpSync(join(CLI, "../.."), directory, { recursive: true });
  const root = join(CLI, "../../../..");
  const manifest = readFileSync(join(root, "package.json"), "utf8");
  writeFileSync(join(directory, "package.json"), manifest);
  for (const name of Object.keys((JSON.parse(manifest) as { dependencies: object }).dependencies)) {
    const link = join(directory, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(root, "node_modules", name), link);
  }
  return join(directory, "cli", "main.js");
}

export const environmentErrors = {
  CONFIG: [
    {
      title: "the URL has an unknown scheme",
      outcome: "definite",
      object: /^url nats:\/\/x$/,
      remedy: /quorate:\/\/.*file:.*memory:/,
      exit: 2,
      trigger: (fixture) => captureThrown(() => fixture.connect("nats://x")),
    },
    {
      title: "the configuration file has an unknown key",
      outcome: "definite",
      object: /^configuration file bad\.json, line 1$/,
      what: /quotaByte/,
      remedy: /quotaBytes/,
      exit: 2,
      trigger: (fixture) => {
        const shell = fixture.shell();
        writeFileSync(join(shell.directory, "bad.json"), '{"quotaByte": 1}');
        return captureCliError(shell, "quorate serve --config bad.json");
      },
    },
    {
      title: "a server is started on a public address without --insecure-bind",
      outcome: "definite",
      object: /^listen 0\.0\.0\.0:0$/,
      remedy: /--insecure-bind/,
      exit: 2,
      trigger: (fixture) => captureCliError(fixture.shell(), "quorate serve --listen 0.0.0.0:0"),
    },
  ],
  BACKEND_MISSING: [
    {
      title: "an etcd:// URL is used, but the gRPC package is not installed",
      outcome: "definite",
      object: /^etcd backend$/,
      what: /@grpc\/grpc-js, which is not installed$/,
      remedy: /^Run npm install @grpc\/grpc-js\.$/,
      exit: 3,
      trigger: (fixture) =>
        captureCliError(
          fixture.shell("etcd://127.0.0.1:1"),
          `${process.execPath} ${copyCliWithoutPeers(fixture)} get a`,
        ),
    },
  ],
  PROTOCOL: [
    {
      title: "the URL points to a web server",
      outcome: "definite",
      object: /^server 127\.0\.0\.1:\d+$/,
      what: /^replied in another protocol/,
      remedy: /^Check that a Quorate server listens there\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const web = createServer();
        await once(web.listen(0, "127.0.0.1"), "listening");
        fixture.defer(() => web.close());
        const { port } = web.address() as AddressInfo;
        return captureCliError(fixture.shell(`quorate://127.0.0.1:${port}`), "quorate get a");
      },
    },
  ],
  DATA_DIR_IN_USE: [
    {
      title: "a second server is started on the same data directory",
      outcome: "definite",
      object: /^data directory \.\/data$/,
      remedy: /^Connect to quorate:\/\/127\.0\.0\.1:\d+, or use another directory\.$/,
      holder: /^pid \d+ \(.+\) at quorate:\/\/127\.0\.0\.1:\d+$/,
      exit: 3,
      trigger: async (fixture) => {
        const shell = fixture.shell();
        await shell.serve("--data-dir ./data");
        return captureCliError(shell, "quorate serve --data-dir ./data");
      },
    },
  ],
  DAMAGED: [
    {
      title: "a bit in the snapshot was flipped",
      outcome: "definite",
      object: /^snapshot snapshot-\d+\.snap of /,
      what: /does not verify/,
      remedy: /nothing here was changed\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const directory = await createDataDirectory(fixture);
        rewriteFile(directory, /\.snap$/, (bytes) => {
          bytes.writeUInt8(bytes.readUInt8(60) ^ 0x10, 60);
          return bytes;
        });
        return captureCliError(fixture.shell(), `quorate serve --data-dir ${directory}`);
      },
    },
  ],
  DISK: [
    {
      title: "the data directory cannot be created",
      outcome: "definite",
      object: /^data directory .*file\/data$/,
      what: /ENOTDIR/,
      remedy: /quorate doctor/,
      exit: 3,
      trigger: (fixture) => {
        const shell = fixture.shell();
        writeFileSync(join(shell.directory, "file"), "");
        return captureCliError(shell, "quorate serve --data-dir ./file/data");
      },
    },
    {
      title: "a write to the log fails",
      outcome: "indefinite",
      object: /^node$/,
      what: /ENOSPC/,
      remedy: /free space, quota and disk\. Then restart\.$/,
      exit: 4,
      trigger: async () => {
        const disk = new SimDisk({ random: prng(1) });
        const driver = await open({ disk: disk.mount(hostClock), segmentBytes: 8_192 });
        const reason = stopReason(driver);
        disk.failWith = "ENOSPC: no space left on device, write";
        disk.failAfter = 0;
        // Write until the disk error hits either the current log segment or the preallocated next
        // one.
        while ((await write(driver, "a", "v".repeat(1_000))).ok);
        return reason;
      },
    },
    {
      title: "a snapshot exceeds the file size limit",
      outcome: "definite",
      object: /^snapshot all\.snap$/,
      what: /EFBIG/,
      remedy: /^Free space, or write it elsewhere\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const directory = await createDataDirectory(fixture, { segmentBytes: 8_192 }, 60);
        const shell = fixture.shell();
        writeFileSync(
          join(shell.directory, "limited"),
          `#!/bin/sh\nulimit -f 100\nexec quorate snapshot save all.snap --data-dir ${directory}\n`,
        );
        return captureCliError(shell, "sh ./limited");
      },
    },
  ],
  LAYOUT: [
    {
      title: "the data directory was written by a newer version",
      outcome: "definite",
      object: /^identity\.json of /,
      what: /^has format 6, but this version reads formats 4 to 5$/,
      remedy: /^Run the version that wrote it, or a newer one; nothing here was changed\.$/,
      exit: 3,
      trigger: async (fixture) => {
        const directory = await createDataDirectory(fixture);
        rewriteFile(directory, /^identity\.json$/, (bytes) =>
          Buffer.from(bytes.toString().replace('"format": 5', '"format": 6')),
        );
        return captureCliError(fixture.shell(), `quorate serve --data-dir ${directory}`);
      },
    },
  ],
  ADDRESS_IN_USE: [
    {
      title: "another Quorate server is using the listen address",
      outcome: "definite",
      object: /^listen 127\.0\.0\.1:\d+$/,
      what: /^is taken by another process$/,
      remedy: /--listen to another port\.$/,
      holder: /^a server that answers .*"quorate":/,
      exit: 3,
      trigger: async (fixture) => {
        const { host } = new URL((await fixture.server()).url);
        return captureCliError(fixture.shell(), `quorate serve --listen ${host} --data-dir ./data`);
      },
    },
    {
      title: "an unresponsive process is using the listen address",
      outcome: "definite",
      object: /^listen 127\.0\.0\.1:\d+$/,
      remedy: /--listen to another port\.$/,
      holder: /^an unknown process$/,
      exit: 3,
      trigger: async (fixture) => {
        const silent = createListener((socket) => fixture.defer(() => socket.destroy()));
        await once(silent.listen(0, "127.0.0.1"), "listening");
        fixture.defer(() => silent.close());
        const { port } = silent.address() as AddressInfo;
        return captureThrown(() => fixture.server({ listen: `127.0.0.1:${port}` }));
      },
    },
  ],
  BUG: [
    {
      title: "the monotonic clock goes backwards",
      outcome: "indefinite",
      object: /^node$/,
      what: /^stopped on a broken invariant: .*monotonic time never decreases/,
      remedy: /^Keep the data directory and report this/,
      exit: 4,
      trigger: async () => {
        let back = 0;
        const clock = { ...hostClock, monotonicMs: () => hostClock.monotonicMs() - back };
        const driver = await open({ clock });
        const reason = stopReason(driver);
        back = 60_000;
        driver.submit({ kind: "status" }, undefined, () => {});
        return reason;
      },
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
