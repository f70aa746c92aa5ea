/**
 * The network of a simulated Raft cluster. It loses, duplicates and reorders messages. A link can
 * fail in one direction, or drop only messages that carry log entries. The network can also lower a
 * message's commit index or suggested retry index.
 */
import type { Prng } from "../../../src/base/prng.ts";
import type { Message } from "../../../src/store/raft/messages.ts";
import { NO_TARGETED_FAULTS, type Faults, type TargetedFaults } from "./faults.ts";

type WireFaults = Pick<Faults, "loss" | "repeat" | "delay">;

export class SimWire {
  readonly #random: Prng;
  /** A separate random generator for the faults aimed at new leaders and snapshot transfers. */
  readonly #targetedRandom: Prng;
  #faults: WireFaults;
  #targeted: TargetedFaults;
  readonly #due = new Map<number, Message[]>();
  /** The cut links, as `from>to`. */
  readonly #cut = new Set<string>();
  #cutUntil = 0;
  /** The links that drop every message carrying log entries. */
  readonly #dropsEntries = new Set<string>();

  constructor(random: Prng, chance: Prng, faults: WireFaults, targeted: TargetedFaults) {
    this.#random = random;
    this.#targetedRandom = chance;
    this.#faults = faults;
    this.#targeted = targeted;
  }

  send(message: Message, now: number): void {
    if (this.#isLost(message) || this.#random.chance(this.#faults.loss, 100)) return;
    const sent = this.#degrade(message);
    this.#put(sent, now);
    if (this.#random.chance(this.#faults.repeat, 100)) this.#put(sent, now);
  }

  take(now: number): readonly Message[] {
    const due = this.#due.get(now) ?? [];
    this.#due.delete(now);
    return due;
  }

  isCut(from: number, to: number): boolean {
    return this.#cut.has(`${from}>${to}`);
  }

  cut(from: number, to: number): void {
    this.#cut.add(`${from}>${to}`);
  }

  /** Sets the simulation step at which all cut links are restored. */
  cutUntil(moment: number): void {
    this.#cutUntil = moment;
  }

  restoreLinksIfDue(now: number): void {
    if (now >= this.#cutUntil) this.#cut.clear();
  }

  /**
   * Picks random outgoing links of member `from`, and makes them drop messages with log entries.
   */
  chooseDroppingLinks(from: number, others: readonly number[]): void {
    if (this.#targeted.dropEntries === 0) return;
    for (const to of others) {
      if (this.#targetedRandom.chance(this.#targeted.dropEntries, 100))
        this.#dropsEntries.add(`${from}>${to}`);
      else this.#dropsEntries.delete(`${from}>${to}`);
    }
  }

  /** Disables all network faults. */
  heal(): void {
    this.#faults = { loss: 0, repeat: 0, delay: 1 };
    this.#targeted = NO_TARGETED_FAULTS;
    this.#cut.clear();
    this.#dropsEntries.clear();
  }

  /**
   * Randomly lowers an index in the message: either the commit index or a follower's suggested
   * retry index. This can slow Raft down but must not break it.
   */
  #degrade(message: Message): Message {
    const { hint, hideCommit } = this.#targeted;
    if (message.kind === "appendRefused" && hint > 0) {
      const hintIndex = Math.max(0, message.hintIndex - this.#targetedRandom.below(hint));
      return { ...message, hintIndex };
    }
    const hasCommit = message.kind === "append" || message.kind === "heartbeat";
    const isHidden = hasCommit && hideCommit > 0 && this.#targetedRandom.chance(hideCommit, 100);
    return isHidden ? { ...message, commit: 0 } : message;
  }

  #isLost(message: Message): boolean {
    if (this.#cut.size === 0 && this.#dropsEntries.size === 0) return false;
    const link = `${message.from}>${message.to}`;
    const hasEntries = message.kind === "append" && message.entries.length > 0;
    return this.#cut.has(link) || (hasEntries && this.#dropsEntries.has(link));
  }

  #put(message: Message, now: number): void {
    const at = now + 1 + this.#random.below(this.#faults.delay);
    const due = this.#due.get(at);
    if (due === undefined) this.#due.set(at, [message]);
    else due.push(message);
  }
}
