/**
 * Tests a rolling upgrade between two adjacent versions while clients hold a lock, lead an election
 * and watch.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { FORMATS, type Formats } from "../../../src/contract/formats.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import type { VersionedOptions } from "../../../src/server/options.ts";
import { freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Workload } from "./workload.ts";

const BEFORE: Formats = { oldest: FORMATS.newest - 1, newest: FORMATS.newest - 1 };

/** Three in-process servers, each of which can be restarted as another version. */
class Versions {
  readonly directory = mkdtempSync(join(tmpdir(), "quorate-rolling-"));
  readonly servers: (RunningServer | undefined)[] = [];
  readonly warnings: string[] = [];
  readonly #ports: readonly number[];

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  dataDir(at: number): string {
    return join(this.directory, `m${at}`);
  }

  get url(): string {
    return `quorate://${[0, 1, 2].map((at) => `127.0.0.1:${this.#ports[at]}`).join(",")}`;
  }

  async start(at: number, formats: Formats): Promise<RunningServer> {
    const initialCluster = [0, 1, 2].map((each) => {
      return { name: `m${each}`, peerUrls: [`http://127.0.0.1:${this.#ports[each + 3]}`] };
    });
    const options: VersionedOptions = {
      listen: `127.0.0.1:${this.#ports[at]}`,
      peerListen: `127.0.0.1:${this.#ports[at + 3]}`,
      memberName: `m${at}`,
      dataDir: this.dataDir(at),
      initialCluster,
      warn: (text) => void this.warnings.push(text),
      formats,
    };
    const server = await startServer(options);
    this.servers[at] = server;
    return server;
  }

  async stop(at: number): Promise<void> {
    await this.servers[at]?.close();
    this.servers[at] = undefined;
  }

  formatOf(at: number): number {
    const identity = readFileSync(join(this.dataDir(at), "identity.json"), "utf8");
    return (JSON.parse(identity) as { readonly format: number }).format;
  }

  async close(): Promise<void> {
    await Promise.all([0, 1, 2].map((at) => this.stop(at)));
    rmSync(this.directory, { recursive: true, force: true });
  }
}

describe("members of two versions", { timeout: 480_000 }, () => {
  let versions: Versions;
  before(async () => {
    versions = new Versions(await freePorts(6));
    await Promise.all([0, 1, 2].map((at) => versions.start(at, BEFORE)));
  });
  after(() => versions.close());

  test("[FMT-2] a rolling upgrade preserves locks, elections and watches, and cannot be undone once complete", async () => {
    await Workload.run(versions.url, async (work) => {
      for (const at of [0, 1, 2]) {
        assert.deepEqual(
          [0, 1, 2].map((each) => versions.formatOf(each)),
          [0, 1, 2].map(() => BEFORE.newest),
          "the format must not change until all members are upgraded",
        );
        await versions.stop(at);
        await work.waitForWrites(20);
        await versions.start(at, FORMATS);
        await work.waitForWrites(20);
      }
      await until(
        () => [0, 1, 2].every((at) => versions.formatOf(at) === FORMATS.newest),
        () => "the format did not change after the last member was upgraded",
      );
      await work.waitForWrites(20);
    });
    await versions.stop(2);
    await assert.rejects(versions.start(2, BEFORE), (error) => {
      assert.ok(QuorateError.is(error, "LAYOUT") && error.outcome === "definite");
      assert.match(
        error.message,
        /identity\.json.*has format 4, but this version reads formats 3 to 3/,
      );
      return true;
    });
    await versions.start(2, FORMATS);
  });

  test("[FMT-2] an upgraded cluster rejects a member of the previous version, which logs the reason", async () => {
    const [first] = versions.servers;
    assert.ok(first !== undefined);
    const [listen, peer] = await freePorts(2);
    const options: VersionedOptions = {
      listen: `127.0.0.1:${listen}`,
      peerListen: `127.0.0.1:${peer}`,
      memberName: "m3",
      dataDir: versions.dataDir(3),
      join: first.url,
      warn: (text) => void versions.warnings.push(text),
      formats: BEFORE,
    };
    const late = await startServer(options);
    try {
      await until(
        () =>
          versions.warnings.some((text) =>
            /rejected this member: .*reads formats up to 3, but the cluster writes format 4/.test(
              text,
            ),
          ),
        () => versions.warnings.join("\n"),
      );
      assert.equal(late.driver.status().keys, 0);
    } finally {
      await late.close();
    }
  });
});
