/**
 * Proof of stake with Casper's finality rule. A hash picks the leader of each slot in proportion to
 * its stake. The leader extends the highest justified block. The validators vote for the link from
 * that source to the new target, and send their votes to the next leader.
 *
 * A link with 2/3 of the stake from a justified source justifies its target. If the target is in the
 * very next slot, the source is final. Any two such quorums share 1/3 of the stake. So if conflicting
 * blocks are final, the votes prove that 1/3 of the stake broke a slashing rule (theorem 1).
 *
 * Each block is a checkpoint, and is named by the slots of its chain: 0.1.3 is the child of 0.1 in
 * slot 3. Votes count as signed. Not implemented: rewards, and changes of stake.
 */
import { mix } from "../../structures/hash.ts";
import { type Algorithm, formatNames } from "../algorithm.ts";
import { note, send, setTimer, type Effects, type Self, type View } from "../protocol.ts";

const GENESIS = "0";
const SLOT_MS = 25;
/** Stands for the shared random number that a real chain draws from its blocks. */
const BEACON = 344;

/** For each target block, the validators that voted for the link from its parent to it. */
type Votes = Map<string, readonly number[]>;

interface State {
  readonly all: readonly number[];
  /** The next slot that this node leads. 0 until it has started. */
  slot: number;
  votes: Votes;
  /** In the order of their slots. */
  justified: string[];
  final: string[];
}

/** Each message carries all the votes that its sender knows. */
type Message = { kind: "block" | "vote"; block: string; votes: Votes };

export const proofOfStake: Algorithm<State, Message> = {
  name: "proof-of-stake",
  title: "Proof of stake with finality",
  source: 'Buterin and Griffith, "Casper the Friendly Finality Gadget" (2017), §2',
  invariant: "No two conflicting blocks are final.",
  safeguard: {
    text: "A validator never votes twice in a slot, or for a link around or within its own.",
  },
  scenario: {
    seed: 196,
    safe: "A block is named by the slots of its chain. The leader n1 lies, and starts a fork at block 0. A vote for it would surround an earlier vote, so the validators refuse.",
    unsafe:
      "Voting costs nothing, so the validators vote on both forks. Both get a final block, and the votes prove who broke the rules.",
  },
  nodes: 4,
  faults: ["byzantine", "loss", "duplicate", "reorder", "partition", "crash", "omission"],
  bounds: { timersMax: 2, faultsMax: 1 },
  endless: true,
  commands: (all) => all.map((node) => ({ node, name: "start" })),
  init: ({ all }) => ({ all, slot: 0, votes: new Map(), justified: [GENESIS], final: [] }),

  *step(state, input, self) {
    const { id, all, safe } = self;
    const { votes } = state;
    if (input.kind === "timer")
      yield send(all, { kind: "block", block: `${state.justified.at(-1)}.${state.slot}`, votes });
    if (input.kind === "timer" || (input.kind === "command" && state.slot === 0)) {
      const last = state.slot;
      do state.slot++;
      while (leaderOf(state.slot, all) !== id);
      yield setTimer(`leads slot ${state.slot}`, (state.slot - last) * SLOT_MS);
    }
    if (!("votes" in input)) return;
    yield* learn(state, input.votes, self);
    const { kind, block } = input;
    if (kind !== "block" || !state.justified.includes(parentOf(block))) return;
    const own = targetsOf(id, votes);
    if (own.includes(block)) return;
    if (safe && own.some((other) => isSlashable(block, other))) {
      yield note("refuses: slashable");
      return;
    }
    merge(votes, new Map([[block, [id]]]));
    yield send(leaderOf(slotOf(block) + 1, all), { kind: "vote", block, votes });
  },

  violation(view) {
    const found = findConflict(view);
    if (found === undefined) return undefined;
    return `Both ${found.blocks.join(" and ")} are final. ${formatNames(found.slashable.map((id) => ({ id })))} can be slashed: ${Math.round(100 * found.share)} % of the stake.`;
  },
  goal: ({ alive }) => alive.every(({ final }) => final.some((block) => slotOf(block) >= 3)),
  lies: (message) =>
    message.kind === "block" ? [{ ...message, block: `${GENESIS}.${slotOf(message.block)}` }] : [],
  label: ({ kind, block }) => `${kind} ${block}`,
};

/** Odd validators have 30 coins, and even ones 20. */
export function stakeOf(ids: readonly number[]): number {
  return ids.reduce((sum, id) => sum + (id % 2 === 1 ? 30 : 20), 0);
}

export function leaderOf(slot: number, all: readonly number[]): number {
  let coin = (mix(BEACON + slot) >>> 0) % stakeOf(all);
  return all.findIndex((id) => (coin -= stakeOf([id])) < 0) + 1;
}

function* learn(state: State, votes: Votes, { all }: Self): Effects<Message> {
  merge(state.votes, votes);
  state.justified = [GENESIS];
  for (const [target, voters] of [...state.votes].sort(([a], [b]) => slotOf(a) - slotOf(b))) {
    const source = parentOf(target);
    if (3 * stakeOf(voters) < 2 * stakeOf(all) || !state.justified.includes(source)) continue;
    state.justified.push(target);
    const isNext = slotOf(target) === slotOf(source) + 1;
    if (!isNext || source === GENESIS || state.final.includes(source)) continue;
    state.final.push(source);
    yield note(`${source} is final`);
  }
}

/** Finds two final blocks on different forks, and the validators that the known votes convict. */
export function findConflict({
  states,
}: View<State>): { blocks: string[]; slashable: number[]; share: number } | undefined {
  const final = [...new Set(states.flatMap((state) => state.final))].sort(
    (a, b) => a.length - b.length,
  );
  const at = final.findIndex(
    (block, index) => index > 0 && !block.startsWith(`${final[index - 1]}.`),
  );
  if (at < 0) return undefined;
  const votes = states.reduce<Votes>((known, state) => merge(known, state.votes), new Map());
  const all = states[0]?.all ?? [];
  const slashable = all.filter((id) =>
    targetsOf(id, votes).some((a, _, own) => own.some((b) => isSlashable(a, b))),
  );
  return {
    blocks: final.slice(at - 1, at + 1),
    slashable,
    share: stakeOf(slashable) / stakeOf(all),
  };
}

/** The two slashing rules: two targets in one slot, or one link strictly within the other. */
function isSlashable(a: string, b: string): boolean {
  const targets = slotOf(a) - slotOf(b);
  return a !== b && (targets === 0 || targets * (slotOf(parentOf(a)) - slotOf(parentOf(b))) < 0);
}

function merge(known: Votes, votes: Votes): Votes {
  for (const [target, voters] of votes) {
    const before = known.get(target) ?? [];
    known.set(target, [...before, ...voters.filter((id) => !before.includes(id))]);
  }
  return known;
}

function targetsOf(id: number, votes: Votes): readonly string[] {
  return [...votes].filter(([, voters]) => voters.includes(id)).map(([target]) => target);
}

function slotOf(block: string): number {
  return Number(block.slice(block.lastIndexOf(".") + 1));
}

function parentOf(block: string): string {
  return block.slice(0, block.lastIndexOf("."));
}
