/** Moves live data along a chain of stores with the real command, which is killed once in each move. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { openReplica } from "../../../src/sdk/embedded.ts";
import { connect } from "../../../src/sdk/index.ts";
import { Shell } from "../../cli/shell.ts";
import { fill, filled } from "./in-process.ts";
import { Load } from "./load.ts";
import { checkSamples, clientOf, PAST, writeSamples } from "./samples.ts";

export interface Hop {
  readonly url: string;
  /** The command is killed when it has printed this. */
  readonly killAt: RegExp;
  readonly throughFile?: boolean | undefined;
}

/**
 * Starts at `first`, or at a data directory. Each store checks a copy of the samples that no other
 * has touched.
 */
export async function moveAlong(hops: readonly Hop[], first?: OpenFirst): Promise<void> {
  const shell = new Shell();
  try {
    const { url, keyspace } = await (first ?? openDirectory)(join(shell.directory, "first"));
    const bulk = await writeFirst(keyspace, hops.length);
    const load = new Load();
    let from = url;
    for (const [at, hop] of hops.entries()) {
      const stopped = await load.start(from);
      await moveWithKill(shell, from, hop);
      await using q = await connect(hop.url);
      await load.arrive(q);
      await stopped();
      await checkSamples(q, `hop ${at}`);
      assert.deepEqual(await filled(q.commitment.keyspace), bulk);
      from = hop.url;
    }
  } finally {
    await shell.close();
  }
}

/** Opens the first store with the clock `PAST`. */
type OpenFirst = (path: string) => Promise<{ readonly url: string; readonly keyspace: Keyspace }>;

const openDirectory: OpenFirst = async (path) => {
  const options = { label: "first", program: "test", strict: false, clock: PAST };
  return { url: `file:${path}`, keyspace: (await openReplica(hostDisk(path), options)).keyspace };
};

async function writeFirst(keyspace: Keyspace, copies: number): Promise<readonly string[]> {
  const q = clientOf(keyspace, PAST);
  for (let at = 0; at < copies; at++) await writeSamples(q, `hop ${at}`);
  await fill(keyspace, 12, 131_072);
  const bulk = await filled(keyspace);
  // Closing the keyspace first releases nothing.
  await keyspace.close();
  await q.close();
  return bulk;
}

async function moveWithKill(shell: Shell, from: string, hop: Hop): Promise<void> {
  const [first = "", ...rest] = hop.throughFile
    ? [`export data --url '${from}'`, `import data --url '${hop.url}'`]
    : [`migrate --from '${from}' --to '${hop.url}'`];
  const killed = shell.start(`quorate ${first} --yes`);
  await killed.until(hop.killAt);
  killed.signal("SIGKILL");
  await killed.ended;
  for (const command of [first, ...rest]) {
    const { code, stderr } = await shell.run(`quorate ${command} --yes`);
    assert.equal(code, 0, stderr);
  }
}
