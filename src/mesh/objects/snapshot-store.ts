/**
 * The snapshot of one object in a backend. Its bytes are stored in chunks, because they may exceed
 * one commit. The **head** names the chunks, and is replaced by compare-and-set.
 *
 *     replicated/MESH/NAME/head/TYPE               { digest, id, chunks }
 *     replicated/MESH/NAME/chunks/TYPE/ID/NUMBER   bytes
 *
 * Invariants:
 * - I1 Every write requires the head that its writer has read. So a writer replaces only a snapshot
 *   that it has merged, and a writer that has lost adds no chunk.
 * - I2 The chunks that the head names exist. The commit of a head deletes all other chunks.
 * - I3 A writer has the chunks of at most one unfinished attempt, apart from late requests.
 */
import { fromArray, text, toArray, type Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import { id63 } from "../../base/ports/entropy.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import type { Compare, TxnOperation } from "../../contract/requests.ts";
import { prefixEnd } from "../../mechanisms/kit/values/name.ts";
import {
  objectOf,
  withObjectName,
  type PrimitiveObject,
} from "../../mechanisms/kit/object/object.ts";
import { record, type RecordOf } from "../../mechanisms/kit/records/record.ts";
import * as is from "../../mechanisms/kit/records/schema.ts";
import type { TypeName } from "./object-key.ts";

const KIND = "replicated";
const CHUNK_BYTES = 256 * 1024;
const CHUNKS_MAX = 1_024;

/** A head without chunks marks a destroyed object. */
const headRecord = record(
  KIND,
  is.shape({
    digest: is.count,
    id: is.where(is.shortText, "letters and digits", (id) => /^[\da-z]+$/.test(id)),
    chunks: is.integerBetween(0, CHUNKS_MAX),
  }),
);
type HeadRecord = RecordOf<typeof headRecord>;

export interface Head {
  /** 0 if there is no snapshot. */
  readonly revision: number;
  readonly stored: HeadRecord | undefined;
  /** The other types that have a snapshot under this name. */
  readonly rivals: readonly string[];
}

export class SnapshotStore {
  readonly #on: PrimitiveObject;
  readonly #type: TypeName;
  #attemptId: string | undefined;

  constructor(backend: OnCommitment, mesh: string, type: TypeName, name: string) {
    const kind = { name: KIND, keyPrefix: `${KIND}/${encodeURIComponent(mesh)}`, requires: {} };
    this.#on = objectOf(backend, kind, name);
    this.#type = type;
  }

  /** Reports whether this store is in `backend`. */
  isIn({ commitment: { keyspace, prefix } }: OnCommitment): boolean {
    return this.#on.layer.keyspace === keyspace && this.#on.layer.prefix === prefix;
  }

  async readHead(options: CallOptions): Promise<Head> {
    const key = this.#key("head/");
    const request = { kind: "range", key, end: prefixEnd(key), limit: 100 } as const;
    const { kvs } = await withObjectName(this.#on, this.#on.layer.keyspace.call(request, options));
    const own = kvs.find((kv) => kv.key === key + this.#type);
    const rivals = kvs
      .filter((kv) => kv !== own && (headRecord.read(kv)?.chunks ?? 0) > 0)
      .map((kv) => text(kv.key.slice(key.length) as Bytes));
    return { revision: own?.modRevision ?? 0, stored: own && headRecord.decode(own), rivals };
  }

  /** Returns the bytes of a snapshot, or undefined if another has replaced it. */
  async read({ revision, stored }: Head, options: CallOptions): Promise<Uint8Array | undefined> {
    let bytes = "";
    for (let at = 0; stored !== undefined && at < stored.chunks; at++) {
      const { kv } = await this.#on.read(this.#on.key(this.#chunk(`${stored.id}/${at}`)), options);
      if (kv === undefined && (await this.readHead(options)).revision !== revision)
        return undefined;
      if (kv === undefined || kv.value.length > CHUNK_BYTES) throw this.damaged(`chunk ${at}`);
      bytes += kv.value;
    }
    return toArray(bytes as Bytes);
  }

  /** Replaces the snapshot `head`. Returns the new id, or undefined if the head has changed. */
  async replace(
    head: Head,
    digest: number,
    bytes: Uint8Array,
    options: CallOptions,
  ): Promise<string | undefined> {
    const chunks = Math.ceil(bytes.length / CHUNK_BYTES);
    if (chunks > CHUNKS_MAX) {
      const [what, remedy] = ["is too large for a snapshot", "Split it into several objects."];
      throw fail("TOO_LARGE", { object: this.#on.object, what, remedy });
    }
    const id = id63(this.#on.layer.entropy).toString(36);
    const headKey = this.#key(`head/${this.#type}`);
    const [all, own] = [this.#key(this.#chunk("")), this.#key(this.#chunk(`${id}/`))];
    const compare: Compare[] = [
      { key: headKey, result: "equal", target: { kind: "mod", value: head.revision } },
    ];
    const commit = async (success: readonly TxnOperation[]): Promise<boolean> => {
      const request = { kind: "txn", compare: [...compare], success, failure: [] } as const;
      const done = await withObjectName(this.#on, this.#on.layer.keyspace.call(request, options));
      return done.succeeded;
    };
    const put = (at: number): TxnOperation => {
      const end = Math.min((at + 1) * CHUNK_BYTES, bytes.length);
      return {
        kind: "put",
        key: `${own}${at}` as Bytes,
        value: fromArray(bytes, at * CHUNK_BYTES, end),
      };
    };

    if (this.#attemptId !== undefined && this.#attemptId !== head.stored?.id) {
      const key = this.#key(this.#chunk(`${this.#attemptId}/`));
      if (!(await commit([{ kind: "deleteRange", key, end: prefixEnd(key) }]))) return undefined;
    }
    this.#attemptId = id;
    for (let at = 1; at < chunks; at++) if (!(await commit([put(at)]))) return undefined;
    // If this commit is delayed until the next attempt has deleted the chunks, it must fail (I2).
    if (chunks > 1)
      compare.push({
        key: `${own}1` as Bytes,
        result: "greater",
        target: { kind: "mod", value: 0 },
      });
    const isCommitted = await commit([
      { kind: "deleteRange", key: all, end: own },
      { kind: "deleteRange", key: prefixEnd(own), end: prefixEnd(all) },
      ...(chunks > 0 ? [put(0)] : []),
      { kind: "put", key: headKey, value: headRecord.encode({ digest, id, chunks }) },
    ]);
    if (!isCommitted) return undefined;
    this.#attemptId = undefined;
    return id;
  }

  damaged(detail: string): Error {
    const key = text(this.#key(`head/${this.#type}`));
    const remedy = `Restore the backend, or delete the key ${key} to give up the snapshot.`;
    const what = `the snapshot is damaged (${detail})`;
    return fail("DAMAGED", { object: this.#on.object, what, remedy });
  }

  #chunk(rest: string): string {
    return `chunks/${this.#type}/${rest}`;
  }

  #key(part: string): Bytes {
    return this.#on.withNamespace(this.#on.key(part));
  }
}
