/**
 * Wraps the real Raft code for the model checker. The search covers every order of deliveries,
 * campaigns, crashes and flushes within the bounds. It checks `Safety` and the core's own
 * assertions.
 *
 * The model has no clock, so a member can campaign at any point. It leaves out two mechanisms that
 * only make elections rarer: pre-votes, and refusing to vote while a leader is active. Set
 * `preVotes` to include pre-votes. Message loss is not modelled separately, because a lost message
 * looks the same as an undelivered message.
 */
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import type { Change } from "../../../src/store/raft/configuration.ts";
import type { Durable } from "../../../src/store/raft/core.ts";
import type { Message } from "../../../src/store/raft/messages.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";
import type { Model } from "../../../src/base/model-checker.ts";
import { messageText } from "./message-text.ts";
import { Safety } from "./safety.ts";
import { SimMember } from "./sim-member.ts";

/** The events that a model allows, and how often each may happen. */
export interface Bounds {
  /** The initial disk contents of members 1, 2, and so on. */
  readonly disks: readonly Durable[];
  /**
   * Setup actions that run in order before the search. After each action, the cluster runs until it
   * is idle.
   */
  readonly prepare?: readonly Action[] | undefined;
  /** The members that campaign, in order. */
  readonly campaigns?: readonly number[] | undefined;
  /** The number of proposals. Each can go to any leader. */
  readonly proposals?: number | undefined;
  readonly reads?: number | undefined;
  /** The membership changes, in order. `id` is the leader that proposes the change. */
  readonly changes?: readonly { readonly id: number; readonly change: Change }[] | undefined;
  /** The members that crash and restart, in order. */
  readonly crashes?: readonly number[] | undefined;
  /** The number of duplicate deliveries. */
  readonly repeats?: number | undefined;
  /** The working links, as `from>to`. By default, all links work. */
  readonly links?: readonly string[] | undefined;
  /** Message kinds that are always dropped, to keep the model small. */
  readonly lost?: readonly Message["kind"][] | undefined;
  /** Enables pre-votes. */
  readonly preVotes?: boolean | undefined;
  /** Makes writing a snapshot chunk a separate step. */
  readonly slowChunks?: boolean | undefined;
  /** Makes each flush a separate step. Otherwise, writes are durable immediately. */
  readonly slowDisks?: boolean | undefined;
  readonly appendBytesMax?: number | undefined;
}

export type Action =
  | { readonly kind: "campaign"; readonly id: number }
  | { readonly kind: "deliver"; readonly message: Message; readonly repeated: boolean }
  | { readonly kind: "propose"; readonly id: number }
  | { readonly kind: "read"; readonly id: number }
  | { readonly kind: "change"; readonly id: number; readonly change: Change }
  | { readonly kind: "crash"; readonly id: number }
  | { readonly kind: "flush"; readonly id: number }
  | { readonly kind: "flushChunks"; readonly id: number };

/** How many events of each kind have happened. */
interface Used {
  readonly campaigns: number;
  readonly proposals: number;
  readonly reads: number;
  readonly changes: number;
  readonly crashes: number;
  readonly repeats: number;
}

export interface RaftState {
  readonly members: readonly SimMember[];
  readonly wire: readonly Message[];
  readonly safety: Safety;
  readonly used: Used;
}

const UNUSED: Used = { campaigns: 0, proposals: 0, reads: 0, changes: 0, crashes: 0, repeats: 0 };

export class RaftModel implements Model<RaftState, Action> {
  readonly sometimes: Readonly<Record<string, (state: RaftState) => boolean>>;
  readonly #bounds: Bounds;
  readonly #rules: Rules;
  readonly #texts = new WeakMap<Message, string>();
  readonly #keys = new WeakMap<SimMember, string>();
  /** True during setup, when no messages are dropped. */
  #isPreparing = false;

  constructor(
    bounds: Bounds,
    rules: Partial<Rules>,
    sometimes: Readonly<Record<string, (state: RaftState) => boolean>>,
  ) {
    this.#bounds = bounds;
    const usesPreVote = bounds.preVotes === true;
    this.#rules = { ...RULES, ...rules, staysWithLeader: false, usesPreVote };
    this.sometimes = sometimes;
  }

  start(): RaftState {
    const safety = new Safety();
    const { appendBytesMax, disks } = this.#bounds;
    const members = disks.map((disk, at) => {
      const options = {
        id: at + 1,
        random: (): number => 0,
        appendBytesMax,
        slowChunks: this.#bounds.slowChunks,
        rules: this.#rules,
      };
      const member = new SimMember(options, disk);
      member.observer = safety;
      return member;
    });
    let state: RaftState = { members, wire: [], safety, used: UNUSED };
    this.#isPreparing = true;
    for (const action of this.#bounds.prepare ?? []) state = this.#settle(this.next(state, action));
    this.#isPreparing = false;
    return { ...state, used: UNUSED };
  }

  /** Delivers messages and flushes disks until the cluster is idle. */
  #settle(from: RaftState): RaftState {
    let state = from;
    for (;;) {
      const pending = state.members.find((member) => member.pending !== undefined);
      const message = state.wire[0];
      if (pending !== undefined) state = this.next(state, { kind: "flush", id: pending.id });
      else if (message !== undefined)
        state = this.next(state, { kind: "deliver", message, repeated: false });
      else return state;
    }
  }

