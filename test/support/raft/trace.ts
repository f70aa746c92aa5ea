/**
 * A small scripting language for Raft scenarios. A trace file holds commands with their recorded
 * output, so a change in behaviour shows up as a diff. The output follows a line of four dashes.
 * `#` starts a comment.
 *
 * Commands:
 * - Setup: `cluster 1 2 3 [append-bytes 1]`, `join 4`
 * - Inputs: `campaign 1`, `tick 1 3`, `propose 1 text`, `read 1 7`, `transfer 1 2`
 * - Membership: `change 1 addLearner|promote|remove 4`
 * - Messages: `deliver|drop|repeat [from 1] [to 2] [kind append]`, `settle`
 * - Network: `cut 1 2` (one way), `isolate 1`, `heal`, `lost 1 2` (member 1 loses its connection to
 *   2)
 * - Storage: `flush 1|all`, `crash 1 [kept]`, `restart 1`, `snapshot 1 [entries kept]`
 * - Output: `state [1 2]`
 */
import { membersOf, type Change } from "../../../src/store/raft/configuration.ts";
import { entryText } from "../../../src/store/raft/fingerprint.ts";
import type { Admitted } from "../../../src/store/raft/inputs.ts";
import {
  NOBODY,
  type Configuration,
  type Message,
  type MessageBody,
} from "../../../src/store/raft/messages.ts";
import { messageText } from "./message-text.ts";
import { ManualCluster, type MessageFilter } from "./manual-cluster.ts";
import { emptyDisk, type Observer } from "./sim-member.ts";

const RULE = "----";

/** Runs a trace and returns its text with freshly generated output. */
export function runTrace(text: string): string {
  const player = new Player();
  return text
    .split(/\n{2,}/)
    .map((part) => part.trim())
    .filter((part) => part !== "")
    .map((part) => playPart(player, part))
    .join("\n\n")
    .concat("\n");
}

function playPart(player: Player, part: string): string {
  const lines = part.split("\n");
  const end = lines.indexOf(RULE);
  const input = end < 0 ? lines : lines.slice(0, end);
  const commands = input.filter((line) => !line.startsWith("#"));
  if (commands.length === 0) return input.join("\n");
  const output = commands.flatMap((command) => player.play(command));
  return [...input, RULE, ...(output.length === 0 ? ["nothing"] : output)].join("\n");
}

class Player {
  #cluster = new ManualCluster([]);
  #lines: string[] = [];
  /** The messages that have already been printed. */
  #printed = new Set<Message>();

  play(command: string): readonly string[] {
    this.#lines = [];
    const [name = "", ...words] = command.trim().split(/\s+/);
    this.#act(name, words);
    for (const message of this.#cluster.wire) {
      if (this.#printed.has(message)) continue;
      this.#printed.add(message);
      this.#lines.push(`  ${messageText(message)}`);
    }
    return this.#lines;
  }

  #act(name: string, words: readonly string[]): void {
    const cluster = this.#cluster;
    const [id, second] = [Number(words[0]), Number(words[1])];
    const acts: Readonly<Record<string, () => void>> = {
      cluster: () => {
        const [members = "", bytes] = words.join(" ").split(" append-bytes ");
        const options = { electionTicks: 4, appendBytesMax: Number(bytes ?? 1 << 20) };
        this.#cluster = new ManualCluster(members.split(" ").map(Number), options, this.#observer);
      },
      join: () => void cluster.start(id, emptyDisk([])),
      campaign: () => this.#printResult(cluster.step(id, { kind: "campaign" })),
      tick: () => cluster.tick(id, Number.isNaN(second) ? 1 : second),
      propose: () => this.#printResult(cluster.propose(id, words.slice(1).join(" "))),
      read: () => this.#printResult(cluster.step(id, { kind: "read", id: second })),
      transfer: () => this.#printResult(cluster.step(id, { kind: "transfer", to: second })),
      change: () =>
        this.#printResult(cluster.step(id, { kind: "change", change: parseChange(words) })),
      lost: () => this.#printResult(cluster.step(id, { kind: "connectionLost", member: second })),
      deliver: () => this.#reportIfEmpty(cluster.deliver(parseFilter(words))),
      drop: () => this.#reportIfEmpty(cluster.take(parseFilter(words))),
      repeat: () => {
        const taken = cluster.take(parseFilter(words));
        for (const message of [...taken, ...taken]) cluster.deliverDirectly(message);
      },
      flush: () => (words[0] === "all" ? cluster.flushAll() : cluster.flush(id)),
      settle: () => this.#settle(),
      cut: () => cluster.cut(id, second),
      isolate: () => cluster.isolate(id),
      heal: () => cluster.heal(),
      crash: () => cluster.member(id).crash(Number.isNaN(second) ? 0 : second),
      restart: () => cluster.member(id).restart(),
      snapshot: () => {
        cluster.member(id).snapshot(Number.isNaN(second) ? 0 : second);
        cluster.collect();
      },
      state: () => this.#state(words.map(Number)),
    };
    const act = acts[name];
    if (act === undefined) throw new Error(`unknown trace command ${name}`);
    act();
  }

