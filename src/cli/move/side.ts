/** The source and the target of a move, each of which is a store or an export file. */
import { createHash, randomBytes } from "node:crypto";
import type { Guarantee } from "../../contract/guarantee.ts";
import type { MoveChange, MovePage, MoveState } from "../../contract/move.ts";

/** PostgreSQL's tables outside the keyspace. */
export const TABLES = ["guards", "once", "staged"] as const;
export type Table = (typeof TABLES)[number];
export type Row = Readonly<Record<string, unknown>>;

/** A bounded part of the data. */
export type Batch =
  | ({ readonly kind: "keys" } & MovePage)
  | { readonly kind: "rows"; readonly table: Table; readonly rows: readonly Row[] };

export interface SideState extends MoveState {
  /** The same under every URL of a store. It may change when the store begins to load. */
  readonly identity: string;
  readonly revision: number;
  readonly tokenBase: number;
}

/** What the plan needs to know besides the data. */
export interface Facts {
  /** Undefined for a target that is a file, or that does not exist yet. */
  readonly guarantee?: Guarantee | undefined;
  /** The store's clock minus that of this process. A file has no clock. */
  readonly clockAheadMs?: number | undefined;
  /** How far `clockAheadMs` can be wrong. */
  readonly clockErrorMs?: number | undefined;
  /** 0 if there is no limit, or it is unknown. */
  readonly quotaBytes: number;
  readonly usersAndRoles: number;
}

export type SideKind = "quorate" | "postgres" | "redis" | "etcd" | "export";

interface Side {
  readonly kind: SideKind;
  /** Has no credentials. */
  readonly label: string;
  state(): Promise<SideState>;
  facts(): Promise<Facts>;
  /** Yields all keys in ascending order, and then all rows. */
  read(): AsyncIterable<Batch>;
}

export interface Source extends Side {
  change(step: MoveChange & { readonly kind: "close" | "finish" | "reopen" }): Promise<unknown>;
}

export interface Target extends Side {
  /** `source` describes the closed source. */
  begin(step: MoveChange & { readonly kind: "begin" }, source: Facts): Promise<unknown>;
  /** Has no effect unless the target is loading the move `id`. It is safe to repeat. */
  load(id: string, batch: Batch): Promise<void>;
  /** Repeats the step until it is complete. */
  end(step: MoveChange & { readonly kind: "open" | "discard" }): Promise<void>;
}

/** Compares a store's time with this process's clock before and after the request. */
export function clockFacts(
  timeMs: number,
  sentAtMs: number,
  repliedAtMs: number,
): Pick<Facts, "clockAheadMs" | "clockErrorMs"> {
  const clockErrorMs = (repliedAtMs - sentAtMs) / 2;
  return { clockAheadMs: timeMs - sentAtMs - clockErrorMs, clockErrorMs };
}

export function identityOf(...parts: readonly (string | number | bigint)[]): string {
  return createHash("sha256").update(parts.join(" ")).digest("hex").slice(0, 16);
}

/** A move's id names both sides, so that no other target can continue the move. */
export function newMoveId(source: SideState, target: SideState): string {
  return `${source.identity}-${targetName(target)}-${randomBytes(8).toString("hex")}`;
}

/**
 * Identifies a target. The name includes the id of its last move, because a discarded target keeps
 * the source's token base, so its identity may not be unique.
 */
export function targetName({ identity, id }: SideState): string {
  return identityOf(identity, id);
}

export function sidesOf(moveId: string): Record<"source" | "target", string | undefined> {
  const [source, target] = moveId.split("-");
  return { source, target };
}
