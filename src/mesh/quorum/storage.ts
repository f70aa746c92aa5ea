/**
 * Keeps the records of one replica in its own backend.
 *
 * Invariants:
 * - I1 `change` resolves only when the backend has stored its result.
 * - I2 The changes of one key run one at a time. Each is conditional on what it read, so a write that
 *   timed out cannot overwrite a later one.
 * - I3 A backend holds the data of one replica. Otherwise two copies could be on one disk.
 * - I4 A damaged record counts as missing. The other replicas then repair it.
 * - I5 A record of a newer release is neither answered nor overwritten.
 */
import { fromArray, text, toArray, utf8, type Bytes } from "../../base/bytes.ts";
import { listOf, struct, textCodec, uintCodec } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import type { KeyValue, TxnOperation } from "../../contract/requests.ts";
import { objectOf, type PrimitiveObject } from "../../mechanisms/kit/object/object.ts";
import { readPages } from "../../mechanisms/kit/object/pages.ts";
import { decode, encode } from "../codec.ts";
import type { Peers } from "../peers.ts";
import {
  NO_RECORD,
  RECORD_BYTES_MAX,
  recordBytes,
  recordCodec,
  retiredEntries,
  type KeyRecord,
} from "./record.ts";

/** An entry of the vector without a value, and when this replica first stored it so. */
export interface Retired {
  readonly writer: string;
  readonly counter: number;
  readonly sinceMs: number;
}

export interface Stored {
  readonly record: KeyRecord;
  readonly retired: readonly Retired[];
  /** The backend's revision of the key, or 0 if the key does not exist. */
  readonly revision: number;
}

const KIND = {
  name: "quorum store",
  keyPrefix: "quorum",
  requires: { consistency: "linearizable" },
} as const;
const RECORDS = "keys/";
const PENDING_MAX = 10_000;

const storedCodec = struct<Omit<Stored, "revision"> & { format: number }>({
  format: uintCodec,
  record: recordCodec,
  retired: listOf(struct<Retired>({ writer: textCodec, counter: uintCodec, sinceMs: uintCodec })),
});
const FORMAT = 1;
/** The first byte of a record is its format. A higher byte than this is damage. */
const FORMAT_MAX = 15;

export class Storage {
  readonly #on: PrimitiveObject;
  readonly #peers: Peers;
  readonly #observe: (key: string, stored: Stored) => void;
  readonly #lastChanges = new Map<string, Promise<unknown>>();
  #pending = 0;

  /** `observe` gets each state of a key that a change reads or writes, in order. */
  constructor(
    backend: OnCommitment,
    name: string,
    peers: Peers,
    observe: (key: string, stored: Stored) => void,
  ) {
    this.#on = objectOf(backend, KIND, name);
    this.#peers = peers;
    this.#observe = observe;
  }

