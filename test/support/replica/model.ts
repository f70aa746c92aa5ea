/**
 * A model of real replicas and Raft for the model checker. It explores every bounded interleaving
 * of requests, entry sealing, flushes and message deliveries.
 *
 * A keyspace cannot be copied, so a state is stored as a list of actions and replayed from the
 * start. No time passes. A member may start an election at any moment, without a pre-vote. A lost
 * message is modelled as not yet delivered.
 *
 * Invariants (see docs/internals/spec/replica.md):
 * - REP-1 A reply reveals only data that a majority has flushed.
 * - REP-1 A request sees every write that was acknowledged before it was sent.
 * - REP-3 A write that failed with a definite error is never applied.
 * - REP-6 Members at the same applied index have the same state.
 */
import { assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { Reply, Request, Response } from "../../../src/contract/requests.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { KeyspaceTime } from "../../../src/store/keyspace/keyspace-time.ts";
import type { Entry, Message } from "../../../src/store/raft/messages.ts";
import { startRaft } from "../../../src/store/raft/raft.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";
import type { ReplicaInput, ReplicaOutput } from "../../../src/store/replica/inputs.ts";
import type { LogRecord } from "../../../src/store/replica/log-record.ts";
import { Replica } from "../../../src/store/replica/replica.ts";
import { REPLICA_RULES, type ReplicaRules } from "../../../src/store/replica/rules.ts";
import { runQuery } from "../../../src/store/replica/queries.ts";
import type { Model } from "../../../src/base/model-checker.ts";
import { messageText } from "../raft/message-text.ts";

const KEY = utf8("k");
const NOW = { monotonicMs: 0, wallMs: 1_700_000_000_000 };
const FOREVER = {
  historyMs: Infinity,
  historyBytes: Infinity,
  historyRevisions: Infinity,
  callerIdleMs: Infinity,
};

/**
 * The kinds of request. `put` writes a unique value. `compare` fails only if the key exists.
 * `range` reads the key.
 */
export type RequestKind = "put" | "compare" | "range";

export type Action =
  | { readonly kind: "ask"; readonly id: number; readonly asked: RequestKind }
  | { readonly kind: "seal"; readonly id: number }
  | { readonly kind: "flush"; readonly id: number }
  | { readonly kind: "stand"; readonly id: number }
  /** A member is notified that its connection to another member broke. */
  | { readonly kind: "break"; readonly id: number; readonly member: number }
  /** The leader adds a learner. */
  | { readonly kind: "add"; readonly id: number }
  | { readonly kind: "deliver"; readonly text: string };

export interface Bounds {
  readonly voters: readonly number[];
  /** For each member, the requests that it receives, in order. */
  readonly asks: Readonly<Record<number, readonly RequestKind[]>>;
  /**
   * The members that start an election, in order. These elections happen after the first voter has
   * become leader.
   */
  readonly candidates: readonly number[];
  readonly adds?: number | undefined;
  /** The connections that break, in order. Each pair is the notified member and its peer. */
  readonly breaks?: readonly (readonly [id: number, member: number])[] | undefined;
  /** The members for which a flush is a separate action. The other members flush at once. */
  readonly slow: readonly number[];
  /** The working links, as `from>to`. Defaults to all links. */
  readonly links?: readonly string[] | undefined;
  readonly replicaRules?: Partial<ReplicaRules> | undefined;
  readonly raftRules?: Partial<Rules> | undefined;
}

interface SentRequest {
  readonly asked: RequestKind;
  readonly id: number;
  /** The values of the puts that were acknowledged before this request was sent. */
  readonly after: readonly string[];
  reply: Reply | undefined;
  readonly value: string;
}

interface Member {
  readonly replica: Replica;
  pending: { readonly ticket: number; readonly record: LogRecord } | undefined;
  /** The flushed entries. */
  stable: Entry[];
  asks: number;
}

export class ReplicaWorld {
  readonly #bounds: Bounds;
  readonly members: ReadonlyMap<number, Member>;
  readonly requests: SentRequest[] = [];
  wire: Message[] = [];
  #elections = 0;
  #adds = 0;
  #breaks = 0;

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
    this.members = new Map(bounds.voters.map((id) => [id, this.#createMember(id)]));
    const first = bounds.voters[0] as number;
    this.#step(first, { kind: "start" });
    this.#drain();
    // The first entry of a new store has its token base.
    this.#step(first, { kind: "seal" });
    this.#drain();
    assert(this.#at(first).replica.leading, "the first member leads");
  }

  #createMember(id: number): Member {
    const { voters, replicaRules, raftRules } = this.#bounds;
    const base = new Base();
    const config = { voters, learners: [] };
    base.members.configure(config);
    const raft = startRaft(
      { id, random: () => 0 },
      {
        hardState: { term: 0, vote: 0 },
        snapshot: { index: 0, term: 0, source: id, config },
        entries: [],
      },
      { ...RULES, staysWithLeader: false, usesPreVote: false, ...raftRules },
    );
    const head = {
      procedures: procedureSet([]),
      quotaBytes: 1 << 20,
      minLeaseTtlMs: 1_000,
      leaseId: () => 1n,
    };
    const time = KeyspaceTime.resume(0, NOW.monotonicMs, NOW.wallMs);
    const parts = { raft, base, head, time, retention: FOREVER, logged: true, tailBytes: 1 << 20 };
    const replica = new Replica(parts, { ...REPLICA_RULES, ...replicaRules });
    return { replica, pending: undefined, stable: [], asks: 0 };
  }

  #at(id: number): Member {
    const state = this.members.get(id);
    assert(state !== undefined, `the model has no member ${id}`);
    return state;
  }

  /** Delivers messages and flushes writes until none is pending. */
  #drain(): void {
    for (;;) {
      const pending = [...this.members].find(([, state]) => state.pending !== undefined);
      const message = this.wire.shift();
      if (pending !== undefined) this.#flush(pending[0]);
      if (message !== undefined) this.#step(message.to, { kind: "message", message });
      if (pending === undefined && message === undefined) return;
    }
  }

  actions(): readonly Action[] {
    const { asks, candidates, slow, adds = 0, breaks = [] } = this.#bounds;
    const found: Action[] = [];
    for (const [id, state] of this.members) {
      const asked = asks[id]?.[state.asks];
      if (asked !== undefined) found.push({ kind: "ask", id, asked });
      if (state.replica.open && state.pending === undefined) found.push({ kind: "seal", id });
      if (slow.includes(id) && state.pending !== undefined) found.push({ kind: "flush", id });
      if (this.#adds < adds && state.replica.leading) found.push({ kind: "add", id });
    }
    const stand = candidates[this.#elections];
    if (stand !== undefined) found.push({ kind: "stand", id: stand });
    const broken = breaks[this.#breaks];
    if (broken !== undefined) found.push({ kind: "break", id: broken[0], member: broken[1] });
    for (const text of new Set(this.wire.map(messageText))) found.push({ kind: "deliver", text });
    return found;
  }

  act(action: Action): void {
    switch (action.kind) {
      case "ask":
        this.#submit(action.id, action.asked);
        break;
      case "seal":
        this.#step(action.id, { kind: "seal" });
        break;
      case "flush":
        this.#flush(action.id);
        break;
      case "stand":
        this.#elections++;
        this.#step(action.id, { kind: "start" });
        break;
      case "break":
        this.#breaks++;
        this.#step(action.id, { kind: "connectionLost", member: action.member });
        break;
      case "add": {
        this.#adds++;
        const id = this.requests.length;
        this.requests.push({
          asked: "range",
          id: action.id,
          after: [],
          reply: undefined,
          value: "",
        });
        const member = { id: 9, name: "", peerUrls: [], clientUrls: [], identity: "" };
        this.#step(action.id, { kind: "order", id, order: { kind: "add", member } });
        break;
      }
      case "deliver": {
        const at = this.wire.findIndex((message) => messageText(message) === action.text);
        const message = this.wire[at];
        assert(message !== undefined, `${action.text} is not in flight`);
        this.wire.splice(at, 1);
        this.#step(message.to, { kind: "message", message });
        break;
      }
    }
    this.#settle();
  }

  /**
   * Flushes the writes of members without a slow disk, and drops messages that can have no effect.
   * Then checks the invariants.
   */
  #settle(): void {
    const { slow, links } = this.#bounds;
    for (let progressed = true; progressed;) {
      progressed = false;
      for (const [id, { pending }] of this.members) {
        if (pending === undefined || slow.includes(id)) continue;
        this.#flush(id);
        progressed = true;
      }
    }
    this.wire = this.wire.filter(({ from, to, term, kind }) => {
      if (links !== undefined && !links.includes(`${from}>${to}`)) return false;
      if (!this.members.has(to)) return false;
      const isReply = kind.endsWith("Reply") || kind === "outdated";
      return !isReply || term >= this.#at(to).replica.raft.term;
    });
    this.#check();
  }

  #submit(id: number, asked: RequestKind): void {
    const state = this.#at(id);
    state.asks++;
    const value = `v${this.requests.length}`;
    const after = this.requests.flatMap((sent) =>
      sent.asked === "put" && sent.reply?.ok === true ? [sent.value] : [],
    );
    this.requests.push({ asked, id, after, reply: undefined, value });
    const request = requestOf(asked, value);
    this.#step(id, { kind: "request", id: this.requests.length - 1, request, caller: undefined });
  }

  #flush(id: number): void {
    const state = this.#at(id);
    const { pending } = state;
    assert(pending !== undefined, "a write is pending");
    state.pending = undefined;
    const first = pending.record.entries[0]?.index ?? Infinity;
    state.stable = [
      ...state.stable.filter(({ index }) => index < first),
      ...pending.record.entries,
    ];
    this.#step(id, { kind: "written", ticket: pending.ticket });
  }

  #step(id: number, input: ReplicaInput): void {
    const { replica } = this.#at(id);
    this.#handleOutputs(id, replica.step(input, NOW));
    while (replica.hasUnapplied) this.#handleOutputs(id, replica.step({ kind: "apply" }, NOW));
  }

  #handleOutputs(id: number, outputs: readonly ReplicaOutput[]): void {
    const state = this.#at(id);
    for (const output of outputs) {
      if (output.kind === "write") state.pending = output;
      else if (output.kind === "send") this.wire.push(...output.messages);
      else if (output.kind === "reply") this.#reply(output.id, output.reply);
      else if (output.kind === "query") this.#query(output.id, state.replica.base, output.request);
    }
  }

  #query(id: number, base: Base, request: Request): void {
    assert(request.kind === "range", "every query is a range");
    const found = runQuery(base, request, 0);
    assert("work" in found, "a range is readable");
    const first = found.work.next();
    assert(first.done === true, "a range of one key takes one step");
    this.#reply(id, { ok: true, response: first.value });
  }

  #reply(id: number, reply: Reply): void {
    const sent = this.requests[id];
    assert(sent !== undefined && sent.reply === undefined, "each request gets one reply");
    sent.reply = reply;
    if (!reply.ok || sent.value === "") return;
    const seen = sent.asked === "put" ? sent.value : seenIn(reply.response);
    if (seen !== undefined && seen !== "")
      assert(
        this.#isSafe(seen),
        `REP-1 ${sent.asked} at ${sent.id} reveals ${seen}, which may be lost`,
      );
    const expected = sent.after.length > 0;
    if (sent.asked !== "put" && expected)
      assert(seen !== "", `REP-1 ${sent.asked} at ${sent.id} misses an acknowledged write`);
  }

  /** Reports whether a majority has flushed the entry that writes `value`. */
  #isSafe(value: string): boolean {
    let count = 0;
    for (const { stable } of this.members.values()) if (holds(stable, value)) count++;
    return count * 2 > this.members.size;
  }

  #check(): void {
    for (const { asked, value, reply } of this.requests) {
      if (asked !== "put" || reply === undefined || reply.ok) continue;
      if (reply.failure.outcome !== "definite") continue;
      for (const { replica } of this.members.values()) {
        const { stable } = this.#at(replica.raft.id);
        assert(
          !holds(stable, value),
          `REP-3 ${value} failed with a definite error but is in a log`,
        );
      }
    }
    const states = new Map<number, string>();
    for (const { replica } of this.members.values()) {
      const { base } = replica;
      const text = JSON.stringify(
        [base.revision, base.term, base.get(KEY)?.value],
        (_, each: unknown) => (typeof each === "bigint" ? String(each) : each),
      );
      const known = states.get(base.appliedIndex) ?? text;
      assert(known === text, `REP-6 two states at ${base.appliedIndex}: ${known} and ${text}`);
      states.set(base.appliedIndex, text);
      replica.raft.invariants();
    }
  }

  key(): string {
    const parts: string[] = [];
    for (const [id, { replica, pending, stable, asks }] of this.members) {
      const { base } = replica;
      const open = `${replica.open ? 1 : 0}${replica.leading ? 1 : 0}`;
      const disk = stable.map(({ index, term }) => `${index}/${term}`).join(" ");
      parts.push(
        `${id} ${replica.raft.fingerprint()} ${base.appliedIndex} ${base.revision} ${open} ${pending?.ticket ?? 0} ${disk} ${asks}`,
      );
    }
    const sent = this.requests.map(
      ({ asked, id, after, reply }) =>
        `${asked}${id}${after.length}${reply === undefined ? "?" : reply.ok ? "+" : reply.failure.code}`,
    );
    const wire = this.wire.map(messageText).sort();
    return [...parts, ...sent, ...wire, this.#elections, this.#adds, this.#breaks].join("\n");
  }
}