  actions(state: RaftState): readonly Action[] {
    const { used, members, wire } = state;
    const bounds = this.#bounds;
    const found: Action[] = [];
    const candidate = bounds.campaigns?.[used.campaigns];
    if (candidate !== undefined && this.#at(members, candidate).raft.role !== "leader")
      found.push({ kind: "campaign", id: candidate });
    const crashes = bounds.crashes?.[used.crashes];
    if (crashes !== undefined) found.push({ kind: "crash", id: crashes });
    const change = bounds.changes?.[used.changes];
    if (change !== undefined && this.#at(members, change.id).raft.role === "leader")
      found.push({ kind: "change", ...change });
    for (const { id, raft, pending, isWritingChunks } of members) {
      if (isWritingChunks) found.push({ kind: "flushChunks", id });
      if (bounds.slowDisks === true && pending !== undefined) found.push({ kind: "flush", id });
      if (raft.role !== "leader") continue;
      if (used.proposals < (bounds.proposals ?? 0)) found.push({ kind: "propose", id });
      if (used.reads < (bounds.reads ?? 0)) found.push({ kind: "read", id });
    }
    for (const message of wire) {
      found.push({ kind: "deliver", message, repeated: false });
      if (used.repeats < (bounds.repeats ?? 0))
        found.push({ kind: "deliver", message, repeated: true });
    }
    return found;
  }

  next(state: RaftState, action: Action): RaftState {
    const safety = state.safety.copy();
    const id = action.kind === "deliver" ? action.message.to : action.id;
    const member = this.#at(state.members, id).copy(safety);
    const used = { ...state.used };
    let { wire } = state;
    switch (action.kind) {
      case "campaign":
        used.campaigns++;
        member.step({ kind: "campaign" });
        break;
      case "deliver":
        if (action.repeated) used.repeats++;
        else wire = wire.filter((message) => message !== action.message);
        member.step({ kind: "message", message: action.message });
        break;
      case "propose":
        used.proposals++;
        member.step({ kind: "propose", data: toArray(`v${used.proposals}` as Bytes) });
        break;
      case "read":
        used.reads++;
        safety.readBegan(used.reads);
        member.step({ kind: "read", id: used.reads });
        break;
      case "change":
        used.changes++;
        member.step({ kind: "change", change: action.change });
        break;
      case "crash":
        used.crashes++;
        member.crash(0);
        member.restart();
        break;
      case "flush":
        member.flush();
        break;
      case "flushChunks":
        member.flushChunks();
        break;
    }
    if (this.#bounds.slowDisks !== true) member.flushAll();
    const sent = member.out;
    member.out = [];
    member.reads = [];
    member.refusedReads = [];
    const members = state.members.map((each) => (each.id === id ? member : each));
    return { members, wire: this.#deliverable([...wire, ...sent], members), safety, used };
  }

  /**
   * Drops the messages whose link or kind is disabled in `Bounds`. Also drops replies from earlier
   * terms, which have no effect.
   */
  #deliverable(wire: readonly Message[], members: readonly SimMember[]): readonly Message[] {
    if (this.#isPreparing) return wire;
    const { links, lost } = this.#bounds;
    return wire.filter(({ from, to, term, kind }) => {
      if (links !== undefined && !links.includes(`${from}>${to}`)) return false;
      if (lost?.includes(kind) === true || kind === "outdated") return false;
      return !kind.endsWith("Reply") || term >= this.#at(members, to).raft.term;
    });
  }

  key(state: RaftState): string {
    const members = state.members.map((member) => this.#keyOf(member));
    const wire = state.wire.map((message) => this.#textOf(message)).sort();
    return [...members, ...wire, state.safety.fingerprint(), Object.values(state.used)].join("\n");
  }

  #at(members: readonly SimMember[], id: number): SimMember {
    const member = members[id - 1];
    if (member === undefined) throw new Error(`the model has no member ${id}`);
    return member;
  }

  #keyOf(member: SimMember): string {
    const known = this.#keys.get(member);
    if (known !== undefined) return known;
    const key = member.fingerprint();
    this.#keys.set(member, key);
    return key;
  }

  #textOf(message: Message): string {
    const known = this.#texts.get(message);
    if (known !== undefined) return known;
    const text = messageText(message);
    this.#texts.set(message, text);
    return text;
  }
}

/** Formats an action as one line. */
export function actionText(action: Action): string {
  if (action.kind === "deliver")
    return `${action.repeated ? "repeat" : "deliver"} ${messageText(action.message)}`;
  if (action.kind !== "change") return `${action.kind} ${action.id}`;
  return `change ${action.id} ${action.change.kind} ${action.change.member}`;
}