  /** Claims the backend for this replica, and passes every record to `observe`. */
  async open(): Promise<void> {
    const on = this.#on;
    const [key, me] = [on.withNamespace(on.key("replica")), utf8(this.#peers.me.name)];
    if ((await this.#get(key)) === undefined)
      await this.#commit(0, { kind: "put", key, value: me });
    const owner = (await this.#get(key))?.value ?? me;
    if (owner !== me)
      throw fail("CONFIG", {
        object: on.object,
        what: `was given storage that holds the data of the replica ${text(owner)}`,
        remedy: "Give each replica its own storage, and keep its name across restarts.",
      });
    const start = this.#keyOf("").length;
    for await (const { kvs } of readPages(on, RECORDS, {}, { limit: 32, isSnapshot: false }))
      for (const kv of kvs)
        if (!isNewer(kv)) this.#observe(text(kv.key.slice(start) as Bytes), this.#parse(kv));
  }

  async read(key: string): Promise<Stored> {
    return this.#parse(await this.#get(this.#keyOf(key)));
  }

  /** Stores what `next` makes of the record. A record with an empty vector is removed. */
  async change(key: string, next: (record: KeyRecord) => KeyRecord): Promise<void> {
    if (this.#pending >= PENDING_MAX) {
      const what = `has ${PENDING_MAX} writes that wait for its storage`;
      throw fail("OVERLOADED", { object: this.#on.object, what, remedy: "Write more slowly." });
    }
    const run = (): Promise<void> => this.#change(key, next);
    const change = this.#lastChanges.get(key)?.then(run, run) ?? run();
    this.#lastChanges.set(key, change);
    this.#pending++;
    try {
      await change;
    } finally {
      this.#pending--;
      if (this.#lastChanges.get(key) === change) this.#lastChanges.delete(key);
    }
  }

  /** Resolves when the changes that have begun have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#lastChanges.values());
  }

  async #change(name: string, next: (record: KeyRecord) => KeyRecord): Promise<void> {
    const old = await this.read(name);
    this.#observe(name, old);
    const record = next(old.record);
    const bytes = recordBytes(record);
    if (bytes === recordBytes(old.record)) return;
    const { object } = this.#on;
    if (bytes.length > RECORD_BYTES_MAX) {
      const what = `cannot store more than ${RECORD_BYTES_MAX} bytes of siblings for one key`;
      throw fail("TOO_LARGE", { object, what, remedy: "Read the key, and write it again." });
    }

    const nowMs = Math.max(0, Math.floor(this.#peers.clock.wallMs()));
    const before = new Map(old.retired.map((each) => [each.writer, each]));
    const retired = retiredEntries(record).map(([writer, counter]) => {
      const known = before.get(writer);
      return known?.counter === counter ? known : { writer, counter, sinceMs: nowMs };
    });
    const key = this.#keyOf(name);
    const isEmpty = Object.keys(record.context).length === 0;
    const value = fromArray(encode(storedCodec, { format: FORMAT, record, retired }));
    const write = isEmpty
      ? ({ kind: "deleteRange", key } as const)
      : ({ kind: "put", key, value } as const);
    const revision = await this.#commit(old.revision, write);
    if (revision === undefined) {
      const what = "found that another write had changed its storage";
      throw fail("CONTENTION", { object, what, remedy: "Try again." });
    }
    this.#observe(name, { record, retired, revision: isEmpty ? 0 : revision });
  }

  /** Returns the new revision, or undefined if the key no longer has `revision`. */
  async #commit(
    revision: number,
    write: TxnOperation & { key: Bytes },
  ): Promise<number | undefined> {
    const reply = await this.#on.layer.keyspace.call({
      kind: "txn",
      compare: [{ key: write.key, result: "equal", target: { kind: "mod", value: revision } }],
      success: [write],
      failure: [],
    });
    return reply.succeeded ? reply.revision : undefined;
  }

  async #get(key: Bytes): Promise<KeyValue | undefined> {
    return (await this.#on.layer.keyspace.call({ kind: "range", key })).kvs[0];
  }

  #keyOf(key: string): Bytes {
    return this.#on.withNamespace(this.#on.key(RECORDS + key));
  }

  #parse(kv: KeyValue | undefined): Stored {
    const missing = { record: NO_RECORD, retired: [], revision: kv?.modRevision ?? 0 };
    if (kv === undefined) return missing;
    if (isNewer(kv)) {
      const what = "has stored this key in a newer format";
      throw fail("INVALID", { object: this.#on.object, what, remedy: "Upgrade Quorate." });
    }
    try {
      const { format, record, retired } = decode(storedCodec, toArray(kv.value));
      if (format === FORMAT) return { record, retired, revision: kv.modRevision };
    } catch {
      // Reported below.
    }
    this.#peers.warn(`${this.#on.object}: cannot read the stored record ${text(kv.key)}`);
    return missing;
  }
}

function isNewer({ value }: KeyValue): boolean {
  return value.charCodeAt(0) > FORMAT && value.charCodeAt(0) <= FORMAT_MAX;
}
