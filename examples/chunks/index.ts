/**
 * Simulates users who store files and append to shared logs, and disks that fail. The check reads
 * what the users wrote, what they read back, and the servers' folders.
 */
import { createHash, randomBytes, randomInt } from "node:crypto";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { readFolder } from "../disk.ts";
import { listen } from "../rpc.ts";
import type { Example, Outside } from "../runner.ts";
import { Client } from "./client.ts";
import { Disks } from "./disks.ts";
import { CHUNK_BYTES, type Layout, type OutsideApi } from "./protocol.ts";

const LAYOUTS: readonly Layout[] = ["replicated", "coded"];
const [LOGS, WRITERS_PER_LOG, RECORD_BYTES] = [6, 2, 32];

const sha256 = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

/** The users, with everything that was acknowledged to them. */
class Users {
  readonly violations = new Set<string>();
  readonly files = new Map<string, string>();
  readonly logs = new Map<string, { offset: number; record: Buffer }[]>();
  /** Counts only writes. The runner waits for one after each fault, and reads go on without them. */
  operations = 0;
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  async store(name: string, layout: Layout, content: Uint8Array): Promise<void> {
    await this.#client.write(name, layout, content);
    this.files.set(name, sha256(content));
    this.operations++;
  }

  async startLog(name: string): Promise<void> {
    const record = Buffer.from(name);
    await this.#client.write(name, "replicated", record);
    this.logs.set(name, [{ offset: 0, record }]);
  }

  async append(name: string): Promise<void> {
    const record = randomBytes(RECORD_BYTES);
    const offset = await this.#client.append(name, record);
    this.logs.get(name)?.push({ offset, record });
    this.operations++;
  }

  /** A file must have its SHA-256. A log must have each record that was acknowledged before the read. */
  async check(name: string): Promise<void> {
    const [checksum, records] = [this.files.get(name), [...(this.logs.get(name) ?? [])]];
    const content = await this.#client.read(name);
    if (checksum !== undefined && sha256(content) !== checksum)
      this.violations.add(`${JSON.stringify(name)} has another SHA-256`);
    const lost = records.find(({ offset, record }) => content.indexOf(record, offset) !== offset);
    if (lost !== undefined) this.violations.add(`${name} lacks the record at ${lost.offset}`);
  }
}

/** Calls `step` for each item, eight at a time. */
async function forEach<T>(items: readonly T[], step: (item: T) => Promise<void>): Promise<void> {
  const rest = items.values();
  const work = async (): Promise<void> => {
    for (const item of rest) await step(item);
  };
  await Promise.all(Array.from({ length: 8 }, work));
}

/** Stores each of the user's files in both layouts. Until `stop`, it also generates load. */
async function use(users: Users, own: Map<string, Buffer>, stop: AbortSignal): Promise<void> {
  const repeat = async (pauseMs: number, step: (round: number) => Promise<void>): Promise<void> => {
    for (let round = 0; !stop.aborted; await sleep(pauseMs)) await step(round++);
  };
  const shareLog = async (_: unknown, at: number): Promise<void> => {
    const name = `log-${at}`;
    await users.startLog(name);
    const writer = (): Promise<void> => repeat(200, () => users.append(name));
    const reader = repeat(200, () => users.check(name));
    await Promise.all([reader, ...Array.from({ length: WRITERS_PER_LOG }, writer)]);
  };
  const storeNew = (layout: Layout): Promise<void> =>
    repeat(700, async (round) => {
      const size = randomInt(round % 8 === 1 ? 3 * CHUNK_BYTES : CHUNK_BYTES / 8);
      await users.store(`${layout}-${round}`, layout, randomBytes(size));
    });
  const storeOwn = (layout: Layout): Promise<void> =>
    forEach([...own], ([path, content]) => users.store(layout + path, layout, content));
  const readAny = async (): Promise<void> => {
    const name = [...users.files.keys()][randomInt(users.files.size || 1)];
    if (name !== undefined) await users.check(name);
  };
  const logs = Array.from({ length: LOGS }, shareLog);
  await Promise.all([
    ...logs,
    ...LAYOUTS.map(storeNew),
    ...LAYOUTS.map(storeOwn),
    repeat(200, readAny),
  ]);
}

const chunks: Example = {
  invariant: "each acknowledged file and record reads back, and each chunk regains its redundancy",
  processes: 6,
  input: "folder",
  waitsForRestarts: true,
  async begin({ ports, folders, input }): Promise<Outside> {
    const own = input === undefined ? new Map<string, Buffer>() : readFolder(input);
    const disks = new Disks(folders);
    const client = new Client(ports, (...write) => disks.expect(...write));
    const users = new Users(client);
    let staleReplicas = 0;
    const traffic = { replicated: { read: 0, written: 0 }, coded: { read: 0, written: 0 } };
    const reports: OutsideApi = {
      async repaired(layout, readBytes, writtenBytes) {
        traffic[layout].read += readBytes;
        traffic[layout].written += writtenBytes;
      },
      // Counts only a replica that really lacks an acknowledged record.
      async foundStale({ id, port }) {
        const file = disks.filesOf(id).find(({ server }) => ports[server] === port);
        if (file?.state === "misses writes") staleReplicas++;
      },
    };
    const server = await listen(0, reports);
    let [unrepaired, unread, isFinished] = [[] as string[], new Set<string>(), false];
    return {
      environment: { OUTSIDE: String((server.address() as AddressInfo).port) },
      load: async (stop) => {
        const damage = setInterval(() => disks.damagePiece(), 500);
        stop.addEventListener("abort", () => clearInterval(damage));
        await use(users, own, stop);
        // No user reads meanwhile, so the servers must find the last damage themselves.
        disks.damageUnread();
        while ((unrepaired = disks.problems()).length > 0) await sleep(500);
        unread = new Set([...users.files.keys(), ...users.logs.keys()]);
        await forEach([...unread], async (name) => {
          await users.check(name);
          unread.delete(name);
        });
        isFinished = true;
        if (input !== undefined)
          console.log(`Read back in both layouts: ${own.size} files of ${input}`);
      },
      whileDown: (at) => disks.deleteFolder(at),
      operations: () => users.operations,
      violations: () => [...users.violations],
      unfinished: () => [...unrepaired, ...[...unread].map((name) => `${name} is not read back`)],
      counts: () => ({
        files: users.files.size,
        ...disks.counts,
        staleReplicas,
        replicaRepairReadBytes: traffic.replicated.read,
        replicaRepairWrittenBytes: traffic.replicated.written,
        fragmentRepairReadBytes: traffic.coded.read,
        fragmentRepairWrittenBytes: traffic.coded.written,
      }),
      end: async () => {
        if (!isFinished && users.violations.size === 0)
          console.log(`The last error that a client retried: ${client.lastError}`);
        server.close().closeAllConnections();
      },
    };
  },
};

export default chunks;
