/**
 * Dynamo's writes, for one shopping cart. Nodes 1 to 3 own the cart. The other nodes are fallbacks.
 *
 * An owner adds an item to the cart that it has, and sends the new version to the other owners. The
 * write is acknowledged when two nodes have it. If an owner is silent, a fallback takes its place
 * and keeps a hint, which it hands to that owner later. The whole state is on disk.
 *
 * A version vector tells a replaced version from a concurrent one. Concurrent versions stay side by
 * side as siblings, and the cart is their union.
 */
import type { Algorithm } from "../algorithm.ts";
import { clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const N = 3;
const W = 2;
const RESEND_MS = 40;

interface Version {
  readonly node: number;
  readonly counter: number;
  readonly items: readonly string[];
}
interface Cart {
  /** The highest counter that this copy has seen of each owner. */
  readonly seen: readonly number[];
  readonly versions: readonly Version[];
}
type Message =
  | { kind: "store"; cart: Cart; round: number; hints: number[] }
  | { kind: "ack"; round: number };

interface State {
  cart: Cart;
  /** Counts the changes that this node has to pass on. Acknowledgements of earlier ones are ignored. */
  round: number;
  /** The owners that have not acknowledged this round. */
  missing: Set<number>;
  /** The nodes that have acknowledged this round. */
  stored: Set<number>;
  /** The items that were added here, before and after the client got its acknowledgement. */
  waiting: string[];
  acknowledged: string[];
}

const EMPTY: Cart = { seen: [0, 0, 0], versions: [] };

export const dynamo: Algorithm<State, Message> = {
  name: "dynamo",
  title: "Dynamo",
  source: 'DeCandia et al., "Dynamo: Amazon\'s Highly Available Key-value Store" (2007)',
  invariant: "Every acknowledged item is in the cart of at least two nodes.",
  safeguard: { text: "Concurrent versions are all kept. Without it, the last writer wins." },
  scenario: {
    seed: 780,
    safe: "A partition hides the write of n3 from n1, which writes too. The fallback n4 keeps a hint for the silent owners, and hands it on. Every owner ends with both versions as siblings.",
    unsafe: "The version of n3 counts as the later one. It erases A, which n1 has acknowledged.",
  },
  nodes: 4,
  faults: ["loss", "duplicate", "reorder", "partition", "restart", "pause", "omission"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: () => [
    { node: 1, name: "add", value: "A", jitterMs: 20 },
    { node: N, name: "add", value: "B", jitterMs: 20 },
  ],
  init: () => ({
    cart: EMPTY,
    round: 0,
    missing: new Set(),
    stored: new Set(),
    waiting: [],
    acknowledged: [],
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        state.cart = withItem(state.cart, input.value, self.id);
        state.waiting.push(input.value);
        yield* passOn(state, self.others.slice(0, N - 1));
        break;
      case "store": {
        const before = state.cart.versions.length;
        state.cart = self.safe ? merge(state.cart, input.cart) : lastOf(state.cart, input.cart);
        if (state.cart.versions.length > Math.max(before, 1))
          yield note(`keeps siblings ${format(state.cart)}`);
        yield send(input.from, { kind: "ack", round: input.round });
        if (input.hints.length === 0) break;
        yield note(`keeps a hint for ${input.hints.map((id) => `n${id}`).join(", ")}`);
        yield* passOn(state, input.hints);
        break;
      }
      case "ack":
        if (input.round === state.round) yield* countCopy(state, input.from, self);
        break;
      case "timer":
      case "restart":
        // A sloppy quorum: a write that still waits goes to the first fallback too.
        if (state.waiting.length > 0 && self.all.length > N)
          yield send(N + 1, store(state, [...state.missing]));
        yield* transmit(state);
        break;
      default:
    }
  },

  violation({ states }) {
    for (const item of states.flatMap(({ acknowledged }) => acknowledged)) {
      const copies = states.filter(({ cart }) => itemsOf(cart).includes(item)).length;
      if (copies < W) return `${item} was acknowledged, but only ${copies} of ${W} copies remain.`;
    }
    return undefined;
  },
  goal: ({ states }) =>
    states.every(({ waiting, missing }) => waiting.length === 0 && missing.size === 0),
  label: (message) => (message.kind === "store" ? `store ${format(message.cart)}` : "ack"),
};

function* passOn(state: State, owners: readonly number[]): Effects<Message> {
  state.round++;
  state.stored.clear();
  for (const id of owners) state.missing.add(id);
  yield* transmit(state);
}

function* transmit(state: State): Effects<Message> {
  if (state.missing.size === 0) return;
  yield send([...state.missing], store(state, []));
  yield setTimer("resend", RESEND_MS);
}

function* countCopy(state: State, from: number, self: Self): Effects<Message> {
  state.missing.delete(from);
  if (state.stored.add(from).size + 1 >= W)
    for (const item of state.waiting.splice(0)) {
      state.acknowledged.push(item);
      yield note(`acknowledges ${item}`);
    }
  if (state.missing.size > 0) return;
  yield clearTimer("resend");
  if (self.id <= N) return;
  state.cart = EMPTY;
  yield note("drops its hint");
}

function store({ cart, round }: State, hints: number[]): Message {
  return { kind: "store", cart, round, hints };
}

/** Returns a cart with one new version, which replaces all versions that `node` has. */
function withItem(cart: Cart, item: string, node: number): Cart {
  const counter = Math.max(...cart.seen) + 1;
  const version = { node, counter, items: [...itemsOf(cart), item] };
  return { seen: cart.seen.with(node - 1, counter), versions: [version] };
}

/** Drops a version only if the other copy has seen it and no longer has it. */
function merge(a: Cart, b: Cart): Cart {
  const isNewTo = ({ seen }: Cart, { node, counter }: Version): boolean =>
    counter > (seen[node - 1] ?? 0);
  const isInB = (version: Version): boolean =>
    b.versions.some((each) => byCounter(each, version) === 0);
  const versions = [
    ...a.versions.filter((each) => isNewTo(b, each) || isInB(each)),
    ...b.versions.filter((each) => isNewTo(a, each)),
  ].sort(byCounter);
  return { seen: a.seen.map((counter, at) => Math.max(counter, b.seen[at] ?? 0)), versions };
}

function lastOf(a: Cart, b: Cart): Cart {
  const { seen, versions } = merge(a, b);
  return { seen, versions: versions.slice(-1) };
}

function byCounter(a: Version, b: Version): number {
  return a.counter - b.counter || a.node - b.node;
}

function itemsOf({ versions }: Cart): string[] {
  return [...new Set(versions.flatMap(({ items }) => items))].sort();
}

function format({ versions }: Cart): string {
  return versions.map(({ items }) => items.join("+")).join(" | ");
}
