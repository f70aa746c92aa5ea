/**
 * Proof of work against a double spend. A block is valid if its hash meets a target, so a miner finds
 * blocks in proportion to its hash rate. Each node follows the longest valid chain.
 *
 * Node 1 is an attacker with 30 % of the hash rate. It pays the merchant, and the honest miners put
 * the payment in their first block. It secretly mines a chain without the payment. If that chain is
 * longer after the merchant has shipped, the attacker publishes it.
 *
 * No block is ever final. Each confirmation only lowers the attacker's chance, so some seeds violate
 * the invariant even with the safeguard. The hash is a fast one of 32 bits, not a secure one.
 */
import { mix } from "../../structures/hash.ts";
import type { Algorithm } from "../algorithm.ts";
import { choose, clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const ATTACKER = 1;
export const ATTACKER_SHARE = 0.3;
/** The block with the payment counts as the first confirmation. */
export const CONFIRMATIONS = { safe: 5, unsafe: 1 } as const;
/** The attacker gives up when it is this many blocks behind. Its chance is then below 0.3 %. */
const DEFICIT_MAX = 6;
/** One hash in this many meets the target. */
const DIFFICULTY = 256;
/** All miners together try one hash in this time, so a block takes about half a second. */
const HASH_MS = 2;

interface Block {
  readonly miner: number;
  readonly nonce: number;
}

interface State {
  /** The longest published chain that this node knows. */
  chain: readonly Block[];
  /** The chain that this miner will have when its timer fires. */
  next: readonly Block[];
  firstNonce: number | undefined;
  /** At the attacker: its own chain, while the attack lasts. */
  secret: readonly Block[] | undefined;
  hasShipped: boolean;
}

type Message = { kind: "payment" | "goods" } | { kind: "chain"; blocks: readonly Block[] };

export const proofOfWork: Algorithm<State, Message> = {
  name: "proof-of-work",
  title: "Proof of work against a double spend",
  source: 'Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System" (2008), §4, §5 and §11',
  invariant:
    "A payment that the merchant has accepted stays in the longest chain. This is only probable.",
  safeguard: { text: "The merchant waits for five confirmations, not one." },
  scenario: {
    seed: 213,
    safe: "The attacker n1 is lucky at first, but the merchant waits. By the fifth block the honest miners lead, and n1 gives up.",
    unsafe:
      "The merchant ships after one block. n1 publishes a longer chain without the payment, and keeps both the goods and the coin.",
  },
  outsiders: ["merchant"],
  timing: "synchronous",
  faults: ["duplicate", "reorder"],
  faultsMs: 8_000,
  endless: true,
  commands: () => [{ node: ATTACKER, name: "pay" }],
  init: ({ id }) => ({
    chain: [],
    next: [],
    firstNonce: undefined,
    secret: id === ATTACKER ? [] : undefined,
    hasShipped: false,
  }),

  *step(state, input, self) {
    const merchant = self.all.length + 1;
    if (input.kind === "command") yield send(self.all, { kind: "payment" });
    if (input.kind === "payment" && state.firstNonce === undefined) yield choose(10_000);
    if (input.kind === "goods") state.hasShipped = true;
    if (input.kind === "choice") {
      state.firstNonce = input.value * 100_000;
      yield* mine(state, self);
    }
    if (input.kind === "timer") {
      yield note(`mines ${state.secret ? "secret " : ""}block ${state.next.length}`);
      if (state.secret) state.secret = state.next;
      else {
        state.chain = state.next;
        yield send([...self.others, merchant], { kind: "chain", blocks: state.chain });
      }
      yield* mine(state, self);
    }
    if (
      input.kind === "chain" &&
      input.blocks.length > state.chain.length &&
      isValid(input.blocks)
    ) {
      state.chain = input.blocks;
      if (self.id === merchant) yield* ship(state, self);
      else if (self.id !== ATTACKER) yield* mine(state, self);
    }
    yield* attack(state, self);
  },

  violation({ states }) {
    const merchant = states.at(-1);
    if (!merchant?.hasShipped || hasPayment(merchant.chain)) return undefined;
    return "The merchant has shipped, but the longest chain no longer has the payment.";
  },
  goal: ({ states: [attacker] }) =>
    attacker?.secret === undefined && hasPayment(attacker?.chain ?? []),
  label: (message) =>
    message.kind === "chain"
      ? `chain of ${message.blocks.length}${hasPayment(message.blocks) ? "" : ", unpaid"}`
      : message.kind,
};

/** Searches for the next block now, and sets a timer for the time that the search would take. */
function* mine(state: State, { id, all }: Self): Effects<Message> {
  if (state.firstNonce === undefined) return;
  const chain = state.secret ?? state.chain;
  const parent = chain.reduce(hash, 0);
  let tries = 1;
  while (hash(parent, { miner: id, nonce: state.firstNonce + tries }) % DIFFICULTY !== 0) tries++;
  state.next = [...chain, { miner: id, nonce: state.firstNonce + tries }];
  const share = id === ATTACKER ? ATTACKER_SHARE : (1 - ATTACKER_SHARE) / (all.length - 1);
  yield setTimer("hash found", Math.round((tries * HASH_MS) / share));
}

function* ship(state: State, { safe }: Self): Effects<Message> {
  if (state.hasShipped || state.chain.length < CONFIRMATIONS[safe ? "safe" : "unsafe"]) return;
  state.hasShipped = true;
  yield note("ships");
  yield send(ATTACKER, { kind: "goods" });
}

function* attack(state: State, { all, others }: Self): Effects<Message> {
  const { secret, chain, hasShipped } = state;
  if (secret === undefined || !hasShipped) return;
  const lead = secret.length - chain.length;
  if (lead <= 0 && lead > -DEFICIT_MAX) return;
  state.secret = undefined;
  yield clearTimer("hash found");
  yield note(lead > 0 ? "publishes its chain" : "gives up");
  if (lead <= 0) return;
  state.chain = secret;
  yield send([...others, all.length + 1], { kind: "chain", blocks: secret });
}

function hash(parent: number, { miner, nonce }: Block): number {
  return mix(mix(parent + miner) ^ nonce) >>> 0;
}

function isValid(blocks: readonly Block[]): boolean {
  let parent = 0;
  return blocks.every((block) => (parent = hash(parent, block)) % DIFFICULTY === 0);
}

function hasPayment([first]: readonly Block[]): boolean {
  return first !== undefined && first.miner !== ATTACKER;
}