  /** Runs the cluster until it is idle, and prints the messages of each round. */
  #settle(): void {
    const cluster = this.#cluster;
    for (let rounds = 0; rounds < 100; rounds++) {
      cluster.flushAll();
      const delivered = cluster.wire.slice();
      for (const message of delivered) {
        if (!this.#printed.has(message)) this.#lines.push(`  ${messageText(message)}`);
        this.#printed.add(message);
      }
      cluster.deliver();
      const isIdle = [...cluster.members.values()].every(
        (member) => !member.isUp || member.pending === undefined,
      );
      if (delivered.length === 0 && isIdle) return;
    }
    throw new Error("the cluster did not become idle");
  }

  #reportIfEmpty(messages: readonly Message[]): void {
    if (messages.length === 0) this.#lines.push("no such message");
  }

  #printResult(admitted: Admitted | undefined): void {
    if (admitted === undefined) return;
    if (admitted.ok) this.#lines.unshift(`admitted ${admitted.index}/${admitted.term}`);
    else this.#lines.unshift(`${admitted.failure.code}: ${admitted.failure.what}`);
  }

  #state(ids: readonly number[]): void {
    const shown = ids.length === 0 ? [...this.#cluster.members.keys()] : ids;
    for (const id of shown) {
      const { raft, isUp, state } = this.#cluster.member(id);
      if (!isUp) {
        this.#lines.push(`${id}: down`);
        continue;
      }
      const { log } = raft;
      const entries = log.slice(log.first, log.last, Infinity).map(entryText).join("").trim();
      const leader = raft.leader === NOBODY ? "nobody" : raft.leader;
      this.#lines.push(
        `${id}: ${raft.role} t${raft.term} vote ${raft.vote} leader ${leader} members ${configText(raft.config)}`,
        `   log ${log.first - 1}/${log.term(log.first - 1)} [${entries}] written ${log.written} commit ${log.commit} applied "${state}"`,
      );
      for (const [member, each] of raft.progress)
        this.#lines.push(
          `   ${member}: ${each.state} match ${each.match} next ${each.next} on the way ${each.sentMessages}`,
        );
    }
  }

  readonly #observer: Observer = {
    wrote: () => {},
    applied: (raft, entry) => this.#lines.push(`${raft.id} applies ${entryText(entry).trim()}`),
    roleChanged: (raft) => {
      const led = raft.role === "follower" && raft.leader !== NOBODY ? ` of ${raft.leader}` : "";
      this.#lines.push(`${raft.id} is ${raft.role}${led} in term ${raft.term}`);
    },
    readConfirmed: (member, { id, index }) =>
      this.#lines.push(`${member} confirms read ${id} at ${index}`),
  };
}

function parseFilter(words: readonly string[]): MessageFilter {
  const word = (name: string): string | undefined => {
    const at = words.indexOf(name);
    return at < 0 ? undefined : words[at + 1];
  };
  const number = (name: string): number | undefined => {
    const found = word(name);
    return found === undefined ? undefined : Number(found);
  };
  const kind = word("kind") as MessageBody["kind"] | undefined;
  return { from: number("from"), to: number("to"), kind };
}

function parseChange([, kind, member]: readonly string[]): Change {
  return { kind: kind as Change["kind"], member: Number(member) };
}

function configText(config: Configuration): string {
  const learners = config.learners.length === 0 ? "" : ` learning ${config.learners.join(" ")}`;
  return membersOf(config).length === 0 ? "none" : `${config.voters.join(" ")}${learners}`;
}