function requestOf(asked: RequestKind, value: string): Request {
  if (asked === "put") return { kind: "put", key: KEY, value: utf8(value) };
  if (asked === "range") return { kind: "range", key: KEY };
  return {
    kind: "txn",
    compare: [{ key: KEY, result: "equal", target: { kind: "version", value: 0 } }],
    success: [],
    failure: [{ kind: "range", key: KEY }],
  };
}

/**
 * Returns the value that a response reveals, or "" if the response shows that the key does not
 * exist.
 */
function seenIn(response: Response): string | undefined {
  if ("kvs" in response) return response.kvs[0]?.value ?? "";
  if (!("succeeded" in response)) return undefined;
  if (response.succeeded) return "";
  const [first] = response.responses;
  return first?.kind === "range" ? (first.kvs[0]?.value ?? "") : undefined;
}

function holds(entries: readonly Entry[], value: string): boolean {
  return entries.some(({ data }) => String.fromCharCode(...data).includes(value));
}

interface Path {
  readonly actions: readonly Action[];
  readonly world: ReplicaWorld;
}

/** Adapts `ReplicaWorld` to the model checker. Each step replays all earlier actions. */
export class ReplicaModel implements Model<Path, Action> {
  readonly #bounds: Bounds;
  readonly sometimes: Readonly<Record<string, (state: Path) => boolean>>;

  constructor(
    bounds: Bounds,
    sometimes: Readonly<Record<string, (world: ReplicaWorld) => boolean>>,
  ) {
    this.#bounds = bounds;
    this.sometimes = Object.fromEntries(
      Object.entries(sometimes).map(([name, holdsOf]) => [
        name,
        ({ world }: Path) => holdsOf(world),
      ]),
    );
  }

  start(): Path {
    return { actions: [], world: new ReplicaWorld(this.#bounds) };
  }
  actions({ world }: Path): readonly Action[] {
    return world.actions();
  }
  next({ actions }: Path, action: Action): Path {
    const world = new ReplicaWorld(this.#bounds);
    for (const each of actions) world.act(each);
    world.act(action);
    return { actions: [...actions, action], world };
  }
  key({ world }: Path): string {
    return world.key();
  }
}
