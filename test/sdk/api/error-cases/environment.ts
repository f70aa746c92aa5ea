/** Errors of what stands around: settings, packages, directories, disks, clocks, addresses, and bugs of our own. */
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createListener } from "node:net";
import type { AddressInfo } from "node:net";
import { once } from "node:events";
import { join } from "node:path";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import { prng } from "../../../../src/base/prng.ts";
import { procedureSet } from "../../../../src/contract/procedure.ts";
import type { Reply } from "../../../../src/contract/requests.ts";
import type { DriverOptions } from "../../../../src/store/driver/driver.ts";
import { openDriver } from "../../../../src/store/driver/driver.ts";
import type { Driver } from "../../../../src/store/driver/api.ts";
import { hostClock } from "../../../../src/host/clock.ts";
import { hostDisk } from "../../../../src/host/disk.ts";
import { hostEntropy } from "../../../../src/host/entropy.ts";
import { SimDisk } from "../../../../src/testing/simulator/sim-disk.ts";
import type { Met, Row, Fixture } from "./fixture.ts";
import { met, printed, thrown } from "./fixture.ts";

const ROOT = join(import.meta.dirname, "../../../../..");

function open(options: Partial<DriverOptions>): Promise<Driver> {
  return openDriver({
    clock: hostClock,
    entropy: hostEntropy,
    procedures: procedureSet([]),
    label: "node",
    ...options,
  });
}

/** The reason for which a driver stops by itself. */
function stopReason(driver: Driver): Promise<Met> {
  return new Promise((resolve) =>
    driver.onStopped((failure) => resolve(met(new QuorateError(failure)))),
  );
}

function write(driver: Driver, key: string, value: string): Promise<Reply> {
  const request = { kind: "put" as const, key: utf8(key), value: utf8(value) };
  return new Promise((done) => driver.submit(request, undefined, done));
}

