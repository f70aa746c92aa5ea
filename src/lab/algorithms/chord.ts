/**
 * Chord finds the owner of a key in O(log n) hops, although each node knows only O(log n) others.
 * Nodes and keys have positions on a ring, and a key belongs to the first node at or after it.
 *
 * A node's fingers are the owners of the positions 1, 2, 4, 8 and so on after its own. A lookup
 * goes to the last finger before the key, which at least halves the distance. Fingers may be out of
 * date, so they only shorten the way. The answer comes from the node just before the key.
 *
 * Deviations: the nodes are evenly spaced. One further node joins, and its predecessor links it in
 * at once. Periodic stabilisation, the repair of fingers and successor lists are left out, so a
 * crash breaks the ring.
 */
import { must } from "../../base/assert.ts";
import type { Algorithm } from "../algorithm.ts";
import { note, record, send, type Effects, type Self } from "../protocol.ts";

const RING_SIZE = 256;
const NEWCOMER_POSITION = RING_SIZE - 1;

/** What a node knows of the ring. All numbers are positions. */
export interface Routes {
  readonly position: number;
  successor: number;
  /** `fingers[i]` was the owner of `position + 2^i` when this table was made. */
  readonly fingers: readonly number[];
}

type Lookup = { kind: "lookup"; key: number; asker: number; request: number };
type Message =
  | Lookup
  | { kind: "found"; request: number; owner: number }
  | { kind: "join" }
  | { kind: "welcome"; successor: number };

interface State extends Routes {
  /** The lookups that this node began. */
  readonly lookups: { readonly key: number; owner: number | undefined }[];
  /** Only the newcomer is ever outside the ring. */
  phase: "outside" | "joining" | "member";
  /** The lookups that reached the newcomer before its welcome did. */
  readonly held: Lookup[];
}

/** Returns the first of the ascending `positions` at or after `key`, going round the ring. */
export function ownerOf(positions: readonly number[], key: number): number {
  return must(positions.find((position) => position >= key) ?? positions[0], "a ring has a node");
}

/** Returns the node to ask next. Returns undefined if the successor owns `key`. */
export function nextHop(routes: Routes, key: number, ringSize: number): number | undefined {
  const distance = (to: number): number => (to - routes.position + ringSize) % ringSize || ringSize;
  return [routes.successor, ...routes.fingers].findLast((node) => distance(node) < distance(key));
}

function positionsOf(nodes: number): number[] {
  return Array.from({ length: nodes }, (_, at) => Math.floor((at * RING_SIZE) / nodes));
}

function idAt(position: number, { all }: Self): number {
  return [...positionsOf(all.length), NEWCOMER_POSITION].indexOf(position) + 1;
}

export const chord: Algorithm<State, Message> = {
  name: "chord",
  title: "Chord lookup",
  source:
    'Stoica, Morris, Karger, Kaashoek and Balakrishnan, "Chord: A Scalable Peer-to-peer Lookup Service for Internet Applications" (2001)',
  invariant: "A lookup returns a node that owned the key at some time during the lookup.",
  safeguard: { text: "Only the node just before the key answers. Fingers only shorten the way." },
  scenario: {
    seed: 1,
    safe: "A new node joins at position 255, after n6. Then n2 looks up key 240. The lookup goes on to n6, which knows its new successor.",
    unsafe:
      "n5 answers from a finger that is older than the join. It names n1 at position 0, which no longer owns key 240.",
  },
  nodes: 6,
  outsiders: ["new"],
  faults: ["pause", "reorder", "duplicate"],
  commands: (all) => [
    { node: all.length + 1, name: "join" },
    { node: 2, name: "look up", value: "240", atMs: 20, jitterMs: 30 },
  ],
  init({ id, all }) {
    const positions = positionsOf(all.length);
    const position = positions[id - 1] ?? NEWCOMER_POSITION;
    const phase = position === NEWCOMER_POSITION ? "outside" : "member";
    const fingers = Array.from({ length: phase === "member" ? Math.log2(RING_SIZE) : 0 }, (_, i) =>
      ownerOf(positions, (position + 2 ** i) % RING_SIZE),
    );
    return { position, successor: fingers[0] ?? position, fingers, phase, lookups: [], held: [] };
  },

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        if (input.name === "look up") {
          const key = Number(input.value) % RING_SIZE;
          const request = state.lookups.push({ key, owner: undefined }) - 1;
          yield record("begin", request);
          yield* route(state, { kind: "lookup", key, asker: self.id, request }, self);
        } else if (state.phase === "outside") {
          state.phase = "joining";
          yield send(1, { kind: "join" });
        }
        break;
      case "lookup": {
        const { kind, key, asker, request } = input;
        if (state.phase === "member") yield* route(state, { kind, key, asker, request }, self);
        else state.held.push({ kind, key, asker, request });
        break;
      }
      case "found":
        must(state.lookups[input.request], "this node asked").owner = input.owner;
        yield note(`finds the owner at ${input.owner}`);
        break;
      case "join":
        yield* join(state, self);
        break;
      case "welcome":
        state.successor = input.successor;
        state.phase = "member";
        for (const lookup of state.held.splice(0)) yield* route(state, lookup, self);
        break;
      default:
    }
  },

  violation({ states, history }) {
    const before = positionsOf(states.length - 1);
    let hasJoined = false;
    for (const { node, event, value } of history) {
      hasJoined ||= event === "joined";
      const lookup = event === "begin" ? states[node - 1]?.lookups[value] : undefined;
      if (lookup?.owner === undefined) continue;
      const owner = ownerOf([...before, NEWCOMER_POSITION], lookup.key);
      if (lookup.owner !== owner && (hasJoined || lookup.owner !== ownerOf(before, lookup.key)))
        return `n${node} found key ${lookup.key} at position ${lookup.owner}, but its owner is at ${owner}.`;
    }
    return undefined;
  },
  goal: ({ states }) =>
    states.every(
      ({ phase, lookups }) =>
        phase !== "joining" && lookups.every(({ owner }) => owner !== undefined),
    ),
  label(message) {
    if (message.kind === "lookup") return `lookup ${message.key}`;
    return message.kind === "found" ? `found ${message.owner}` : message.kind;
  },
};

function* route(state: State, lookup: Lookup, self: Self): Effects<Message> {
  const { key, asker, request } = lookup;
  const next = nextHop(state, key, RING_SIZE);
  const owner = next === undefined ? state.successor : self.safe ? undefined : guess(state, key);
  if (owner !== undefined) yield send(asker, { kind: "found", request, owner });
  else if (next !== undefined) yield send(idAt(next, self), lookup);
}

/** Returns a finger that owned `key` when the table was made, if there is one. */
function guess({ position, fingers }: Routes, key: number): number | undefined {
  const distance = (to: number): number => (to - position + RING_SIZE) % RING_SIZE;
  return fingers.find((node, i) => 2 ** i <= distance(key) && distance(key) <= distance(node));
}

/** Routes a join like a lookup of the newcomer's position. Its predecessor links it in. */
function* join(state: State, self: Self): Effects<Message> {
  const next = nextHop(state, NEWCOMER_POSITION, RING_SIZE);
  if (next !== undefined) yield send(idAt(next, self), { kind: "join" });
  else if (state.successor !== NEWCOMER_POSITION) {
    yield send(idAt(NEWCOMER_POSITION, self), { kind: "welcome", successor: state.successor });
    state.successor = NEWCOMER_POSITION;
    yield record("joined");
    yield note("links the new node in");
  }
}
