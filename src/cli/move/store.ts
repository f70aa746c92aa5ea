/** A store as the source or the target of a move. Its keyspace fires no deadlines by itself. */
import { EMPTY } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { CallOptions, Keyspace } from "../../contract/keyspace.ts";
import {
  isServing,
  type MoveChange,
  type MoveResponse,
  type MoveStep,
} from "../../contract/move.ts";
import {
  clockFacts,
  identityOf,
  type Batch,
  type Facts,
  type SideKind,
  type SideState,
  type Source,
  type Target,
} from "./side.ts";
import type { Tables } from "./tables.ts";

export interface StoreOptions {
  readonly kind: SideKind;
  readonly label: string;
  readonly keyspace: Keyspace;
  /** Set on PostgreSQL. */
  readonly tables?: Tables | undefined;
  /** The free space of a target that has no quota of its own. */
  readonly freeBytes?: number | undefined;
  readonly clock: Clock;
  readonly call?: CallOptions | undefined;
}

export class Store implements Source, Target {
  readonly kind: SideKind;
  readonly label: string;
  readonly #options: StoreOptions;
  #clusterId: bigint | undefined;

  constructor(options: StoreOptions) {
    this.kind = options.kind;
    this.label = options.label;
    this.#options = options;
  }

  async state(): Promise<SideState> {
    const { keyspace, tables, call } = this.#options;
    this.#clusterId ??= (await keyspace.call({ kind: "status" }, call)).clusterId;
    const { phase, id, other, revision, tokenBase } = await this.#send({ kind: "show" });
    // The token base is the time at which the store was created.
    const identity = tables?.identity ?? identityOf(this.#clusterId, tokenBase);
    return { phase, id, other, revision, tokenBase, identity };
  }

  async facts(): Promise<Facts> {
    const { keyspace, clock, call, freeBytes } = this.#options;
    // Ignore `freeBytes` once loading has begun, because the copy already uses part of the space.
    const room = freeBytes !== undefined && isServing(await this.state()) ? freeBytes : undefined;
    const sentAtMs = clock.wallMs();
    const { time, quotaBytes } = await keyspace.call({ kind: "status" }, call);
    const clocks = clockFacts(time, sentAtMs, clock.wallMs());
    const usersAndRoles = (await this.#count("users")) + (await this.#count("roles"));
    return {
      guarantee: keyspace.guarantee,
      quotaBytes: room ?? quotaBytes,
      usersAndRoles,
      ...clocks,
    };
  }

  async *read(): AsyncGenerator<Batch> {
    for (let after = EMPTY; ;) {
      const { kvs, leases } = await this.#send({ kind: "read", after });
      const last = kvs.at(-1);
      if (last === undefined) break;
      yield { kind: "keys", kvs, leases };
      after = last.key;
    }
    yield* this.#options.tables?.read() ?? [];
  }

  change(step: MoveChange): Promise<unknown> {
    return this.#send(step);
  }

  begin(step: MoveChange): Promise<unknown> {
    return this.#send(step);
  }

  async load(id: string, batch: Batch): Promise<void> {
    if (batch.kind === "rows") await this.#options.tables?.load(id, batch.table, batch.rows);
    else await this.#send({ kind: "load", id, kvs: batch.kvs, leases: batch.leases });
  }

  async end(step: MoveChange): Promise<void> {
    const complete = step.kind === "open" ? "opened" : "discarded";
    while ((await this.#send(step)).phase !== complete);
  }

  #send(step: MoveStep): Promise<MoveResponse> {
    return this.#options.keyspace.call({ kind: "move", step }, this.#options.call);
  }

  async #count(of: "users" | "roles"): Promise<number> {
    const { keyspace, call } = this.#options;
    if (this.kind !== "quorate") return 0;
    try {
      return (await keyspace.call({ kind: "authShow", of }, call)).names.length;
    } catch (error) {
      // A closed store refuses this call. The plan counted users and roles before the close.
      if (QuorateError.is(error, "MOVED")) return 0;
      throw error;
    }
  }
}
