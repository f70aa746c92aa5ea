/**
 * One replica of a quorum store. It answers reads, merges records, and coordinates writes.
 *
 * A version is a writer id with a counter. The id is random, belongs to one key, and exists only in
 * the memory of the replica that chose it.
 *
 * Invariants:
 * - I1 A replica continues a writer id only if its record has seen exactly the last counter that it
 *   gave out. Otherwise it chooses a new id. So no version is given out twice, and none claims to
 *   have seen a version that it has not: not after a restart, a restore, a hand-off or a clean-up.
 * - I2 A write counts a replica only when that replica's storage has it.
 * - I3 A replica refuses every request from a member that has another list of replicas.
 * - I4 A coordinator whose storage hangs gives the write back unbegun, while there is time for
 *   another to do it.
 *
 * Sources: DeCandia et al., "Dynamo" (2007), §4. Riak's per-key actor epochs, for I1.
 * Deviation: I1 needs no stored counter, so the coordinator sends a write to the other replicas
 * while it stores its own copy.
 */
import { toArray } from "../../base/bytes.ts";
import { Malformed } from "../../base/codec.ts";
import { asFailure, fail } from "../../base/errors.ts";
import { id63 } from "../../base/ports/entropy.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import { decode, encode } from "../codec.ts";
import type { Reconcilable } from "../anti-entropy/reconcile.ts";
import { KeyIndex } from "./key-index.ts";
import type { Links } from "./links.ts";
import {
  isKey,
  replyCodec,
  requestCodec,
  TIMEOUT_MS_MAX,
  type Reply,
  type Request,
  type Write,
} from "./messages.ts";
import {
  counterOf,
  merged,
  recordBytes,
  recordCodec,
  tombstone,
  tooLarge,
  without,
  written,
  WRITTEN_BYTES_MAX,
  type KeyRecord,
} from "./record.ts";
import { Storage } from "./storage.ts";

export class Replica {
  readonly links: Links;
  readonly index: KeyIndex;
  readonly storage: Storage;
  /** The members whose last request came with another list of replicas. */
  readonly mismatched: Set<string> = new Set();
  malformed = 0;
  /** Resolves when this replica may answer a read. */
  beforeRead = (): Promise<void> => Promise.resolve();
  /** The last version that this process gave out for each key. */
  readonly #lastVersions = new Map<string, { readonly writer: string; readonly counter: number }>();

  constructor(links: Links, name: string, backend: OnCommitment) {
    this.links = links;
    this.index = new KeyIndex(links.placement, links.peers.me.name);
    this.storage = new Storage(backend, name, links.peers, (key, stored) => {
      this.index.observe(key, stored);
      if (stored.revision === 0) this.#lastVersions.delete(key);
    });
  }

  async answer(body: Uint8Array, from: string): Promise<Uint8Array> {
    const request = this.#counted(() => {
      const decoded = decode(requestCodec, body);
      if (!isKey(decoded.key)) throw new Malformed("not a key");
      return decoded;
    });
    if (!this.agreesWith(from, request.placement)) {
      const what = "has another list of replicas, or another n";
      return encode(replyCodec, { kind: "refused", code: "CONFIG", what });
    }
    const reply = await this.#run(request).catch((error: unknown): Reply => {
      const { code, what } = asFailure(error, this.links.object);
      return { kind: "refused", code: code === "TOO_LARGE" ? code : "UNAVAILABLE", what };
    });
    return encode(replyCodec, reply);
  }

  /** Returns the keys that anti-entropy compares with the replica `other`. */
  sharedWith(other: string): Reconcilable | undefined {
    const tree = this.index.others.get(other)?.tree;
    if (tree === undefined) return undefined;
    return {
      tree,
      read: async (key) => {
        if (tree.digestOf(key) === undefined) return undefined;
        return toArray(recordBytes((await this.storage.read(key)).record));
      },
      merge: async (key, bytes) => {
        const record = this.#counted(() => {
          if (!isKey(key)) throw new Malformed("not a key");
          return decode(recordCodec, bytes);
        });
        await this.storage.change(key, (own) => merged(own, record));
      },
    };
  }

  /** Reports whether `member` has this replica's placement, and warns once if it has not. */
  agreesWith(member: string, placement: string): boolean {
    const { links, mismatched } = this;
    if (placement === links.placement.fingerprint) {
      mismatched.delete(member);
      return true;
    }
    if (mismatched.has(member)) return false;
    for (const name of mismatched) if (!links.isMember(name)) mismatched.delete(name);
    mismatched.add(member);
    links.peers.warn(`${links.object}: refuses ${member}, whose replicas or n are different`);
    return false;
  }

  async #run({ key, command }: Request): Promise<Reply> {
    if (command.kind === "write") return await this.#coordinate(key, command);
    if (command.kind === "read") {
      await this.beforeRead();
      return { kind: "record", record: (await this.storage.read(key)).record };
    }
    await this.storage.change(key, (own) =>
      command.kind === "merge" ? merged(own, command.record) : without(own, command.entries),
    );
    return { kind: "done" };
  }

  /** Throws only before the write has been stored or sent anywhere. */
  async #coordinate(key: string, write: Write): Promise<Reply> {
    const { links } = this;
    const quorum = { ...write.quorum, timeoutMs: Math.min(write.quorum.timeoutMs, TIMEOUT_MS_MAX) };
    const canBeSpared =
      quorum.size < (quorum.isSloppy ? links.placement.replicas.length : links.placement.n);
    let settle: (record: KeyRecord | undefined) => void = () => {};
    const making = new Promise<KeyRecord | undefined>((resolve) => (settle = resolve));
    let isGivenBack = false;
    const giveBack = (): void => {
      isGivenBack = true;
      settle(undefined);
    };
    const cancel = canBeSpared
      ? links.peers.clock.after(quorum.timeoutMs / 2, giveBack)
      : undefined;
    const stored = this.storage.change(key, (own) => {
      if (isGivenBack) return own;
      const next = this.#apply(key, own, write);
      settle(next);
      return next;
    });
    const record = await Promise.race([making, stored.then(() => making)]).finally(cancel);
    if (record === undefined) {
      const [what, remedy] = ["waits too long for its storage", "Check that storage."];
      throw fail("UNAVAILABLE", { object: links.object, what, remedy });
    }

    const { answers, problems } = await links.gather(key, quorum, async (to, timeoutMs) => {
      if (to === links.peers.me.name) await stored;
      else await links.ask(to, key, { kind: "merge", record }, { timeoutMs });
    }).quorum;
    return { kind: "written", storedAt: [...answers.keys()], problems: problems.join("; ") };
  }

  #apply(key: string, own: KeyRecord, { value, context }: Write): KeyRecord {
    const rest = merged(own, tombstone(context));
    if (value === undefined) return rest;
    const last = this.#lastVersions.get(key);
    const canContinue =
      last !== undefined &&
      counterOf(own.context, last.writer) === last.counter &&
      counterOf(context, last.writer) <= last.counter;
    const writer = canContinue ? last.writer : id63(this.links.peers.random).toString(36);
    const record = written(rest, writer, value);
    if (recordBytes(record).length > WRITTEN_BYTES_MAX) throw tooLarge(this.links.object);
    this.#lastVersions.set(key, { writer, counter: counterOf(record.context, writer) });
    return record;
  }

  #counted<T>(parse: () => T): T {
    try {
      return parse();
    } catch (error) {
      this.malformed++;
      throw error;
    }
  }
}
