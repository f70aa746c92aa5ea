/**
 * The master names files, places chunks, and finds what needs repair. Files and versions are in
 * `q.kv`. It asks the chunk servers where the pieces are, so a new master has nothing to recover.
 *
 * Invariants:
 * - Slot N is in rack N mod 3. So a rack has one replica, or three fragments, of each chunk.
 * - A piece that is older than its chunk's recorded version is stale, and is never handed out.
 * - Each step is safe even if a former master performs it late.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Quorate } from "quorate";
import { rendezvousHash } from "quorate/structures";
import {
  CODES,
  keyOf,
  nodeAt,
  RACKS,
  storeAt,
  type Chunk,
  type Located,
  type MasterApi,
  type OutsideApi,
  type Piece,
} from "./protocol.ts";

const REPAIRS_AT_ONCE = 32;
const PATROL_MS = 400;

export interface Server {
  readonly port: number;
  readonly rack: number;
}

/** The protection: `--unsafe` takes each piece for current. */
const versionOf = (piece: Piece, chunk: Chunk): number =>
  process.env["UNSAFE"] === undefined ? piece.version : chunk.version;

const choose = (servers: readonly Server[], key: string): number =>
  Number(rendezvousHash(servers.map(({ port }) => String(port))).get(key));

export function master(q: Quorate, liveServers: () => readonly Server[], outside: OutsideApi) {
  async function get<T>(key: string | string[]): Promise<T> {
    const entry = await q.kv.get(key);
    if (entry === undefined) throw new Error(`there is no ${String(key)}`);
    return JSON.parse(entry.value) as T;
  }

  async function getAll<T>(prefix: string): Promise<T[]> {
    return (await q.kv.range({ prefix })).entries.map(({ value }) => JSON.parse(value) as T);
  }

  /** Returns a chunk with its current pieces, and the servers that have answered. */
  async function locate(id: string): Promise<Located & { servers: Server[] }> {
    const chunk = await get<Chunk>(keyOf(id));
    const [servers, pieces] = [[] as Server[], [] as Piece[]];
    const ask = async (server: Server): Promise<void> => {
      const found = await storeAt(server.port).list(id);
      pieces.push(...found.filter((piece) => versionOf(piece, chunk) >= chunk.version));
      servers.push(server);
    };
    await Promise.allSettled(liveServers().map(ask));
    return { chunk, pieces, servers };
  }

  const api: MasterApi = {
    async allocate(layout) {
      const chunk: Chunk = { id: randomUUID(), layout, version: 0 };
      await q.kv.put(keyOf(chunk.id), JSON.stringify(chunk), { ifRevision: 0 });
      return chunk.id;
    },
    async create(name, ids) {
      const value = JSON.stringify(ids);
      const created = await q.kv.put(["file", name], value, { ifRevision: 0 });
      if (!created.ok && created.current?.value !== value) throw new Error(`${name} exists`);
    },
    open: (name) => get(["file", name]),
    locate,
    async place(id) {
      const { chunk, pieces, servers } = await locate(id);
      const ports = Array.from({ length: CODES[chunk.layout].slots }, (_, slot) => {
        const rack = servers.filter((server) => server.rack === slot % RACKS);
        return pieces.find((piece) => piece.slot === slot)?.port ?? choose(rack, `${id}.${slot}`);
      });
      return { chunk, pieces, ports };
    },
    async primaryOf(id) {
      const [holder] = (await q.lock(["lease", id]).explain()).holders;
      return holder === undefined ? choose(liveServers(), id) : Number(holder.label);
    },
  };

  /** Deletes stale pieces, and repairs the chunks that have the least redundancy left. */
  async function patrol(): Promise<boolean> {
    const [files, chunks] = await Promise.all([getAll<string[]>("file/"), getAll<Chunk>("chunk/")]);
    // This throws while a registered server is silent, so repairs wait until its session ends.
    const lists = await Promise.all(liveServers().map(({ port }) => storeAt(port).list()));
    const piecesOf = new Map(files.flat().map((id) => [id, [] as Piece[]]));
    for (const piece of lists.flat()) piecesOf.get(piece.id)?.push(piece);
    const [stale, weak] = [[] as Piece[], [] as { id: string; spare: number }[]];
    for (const chunk of chunks.filter(({ id }) => piecesOf.has(id))) {
      const [pieces, { slots, needed }] = [piecesOf.get(chunk.id) ?? [], CODES[chunk.layout]];
      stale.push(...pieces.filter((piece) => versionOf(piece, chunk) < chunk.version));
      const current = pieces.filter((piece) => versionOf(piece, chunk) === chunk.version);
      const filled = new Set(current.map(({ slot }) => slot)).size;
      if (filled < slots) weak.push({ id: chunk.id, spare: filled - needed });
    }
    const urgent = weak.toSorted((a, b) => a.spare - b.spare).slice(0, REPAIRS_AT_ONCE);
    const results = await Promise.allSettled([
      ...stale.map((piece) =>
        outside.foundStale(piece).then(() => storeAt(piece.port).drop(piece)),
      ),
      ...urgent.map(async ({ id }) => await nodeAt(await api.primaryOf(id)).repair(id)),
    ]);
    return weak.length > urgent.length && results.some(({ status }) => status === "fulfilled");
  }

  async function lead({ signal }: { signal: AbortSignal }): Promise<void> {
    while (!signal.aborted) {
      const hasMore = await patrol().catch(() => false);
      if (!hasMore) await sleep(PATROL_MS);
    }
    signal.throwIfAborted();
  }

  return { api, lead };
}
