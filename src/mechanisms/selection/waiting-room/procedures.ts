/**
 * The backend side of the waiting room. Visitors form a line in arrival order, and a token bucket
 * admits them from the front.
 *
 * A visitor's place starts as *waiting*. It becomes *called* on admission, and *entered* when
 * `enter` reports the admission. Called and entered places both count as inside.
 *
 * Invariants:
 * - I1 Each place is stored twice: under its visitor, and in either the line or the index of places
 *   inside.
 * - I2 The room's counts equal the sizes of the line and of that index.
 * - I3 No visitor is admitted while an earlier ticket waits, the room is full, or the bucket is
 *   empty.
 * - I4 A stored room has exactly one deadline. An empty room is deleted once its bucket is full.
 * - I5 An unreadable entry of the line or the index moves to `x/`, and its visitor loses the place.
 *
 * Cost: a poll reads two keys, regardless of the line's length. It renews the place at most once
 * per `awayMs` / 2.
 */
import { utf8, type Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { record, type RecordOf, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { deadlineProcedure } from "../../kit/records/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";

export const DAY_MS = 86_400_000;
/** The credit that one admission takes from the token bucket. */
const ADMISSION_COST = DAY_MS;
/**
 * One pass reads at most this many waiting visitors, and this many admitted visitors. The resulting
 * writes must fit in one transaction.
 */
const PAGE = 15;
/**
 * The minimum wait for the token bucket to refill. At a high rate, this batches admissions into one
 * commit.
 */
const PAUSE_MS_MIN = 50;
/**
 * A renewal keeps a visitor's place for `RENEWAL * awayMs`. Because this is longer than `awayMs`,
 * most polls need not write a renewal.
 */
const RENEWAL = 1.5;
/**
 * The waiting room assumes that there was an outage if its deadline fires more than
 * `max(OUTAGE_MS_MIN, awayMs / 4)` late.
 */
const OUTAGE_MS_MIN = 2_000;
/** The weight of the newest sample in the moving average of how long visitors stay. */
const STAY_WEIGHT = 1 / 16;

const policySchema = is.shape({
  /** The rate as the user wrote it. */
  admit: is.text,
  perDay: is.between(1 / 366, 1e20),
  capacity: is.positive,
  stayMs: is.positive,
  awayMs: is.positive,
});
export type Policy = is.Read<typeof policySchema>;

export interface RoomState {
  policy: Policy;
  /** The ticket number for the next visitor who joins the line. */
  next: number;
  /** No waiting visitor has a lower ticket number than this. */
  front: number;
  waiting: number;
  inside: number;
  /**
   * The token bucket's level at the time `creditAt`. The level is scaled to avoid rounding: it
   * grows by `perDay` each millisecond, and one admission costs `DAY_MS`.
   */
  credit: number;
  creditAt: number;
  /** The moving average of the time that visitors spend inside. */
  stayMs: number;
  /**
   * The end of the grace period after an outage. Until then, visitors keep their place even if they
   * do not poll.
   */
  graceUntil: number;
  /** No called place lasts longer than this. */
  calledUntil?: number | undefined;
  dueAt: number;
  /** The number of entries that were set aside (I5). */
  unreadable?: number | undefined;
}

const placeRecord = record(
  "waiting-room",
  is.shape({
    visitor: is.text,
    ticket: is.count,
    state: is.oneOf("waiting", "called", "entered"),
    /** When the visitor joined the line. For a visitor inside: the time of admission. */
    since: is.integer,
    until: is.integer,
  }),
);
type Place = RecordOf<typeof placeRecord>;

export const roomState: StoredRecord<RoomState> = record(
  "waiting-room",
  is.shape({
    policy: policySchema,
    next: is.count,
    front: is.integer,
    waiting: is.integer,
    inside: is.integer,
    credit: is.number,
    creditAt: is.count,
    stayMs: is.number,
    graceUntil: is.integer,
    calledUntil: is.optional(is.integer),
    dueAt: is.integer,
    unreadable: is.optional(is.count),
  }),
);

const roomStep = is.shape({
  do: is.oneOf("enter", "leave"),
  /** The key prefix of the room. It is also the key of the room's state. */
  prefix: is.prefix,
  visitor: is.text,
  policy: policySchema,
});
export type RoomStep = is.Read<typeof roomStep>;

export type RoomReply =
  | { readonly is: "inside"; readonly until: number }
  | { readonly is: "waiting"; readonly position: number; readonly etaMs: number }
  | { readonly is: "left" }
  | { readonly is: "absent" };

/** Runs a batch of waiting room operations from the callers in one process. */
export const roomSteps: BatchProcedure<RoomStep, RoomReply> = batchProcedure(
  "selection/waiting-room/steps@2",
  roomStep,
  (tx, { do: action, prefix, visitor, policy }) => {
    const stored = readRoom(tx, prefix);
    const room = new Room(tx, prefix, stored, policy);
    const reply = action === "enter" ? room.enter(visitor, policy) : room.leave(visitor);
    room.save();
    return reply;
  },
);

/**
 * Removes visitors whose time is up and admits waiting visitors. Runs when the room's deadline fires.
 */
export const advance: Procedure<string, void> = deadlineProcedure(
  "selection/waiting-room/advance@1",
  is.prefix,
  (tx, prefix) => {
    const stored = readRoom(tx, prefix);
    if (stored === undefined) return;
    const room = new Room(tx, prefix, stored, stored.policy);
    room.advance();
    room.save();
  },
  (prefix) => prefix,
);

/**
 * Estimates the wait at `position`, from the admission rate and from how long visitors stay on
 * average.
 */
export function etaMsOf({ policy, inside, stayMs }: RoomState, position: number): number {
  const byRate = (position * DAY_MS) / policy.perDay;
  const mustLeave = inside + position - policy.capacity;
  return Math.ceil(Math.max(byRate, (mustLeave * stayMs) / policy.capacity));
}

function readRoom(tx: Tx, prefix: string): RoomState | undefined {
  const kv = tx.get(prefix as Bytes);
  return kv === undefined ? undefined : roomState.decode(kv);
}

/**
 * Returns the token bucket's capacity: one admission plus one second of refill. The extra second
 * keeps a late deadline from lowering the admission rate.
 */
function fullCredit({ perDay }: Policy): number {
  return ADMISSION_COST + 1_000 * perDay;
}

function isSamePolicy(a: Policy, b: Policy): boolean {
  return (
    a.admit === b.admit &&
    a.capacity === b.capacity &&
    a.stayMs === b.stayMs &&
    a.awayMs === b.awayMs
  );
}

function sortable(value: number): string {
  return value.toString(36).padStart(10, "0");
}

/** Reads and updates a waiting room within one step. */
class Room {
  readonly #tx: Tx;
  readonly #prefix: string;
  readonly #now: number;
  readonly #state: RoomState;
  readonly #storedDueAt: number | undefined;
  #hasChanged = false;

  constructor(tx: Tx, prefix: string, stored: RoomState | undefined, policy: Policy) {
    this.#tx = tx;
    this.#prefix = prefix;
    this.#now = Math.floor(tx.now);
    this.#storedDueAt = stored?.dueAt;
    this.#state = stored ?? {
      policy,
      next: 0,
      front: 0,
      waiting: 0,
      inside: 0,
      credit: fullCredit(policy),
      creditAt: this.#now,
      stayMs: policy.stayMs,
      graceUntil: 0,
      dueAt: Infinity,
    };
    this.#refill();
  }

  enter(visitor: string, policy: Policy): RoomReply {
    const state = this.#state;
    let place = this.#placeOf(visitor);
    if (!isSamePolicy(policy, state.policy)) {
      state.policy = policy;
      this.#refill();
      this.#wakeAt(this.#now);
    }
    // If the room's deadline is overdue, do its work now. The line then moves even while no process is
    // firing deadlines.
    if (state.dueAt <= this.#now) {
      this.advance();
      place = this.#placeOf(visitor);
    }
    if (place !== undefined && !this.#isPlainPoll(place) && this.#dropIfSetAside(place))
      place = undefined;
    if (place !== undefined && this.#hasExpired(place)) {
      this.#remove(place);
      place = undefined;
    }
    if (place !== undefined) this.#tx.useReserve("work");
    place = place === undefined ? this.#join(visitor) : this.#revisit(place);
    if (place.state === "entered") return { is: "inside", until: place.until };
    const position = place.ticket - state.front + 1;
    return { is: "waiting", position, etaMs: etaMsOf(state, position) };
  }

  leave(visitor: string): RoomReply {
    this.#tx.useReserve("work");
    if (this.#isAfterOutage()) this.advance();
    const kv = this.#tx.get(this.#key(`v/${visitor}`));
    if (kv === undefined) return { is: "absent" };
    const place = placeRecord.read(kv);
    if (place === undefined) {
      this.#tx.delete(kv.key);
      return { is: "left" };
    }
    if (this.#dropIfSetAside(place) || this.#hasExpired(place)) return { is: "absent" };
    this.#remove(place);
    this.#wakeAt(this.#now);
    return { is: "left" };
  }

  /**
   * Removes visitors whose time is up, admits visitors from the front of the line, and sets the
   * next deadline.
   */
  advance(): void {
    const state = this.#state;
    this.#hasChanged = true;
    if (this.#isAfterOutage()) state.graceUntil = this.#now + state.policy.awayMs;
    state.dueAt = Infinity;
    const [inside, line] = [this.#page("i"), this.#page("w")];
    this.#expire(inside);
    this.#admitFromLine(line);
    if (state.inside > 0 && (state.calledUntil ?? 0) > this.#now) this.#watchForOutage();
    const full = fullCredit(state.policy);
    if (state.inside + state.waiting === 0 && state.credit < full) this.#wakeAtCredit(full);
  }

  save(): void {
    if (!this.#hasChanged) return;
    const [tx, prefix, { dueAt }] = [this.#tx, this.#prefix, this.#state];
    if (dueAt === Infinity) tx.delete(prefix as Bytes);
    else tx.put(prefix as Bytes, roomState.encode(this.#state));
    if (dueAt === this.#storedDueAt) return;
    if (this.#storedDueAt !== undefined) tx.cancelDeadline(this.#storedDueAt, prefix);
    if (dueAt !== Infinity) tx.setDeadline(dueAt, prefix, advance, prefix);
  }

  #expire(page: readonly Place[]): void {
    for (const place of page) {
      if (place.until > this.#now) return this.#wakeAt(place.until);
      if (this.#hasExpired(place)) this.#remove(place);
      else this.#move(place, { ...place, until: this.#endOf(place) });
    }
    // More visitors may have expired, so continue in 1 ms. If the deadline were due now, each
    // remaining operation in this batch would also process a page of visitors.
    if (page.length === PAGE) this.#wakeAt(this.#now + 1);
  }

  #admitFromLine(page: readonly Place[]): void {
    const state = this.#state;
    for (const place of page) {
      state.front = place.ticket;
      if (this.#endOf(place) <= this.#now) this.#remove(place);
      else if (this.#tryAdmit()) {
        state.waiting--;
        this.#move(place, {
          ...place,
          state: "called",
          since: this.#now,
          until: this.#endOf(place),
        });
      } else return this.#wakeForFront(place);
      state.front++;
    }
    if (page.length === PAGE) this.#wakeAt(this.#now + 1);
  }

  #join(visitor: string): Place {
    const [state, since] = [this.#state, this.#now];
    const ticket = state.next++;
    const isFirst = state.waiting === 0;
    this.#hasChanged = true;
    if (isFirst && this.#tryAdmit())
      return this.#put({
        visitor,
        ticket,
        state: "entered",
        since,
        until: since + state.policy.stayMs,
      });
    state.waiting++;
    const place = this.#put({
      visitor,
      ticket,
      state: "waiting",
      since,
      until: this.#renewalDeadline(),
    });
    if (isFirst) {
      state.front = ticket;
      this.#wakeForFront(place);
    }
    return place;
  }

  #revisit(place: Place): Place {
    const { stayMs, awayMs } = this.#state.policy;
    if (place.state === "called")
      return this.#move(place, { ...place, state: "entered", until: this.#now + stayMs });
    if (place.state === "waiting" && place.until <= this.#now + awayMs)
      return this.#put({ ...place, until: this.#renewalDeadline() });
    return place;
  }

  #renewalDeadline(): number {
    return this.#now + Math.ceil(RENEWAL * this.#state.policy.awayMs);
  }

  /**
   * Reports whether an admitted visitor's time is up. Visitors who are still waiting are dropped
   * only when they reach the front of the line.
   */
  #hasExpired(place: Place): boolean {
    return place.state !== "waiting" && this.#endOf(place) <= this.#now;
  }

  #endOf({ state, until }: Place): number {
    return state === "entered" ? until : Math.max(until, this.#state.graceUntil);
  }

  #tryAdmit(): boolean {
    const state = this.#state;
    if (state.inside >= state.policy.capacity || state.credit < ADMISSION_COST) return false;
    state.credit -= ADMISSION_COST;
    state.inside++;
    return true;
  }

  #refill(): void {
    const state = this.#state;
    const elapsedMs = Math.max(0, this.#now - state.creditAt);
    state.credit = Math.min(
      fullCredit(state.policy),
      state.credit + elapsedMs * state.policy.perDay,
    );
    state.creditAt += elapsedMs;
  }

  #wakeForFront(place: Place): void {
    this.#wakeAt(this.#endOf(place));
    this.#watchForOutage();
    if (this.#state.credit < ADMISSION_COST) this.#wakeAtCredit(ADMISSION_COST);
  }

  /** The room assumes an outage if its deadline fires late, so the deadline must fire regularly. */
  #watchForOutage(): void {
    this.#wakeAt(this.#now + Math.ceil(this.#state.policy.awayMs / 4));
  }

  #isAfterOutage(): boolean {
    const { dueAt, policy } = this.#state;
    return this.#now - dueAt > Math.max(OUTAGE_MS_MIN, policy.awayMs / 4);
  }

  #wakeAtCredit(wanted: number): void {
    const { credit, creditAt, policy } = this.#state;
    this.#wakeAt(creditAt + Math.max(PAUSE_MS_MIN, Math.ceil((wanted - credit) / policy.perDay)));
  }

  #wakeAt(instant: number): void {
    if (instant >= this.#state.dueAt) return;
    this.#state.dueAt = instant;
    this.#hasChanged = true;
  }

  #placeOf(visitor: string): Place | undefined {
    const kv = this.#tx.get(this.#key(`v/${visitor}`));
    return kv === undefined ? undefined : placeRecord.decode(kv);
  }

  /** Returns the first places of an index, up to the first unreadable entry. */
  #page(index: "i" | "w"): readonly Place[] {
    const kvs = this.#tx.range(this.#key(`${index}/`), this.#key(`${index}0`), { limit: PAGE });
    const places: Place[] = [];
    for (const kv of kvs) {
      const place = placeRecord.read(kv);
      if (place === undefined || this.#indexKey(place) !== kv.key) {
        this.#setAside(kv);
        break;
      }
      places.push(place);
    }
    return places;
  }

  /** Moves an entry out of its index (I5). A visitor inside first stays until the time is up. */
  #setAside({ key, value }: KeyValue): void {
    const state = this.#state;
    const rest = key.slice(this.#prefix.length);
    const [, until] = /^i\/([\da-z]{10})\/\d+$/.exec(rest) ?? [];
    const endsAt = Number.parseInt(until ?? "0", 36);
    if (endsAt > this.#now) return this.#wakeAt(endsAt);
    this.#tx.delete(key);
    this.#tx.put(`${this.#prefix}x/${rest}` as Bytes, value);
    // The room never counted a key of another form.
    if (until !== undefined) state.inside = Math.max(0, state.inside - 1);
    if (/^w\/[\da-z]{10}$/.test(rest)) state.waiting = Math.max(0, state.waiting - 1);
    state.unreadable = (state.unreadable ?? 0) + 1;
    this.#wakeAt(this.#now + 1);
  }

  /** Reports whether a poll leaves the place as it is, and so need not read its index entry. */
  #isPlainPoll({ state, ticket, until }: Place): boolean {
    if (state !== "waiting") return state === "entered" && until > this.#now;
    return ticket >= this.#state.front && until > this.#now + this.#state.policy.awayMs;
  }

  /** Deletes a visitor's place if its index entry was set aside. Returns whether it did. */
  #dropIfSetAside(place: Place): boolean {
    const kv = this.#tx.get(this.#indexKey(place));
    if (kv !== undefined && placeRecord.read(kv)?.visitor === place.visitor) return false;
    this.#tx.delete(this.#key(`v/${place.visitor}`));
    return true;
  }

  #put(place: Place): Place {
    const value = placeRecord.encode(place);
    this.#tx.put(this.#key(`v/${place.visitor}`), value);
    this.#tx.put(this.#indexKey(place), value);
    if (place.state !== "waiting") this.#wakeAt(place.until);
    if (place.state === "called")
      this.#state.calledUntil = Math.max(place.until, this.#state.calledUntil ?? 0);
    return place;
  }

  #move(from: Place, to: Place): Place {
    this.#tx.delete(this.#indexKey(from));
    return this.#put(to);
  }

  #remove(place: Place): void {
    const state = this.#state;
    this.#tx.delete(this.#key(`v/${place.visitor}`));
    this.#tx.delete(this.#indexKey(place));
    this.#hasChanged = true;
    if (place.state === "waiting") state.waiting--;
    else {
      state.inside--;
      const stayMs = Math.min(this.#now, place.until) - place.since;
      state.stayMs += Math.round(STAY_WEIGHT * (stayMs - state.stayMs));
    }
  }

  #indexKey({ state, ticket, until }: Place): Bytes {
    return this.#key(
      state === "waiting" ? `w/${sortable(ticket)}` : `i/${sortable(until)}/${ticket}`,
    );
  }

  #key(part: string): Bytes {
    return (this.#prefix + utf8(part)) as Bytes;
  }
}