/** A data directory that a server has used and left. */
async function used(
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

/** Changes a file of a data directory. */
function spoil(directory: string, name: RegExp, change: (bytes: Buffer) => Buffer): void {
  const found = readdirSync(directory).find((each) => name.test(each)) ?? "";
  const path = join(directory, found);
  writeFileSync(path, change(readFileSync(path)));
}

/** The program without the packages that are optional. */
function withoutPeers(fixture: Fixture): string {
  const directory = fixture.directory();
  cpSync(join(ROOT, "dist", "src"), join(directory, "src"), { recursive: true });
  writeFileSync(join(directory, "package.json"), '{"type": "module"}');
  mkdirSync(join(directory, "node_modules"));
  for (const bundled of ["commander", "croner"])
    symlinkSync(join(ROOT, "node_modules", bundled), join(directory, "node_modules", bundled));
  return join(directory, "src", "cli", "main.js");
}

export const placeErrors = {
  CONFIG: [
    {
      how: "a url has a scheme that nobody knows",
      outcome: "definite",
      object: /^url nats:\/\/x$/,
      remedy: /quorate:\/\/.*file:.*memory:/,
      exit: 2,
      provoke: (fixture) => thrown(() => fixture.connect("nats://x")),
    },
    {
      how: "the configuration file has a key that does not exist",
      outcome: "definite",
      object: /^configuration file bad\.json, line 1$/,
      what: /quotaByte/,
      remedy: /quotaBytes/,
      exit: 2,
      provoke: (fixture) => {
        const shell = fixture.shell();
        writeFileSync(join(shell.directory, "bad.json"), '{"quotaByte": 1}');
        return printed(shell, "quorate serve --config bad.json");
      },
    },
    {
      how: "a server is to listen where others can reach it",
      outcome: "definite",
      object: /^listen 0\.0\.0\.0:0$/,
      remedy: /--insecure-bind/,
      exit: 2,
      provoke: (fixture) => printed(fixture.shell(), "quorate serve --listen 0.0.0.0:0"),
    },
  ],
  BACKEND_MISSING: [
    {
      how: "an etcd is named and its client package is not installed",
      outcome: "definite",
      object: /^etcd backend$/,
      what: /@grpc\/grpc-js, which is not installed$/,
      remedy: /^Run npm install @grpc\/grpc-js\.$/,
      exit: 3,
      provoke: (fixture) =>
        printed(
          fixture.shell("etcd://127.0.0.1:1"),
          `${process.execPath} ${withoutPeers(fixture)} get a`,
        ),
    },
  ],
  PROTOCOL: [
    {
      how: "the url names a web server",
      outcome: "definite",
      object: /^server 127\.0\.0\.1:\d+$/,
      what: /^replied in another protocol/,
      remedy: /^Check that a Quorate server listens there\.$/,
      exit: 3,
      provoke: async (fixture) => {
        const web = createServer();
        await once(web.listen(0, "127.0.0.1"), "listening");
        fixture.later(() => web.close());
        const { port } = web.address() as AddressInfo;
        return printed(fixture.shell(`quorate://127.0.0.1:${port}`), "quorate get a");
      },
    },
  ],
  DATA_DIR_IN_USE: [
    {
      how: "a second server is started on a directory",
      outcome: "definite",
      object: /^data directory \.\/data$/,
      remedy: /^Connect to quorate:\/\/127\.0\.0\.1:\d+, or use another directory\.$/,
      holder: /^pid \d+ \(.+\) at quorate:\/\/127\.0\.0\.1:\d+$/,
      exit: 3,
      provoke: async (fixture) => {
        const shell = fixture.shell();
        await shell.serve("--data-dir ./data");
        return printed(shell, "quorate serve --data-dir ./data");
      },
    },
  ],
  DAMAGED: [
    {
      how: "a byte of the snapshot was flipped",
      outcome: "definite",
      object: /^snapshot snapshot-\d+\.snap of /,
      what: /does not verify/,
      remedy: /nothing here was changed\.$/,
      exit: 3,
      provoke: async (fixture) => {
        const directory = await used(fixture);
        spoil(directory, /\.snap$/, (bytes) => {
          bytes.writeUInt8(bytes.readUInt8(60) ^ 0x10, 60);
          return bytes;
        });
        return printed(fixture.shell(), `quorate serve --data-dir ${directory}`);
      },
    },
  ],
  DISK: [
    {
      how: "the data directory cannot be made",
      outcome: "definite",
      object: /^data directory .*file\/data$/,
      what: /ENOTDIR/,
      remedy: /quorate doctor/,
      exit: 3,
      provoke: (fixture) => {
        const shell = fixture.shell();
        writeFileSync(join(shell.directory, "file"), "");
        return printed(shell, "quorate serve --data-dir ./file/data");
      },
    },
    {
      how: "a write to the log fails",
      outcome: "indefinite",
      object: /^node$/,
      what: /ENOSPC/,
      remedy: /free space, quota and disk\. Then restart\.$/,
      exit: 4,
      provoke: async () => {
        const disk = new SimDisk({ random: prng(1) });
        const driver = await open({ disk: disk.mount(hostClock), segmentBytes: 8_192 });
        const reason = stopReason(driver);
        disk.failWith = "ENOSPC: no space left on device, write";
        disk.failAfter = 0;
        // The segment in use, or the one that is prepared behind it: one of them meets the fault.
        while ((await write(driver, "a", "v".repeat(1_000))).ok);
        return reason;
      },
    },
    {
      how: "a snapshot does not fit where it is written",
      outcome: "indefinite",
      object: /^snapshot all\.snap$/,
      what: /EFBIG/,
      remedy: /^Free space, or write it elsewhere\.$/,
      exit: 4,
      provoke: async (fixture) => {
        const directory = await used(fixture, { segmentBytes: 8_192 }, 60);
        const shell = fixture.shell();
        writeFileSync(
          join(shell.directory, "limited"),
          `#!/bin/sh\nulimit -f 100\nexec quorate snapshot save all.snap --data-dir ${directory}\n`,
        );
        return printed(shell, "sh ./limited");
      },
    },
  ],
  LAYOUT: [
    {
      how: "the data directory was written by a later version",
      outcome: "definite",
      object: /^identity\.json of /,
      what: /^has format 4, but this version reads formats 2 to 3$/,
      remedy: /^Run the version that wrote it, or a newer one; nothing here was changed\.$/,
      exit: 3,
      provoke: async (fixture) => {
        const directory = await used(fixture);
        spoil(directory, /^identity\.json$/, (bytes) =>
          Buffer.from(bytes.toString().replace('"format": 3', '"format": 4')),
        );
        return printed(fixture.shell(), `quorate serve --data-dir ${directory}`);
      },
    },
  ],
  ADDRESS_IN_USE: [
    {
      how: "a server is to listen where another one does",
      outcome: "definite",
      object: /^listen 127\.0\.0\.1:\d+$/,
      what: /^is taken by another process$/,
      remedy: /--listen to another port\.$/,
      holder: /^a server that answers .*"quorate":/,
      exit: 3,
      provoke: async (fixture) => {
        const { host } = new URL((await fixture.server()).url);
        return printed(fixture.shell(), `quorate serve --listen ${host} --data-dir ./data`);
      },
    },
    {
      how: "a server is to listen where something silent does",
      outcome: "definite",
      object: /^listen 127\.0\.0\.1:\d+$/,
      remedy: /--listen to another port\.$/,
      holder: /^an unknown process$/,
      exit: 3,
      provoke: async (fixture) => {
        const silent = createListener((socket) => fixture.later(() => socket.destroy()));
        await once(silent.listen(0, "127.0.0.1"), "listening");
        fixture.later(() => silent.close());
        const { port } = silent.address() as AddressInfo;
        return thrown(() => fixture.server({ listen: `127.0.0.1:${port}` }));
      },
    },
  ],
  BUG: [
    {
      how: "the monotonic clock goes back, which no clock does",
      outcome: "indefinite",
      object: /^node$/,
      what: /^stopped on a broken invariant: .*monotonic time never decreases/,
      remedy: /^Keep the data directory and report this/,
      exit: 4,
      provoke: async () => {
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
} satisfies Partial<Record<ErrorCode, readonly Row[]>>;
