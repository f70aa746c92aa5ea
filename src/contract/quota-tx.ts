/** The transaction of a procedure on a nearly full store. It refuses each step that does not fit. */
import type { Bytes } from "../base/bytes.ts";
import { ProcedureTx, type ReadSource, type Write } from "./procedure-tx.ts";
import type { Procedure, Reserve, Tx } from "./procedure.ts";

export type Purpose = "data" | Reserve;

export interface Room {
  /** Throws QUOTA unless `growth` more bytes fit into the share of `purpose`. */
  require(growth: number, purpose: Purpose): void;
  /** Returns the room for new data after `growth` more bytes. */
  after(growth: number): Tx["room"];
  /** Returns the size of `key` after `write`, or its stored size if there is no write. */
  bytesOf(key: Bytes, write: Write | undefined): number;
}

export class QuotaTx extends ProcedureTx {
  readonly #room: Room;
  #purpose: Purpose = "data";
  /** The bytes by which the writes so far make the store grow. */
  #growth = 0;
  /** The part of `#growth` that belongs to steps that were accepted. */
  #accepted = 0;

  constructor(source: ReadSource, procedure: Procedure<never, unknown>, now: number, room: Room) {
    super(source, procedure, now);
    this.#room = room;
  }

  override get writes(): readonly Write[] {
    const writes = super.writes;
    this.#check(0);
    return writes;
  }

  override get room(): Tx["room"] {
    return this.#room.after(this.#growth);
  }

  override useReserve(reserve: Reserve): void {
    this.#purpose = reserve;
  }

  override atomically<T>(step: () => T): T {
    const [purpose, accepted] = [this.#purpose, this.#accepted];
    const unchecked = this.#growth - accepted;
    try {
      return super.atomically(() => {
        const result = step();
        // A step within work that uses the reserve is checked together with that work.
        if (purpose === "data") this.#check(unchecked);
        return result;
      });
    } catch (error) {
      this.#accepted = accepted;
      throw error;
    } finally {
      this.#purpose = purpose;
    }
  }

  /** Accepts the growth that has not been checked yet, apart from the `earlier` bytes of it. */
  #check(earlier: number): void {
    const own = this.#growth - this.#accepted - earlier;
    if (own > 0) this.#room.require(this.#growth, this.#purpose);
    this.#accepted += own;
  }

  protected override replaced(key: Bytes, before?: Write, after?: Write): void {
    this.#growth += this.#room.bytesOf(key, after) - this.#room.bytesOf(key, before);
  }
}
