/**
 * What the operation-based CRDTs share: messages, their causal delivery, and snapshots. A type adds
 * its operations, of which concurrent ones must commute.
 *
 * Invariants:
 * - I1 A replica applies its own operation as it applies any other: as a delivered message.
 * - I2 A message is decoded and checked completely before it is applied or buffered.
 * - I3 A snapshot has the state and the count of applied messages, but no waiting message.
 *
 * Source: Shapiro, Preguiça, Baquero and Zawirski, "Conflict-free Replicated Data Types" (2011),
 * §2.4.
 */
import {
  Malformed,
  textCodec,
  type ByteReader,
  type ByteWriter,
  type Codec,
} from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import { restore, store, type Kind } from "../stored.ts";
import { CausalDelivery, type Message } from "./causal-delivery.ts";
import { Totals } from "./counters.ts";
import { readReplicaId, requireRoom, sortedEntries } from "./crdt.ts";
import { ShownAsValue } from "./shown.ts";

/** The result of `receive`. */
export type Received =
  | {
      readonly ok: true;
      /** How many messages were applied: this one and those that waited for it. 0 if it waits. */
      readonly applied: number;
      readonly duplicate: boolean;
    }
  | { readonly ok: false; readonly reason: "full"; readonly why: string };

export interface DeliveryExplanation {
  readonly replica: string;
  /** How many messages of each replica this one has applied. A sender can continue from there. */
  readonly applied: Readonly<Record<string, number>>;
  /** What the buffer waits for next. `counter` is 1 for the first message of a replica. */
  readonly missing: readonly { readonly replica: string; readonly counter: number }[];
  readonly bufferedBytes: number;
}

const FORMS = ["a message", "a snapshot"] as const;

/**
 * A CRDT whose mutators return a message. Every other replica must receive each message at least
 * once, in any order.
 */
export abstract class OperationBased<Operation> extends ShownAsValue {
  readonly #kind: Kind;
  readonly #codec: Codec<Operation>;
  readonly #replica: string;
  readonly #delivery: CausalDelivery<Operation>;

  constructor(kind: Kind, codec: Codec<Operation>, replica: string, bufferBytes: number) {
    super();
    this.#kind = kind;
    this.#codec = codec;
    this.#replica = replica;
    this.#delivery = new CausalDelivery(bufferBytes);
  }

  /**
   * Applies a message of another replica, or buffers it until the earlier ones have arrived. If the
   * buffer is full, the message must be sent again later. Throws DAMAGED (definite) for bytes that
   * were changed or cut off, and INVALID (definite) for those of another type.
   */
  receive(bytes: Uint8Array): Received {
    const message = this.#read("a message", bytes, (body) => {
      const [replica, seen] = [readReplicaId(body), new Totals().read(body)];
      return { replica, counter: seen.get(replica) + 1, seen, operation: this.#codec.decode(body) };
    });
    const due = this.#delivery.accept(message, bytes.length);
    if (due === "duplicate") return { ok: true, applied: 0, duplicate: true };
    if (due === "full") {
      const why = `the message must wait for earlier ones, and bufferBytes (${this.#delivery.capacityBytes}) has no room for it`;
      return { ok: false, reason: "full", why };
    }
    for (const each of due) this.apply(each);
    return { ok: true, applied: due.length, duplicate: false };
  }

  explain(): DeliveryExplanation {
    return {
      replica: this.#replica,
      applied: Object.fromEntries(sortedEntries(this.#delivery.delivered)),
      missing: this.#delivery.missing(),
      bufferedBytes: this.#delivery.bufferedBytes,
    };
  }

  /**
   * Returns a snapshot, from which `fromBytes` starts a new replica. It leaves out the buffered
   * messages. Replicas that have applied the same messages give equal bytes.
   */
  toBytes(): Uint8Array {
    return store(this.#kind, (body) => {
      body.u8(FORMS.indexOf("a snapshot"));
      this.#delivery.delivered.write(body);
      this.writeState(body);
    });
  }

  protected abstract apply(message: Message<Operation>): void;
  protected abstract writeState(body: ByteWriter): void;
  protected abstract readState(body: ByteReader): void;

  /** Applies `operation` here, and returns the message for the other replicas. */
  protected send(operation: Operation): Uint8Array {
    const [replica, seen] = [this.#replica, new Totals()];
    seen.merge(this.#delivery.delivered);
    const counter = requireRoom(this.#kind, seen.get(replica) + 1);
    const due = this.#delivery.accept({ replica, counter, seen, operation }, 0);
    if (typeof due !== "string") for (const each of due) this.apply(each);
    return store(this.#kind, (body) => {
      body.u8(FORMS.indexOf("a message"));
      textCodec.encode(body, replica);
      seen.write(body);
      this.#codec.encode(body, operation);
    });
  }

  /** Fills this object, which must be new, from a snapshot. */
  protected load(bytes: Uint8Array): this {
    return this.#read("a snapshot", bytes, (body) => {
      this.#delivery.delivered.read(body);
      this.readState(body);
      return this;
    });
  }

  #read<R>(form: (typeof FORMS)[number], bytes: Uint8Array, read: (body: ByteReader) => R): R {
    return restore(this.#kind, bytes, (body) => {
      const found = FORMS[body.u8()];
      if (found === form) return read(body);
      if (found === undefined) throw new Malformed("it is neither a message nor a snapshot");
      const remedy = "Pass a message to receive(), and a snapshot to fromBytes().";
      throw fail("INVALID", { object: this.#kind, what: `the bytes are ${found}`, remedy });
    });
  }
}
