/**
 * What clients, the master and the chunk servers send each other. A file is a list of chunks, and a
 * chunk is stored as pieces: three replicas, or nine fragments. Each piece has a numbered slot.
 */
import { reedSolomon } from "quorate/structures";
import { remote } from "../rpc.ts";

export const CHUNK_BYTES = 256 * 1_024;
export const RACKS = 3;

export type Layout = "replicated" | "coded";

interface Code {
  readonly slots: number;
  /** The number of pieces that restore a chunk. */
  readonly needed: number;
  encode(bytes: Uint8Array): Uint8Array[];
  decode(pieces: readonly Uint8Array[]): Uint8Array;
}

export const CODES: Readonly<Record<Layout, Code>> = {
  replicated: {
    slots: 3,
    needed: 1,
    encode: (bytes) => [bytes, bytes, bytes],
    decode: ([replica]) => replica as Uint8Array,
  },
  coded: { slots: 9, needed: 6, ...reedSolomon({ data: 6, parity: 3 }) },
};

/** A chunk's record in `q.kv`. Its version is 0 until its first lease. */
export interface Chunk {
  readonly id: string;
  readonly layout: Layout;
  readonly version: number;
}

export const keyOf = (id: string): string => `chunk/${id}`;

/** A piece of a chunk, on the server that listens at `port`. */
export interface Piece {
  readonly id: string;
  readonly slot: number;
  readonly version: number;
  readonly port: number;
}

/** A chunk with its current pieces. */
export interface Located {
  readonly chunk: Chunk;
  readonly pieces: readonly Piece[];
}

export interface MasterApi {
  allocate(layout: Layout): Promise<string>;
  /** Makes a file visible. The same call may be repeated. */
  create(name: string, ids: readonly string[]): Promise<void>;
  open(name: string): Promise<readonly string[]>;
  locate(id: string): Promise<Located>;
  /** Chooses a server for each slot, and prefers the one that has its piece. */
  place(id: string): Promise<Located & { readonly ports: readonly number[] }>;
  /** Returns the server that has the chunk's lease, or else one that should take it. */
  primaryOf(id: string): Promise<number>;
}

export interface PrimaryApi {
  /** Returns the offset that all pieces gave the record. A coded chunk takes only one record. */
  append(id: string, record: Uint8Array): Promise<number>;
  repair(id: string): Promise<void>;
}

/** A method that takes a `Piece` throws if that piece is missing, damaged or older. */
export interface StoreApi {
  list(id?: string): Promise<Piece[]>;
  read(piece: Piece): Promise<Uint8Array>;
  write(piece: Piece, offset: number, bytes: Uint8Array): Promise<void>;
  /** Gives a piece a new version, so that it refuses the writes of earlier primaries. */
  raise(piece: Piece, version: number): Promise<{ length: number; checksum: string }>;
  /** Creates a piece from other pieces. Without `from`, it is empty. */
  rebuild(piece: Piece, from?: Located): Promise<void>;
  /** Deletes a piece, unless its version has changed. */
  drop(piece: Piece): Promise<void>;
}

export interface NodeApi extends MasterApi, PrimaryApi, StoreApi {
  findMaster(): Promise<number>;
}

/** Reports that serve only the figures of the result. */
export interface OutsideApi {
  repaired(layout: Layout, readBytes: number, writtenBytes: number): Promise<void>;
  foundStale(piece: Piece): Promise<void>;
}

export const CALL_MS = 3_000;
export const nodeAt = (port: number): NodeApi => remote(port, { timeoutMs: CALL_MS });
/** The timeout is shorter, so that a primary or the master can do without a silent server. */
export const storeAt = (port: number): StoreApi => remote(port, { timeoutMs: CALL_MS / 3 });

/** Fetches as many pieces as the chunk needs. For each that fails, it tries another. */
export async function fetchPieces({ chunk, pieces }: Located): Promise<Uint8Array[]> {
  const bySlot = new Map(pieces.map((piece) => [piece.slot, piece]));
  const untried = [...bySlot.values()];
  const fetchOne = async (): Promise<Uint8Array> => {
    const [piece] = untried.splice(Math.floor(Math.random() * untried.length), 1);
    if (piece === undefined) throw new Error(`too few pieces of chunk ${chunk.id} can be read`);
    return await storeAt(piece.port).read(piece).catch(fetchOne);
  };
  return await Promise.all(Array.from({ length: CODES[chunk.layout].needed }, fetchOne));
}
