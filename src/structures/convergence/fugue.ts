/**
 * The order of a sequence's elements. Each element is a left or a right child of another. The order
 * is: the subtrees of the left children, the element, the subtrees of the right children. Of two
 * siblings, the one with the lower dot is nearer to the parent. What one replica types at one
 * place, forwards or backwards, is one subtree. So it does not interleave with what another replica
 * types there.
 *
 * The tree is never walked, because it is as deep as the longest run of typing. A list keeps the
 * order instead. It has a mark at the far edge of each subtree, where the next sibling goes.
 *
 * A node stands for a part of a run. Only its first element has left children, and only its last has
 * right children outside the node. So a node is split when an element gets a child in the middle.
 *
 * Invariants:
 * - I1 The order depends only on the set of elements, not on the order in which they arrived.
 * - I2 An element is in the list if and only if all its ancestors have arrived.
 *
 * Source: Weidner and Kleppmann, "The Art of the Fugue: Minimizing Interleaving in Collaborative
 * Text Editing" (2023), Algorithm 1. This is Fugue, not FugueMax.
 */
import { must } from "../../base/assert.ts";
import { CountedList, Entry } from "./counted-list.ts";
import { DotMap, type Dot, type Span } from "./dots.ts";
import type { Element, Item } from "./elements.ts";
import { Run, SpanMap } from "./runs.ts";

class Node implements Span {
  readonly run: Run;
  readonly counter: number;
  length: number;
  readonly entry: Entry<Node>;
  /** Before the subtree of a left child, and after the subtree of a right child. */
  readonly edge: Entry<Node> = new Entry();
  /** The children of each side, the nearest first. */
  left: Node[] | undefined;
  right: Node[] | undefined;

  constructor(run: Run, counter: number, length: number) {
    this.run = run;
    this.counter = counter;
    this.length = length;
    this.entry = new Entry<Node>(this, this.countVisible(0));
  }

  get replica(): string {
    return this.run.replica;
  }

  itemAt(offset: number): Item | undefined {
    return this.run.items[this.counter - this.run.counter + offset];
  }

  countVisible(fromOffset: number): number {
    let count = 0;
    for (let at = fromOffset; at < this.length; at++) if (this.itemAt(at) !== undefined) count++;
    return count;
  }

  /** Returns the offset of the visible item `index`. */
  offsetOf(index: number): number {
    if (this.entry.weight === this.length) return index;
    let at = 0;
    while (at < this.length && (this.itemAt(at) === undefined || index-- > 0)) at++;
    return at;
  }

  dotAt(offset: number): Dot {
    return { replica: this.replica, counter: this.counter + offset };
  }
}

const ROOT = new Run({ replica: "", counter: 0, parent: undefined, side: "right" }, [undefined]);

export class FugueTree {
  readonly #root = new Node(ROOT, 0, 1);
  readonly #list = new CountedList(this.#root.entry);
  readonly #nodes = new SpanMap<Node>();
  /** The runs that wait for a parent, under the dot of that parent. */
  readonly #orphans = new DotMap<Dot & { readonly children: Run[] }>();

  get length(): number {
    return this.#list.visible;
  }

  at(index: number): Dot {
    const [node, offset] = this.#find(index);
    return node.dotAt(offset);
  }

  items(): Item[] {
    const items: Item[] = [];
    for (const node of this.#list.toArray())
      for (let at = 0; at < node.length; at++) {
        const item = node.itemAt(at);
        if (item !== undefined) items.push(item);
      }
    return items;
  }

  /** Returns the place in the tree for a new element at `index`. */
  placeFor(index: number): Pick<Element, "parent" | "side"> {
    const [node, offset] = index === 0 ? [this.#root, 0] : this.#find(index - 1);
    // The next element, deleted or not, is the leftmost on the right, so it has no left child.
    if (offset + 1 < node.length) return { parent: node.dotAt(offset + 1), side: "left" };
    if (node.right !== undefined)
      return { parent: this.#list.after(node.entry).dotAt(0), side: "left" };
    return { parent: node === this.#root ? undefined : node.dotAt(offset), side: "right" };
  }

  /** Adds a run, or its elements from `first` on if the run has grown by those. */
  add(run: Run, first: number = run.counter): void {
    const { parent } = run;
    if (parent !== undefined && this.#nodes.get(parent) === undefined) {
      if (first > run.counter) return;
      const orphans = this.#orphans.get(parent);
      if (orphans === undefined) this.#orphans.add({ ...parent, children: [run] });
      else orphans.children.push(run);
      return;
    }
    const ready = [run];
    for (const next of ready) {
      const [from, end] = [next === run ? first : next.counter, next.counter + next.length];
      this.#attach(next, from, end - from);
      for (let counter = from; counter < end && this.#orphans.size > 0; counter++) {
        const dot = { replica: next.replica, counter };
        for (const child of this.#orphans.get(dot)?.children ?? []) ready.push(child);
        this.#orphans.delete(dot);
      }
    }
  }

  /** Call it when the item of `dot` has been removed from its run. */
  hide(dot: Dot): void {
    const node = this.#nodes.get(dot);
    if (node !== undefined) this.#list.addWeight(node.entry, -1);
  }

  #find(index: number): [Node, number] {
    const [node, within] = this.#list.visibleAt(index);
    return [node, node.offsetOf(within)];
  }

  #attach(run: Run, first: number, length: number): void {
    const { parent: dot, side } = run.element(first);
    const parent = dot === undefined ? this.#root : this.#nodeEndingAt(dot, side);
    if (first > run.counter && parent.right === undefined) {
      parent.length += length;
      this.#list.addWeight(parent.entry, parent.countVisible(parent.length - length));
      return;
    }
    const node = new Node(run, first, length);
    const siblings = parent[side] ?? [];
    const at = countBefore(siblings, node);
    this.#list.insert(node.entry, side, siblings[at - 1]?.edge ?? parent.entry);
    this.#list.insert(node.edge, side, node.entry);
    // An array literal has no spare capacity, and most nodes have one child.
    if (siblings.length === 0) parent[side] = [node];
    else siblings.splice(at, 0, node);
    this.#nodes.add(node);
  }

  /** Returns a node that has `dot` at its left or right end. It splits a node if it must. */
  #nodeEndingAt(dot: Dot, side: Element["side"]): Node {
    const head = must(this.#nodes.get(dot), "I2");
    const kept = dot.counter - head.counter + (side === "right" ? 1 : 0);
    if (kept === 0 || kept === head.length) return head;
    const tail = new Node(head.run, head.counter + kept, head.length - kept);
    head.length = kept;
    [head.right, tail.right] = [[tail], head.right];
    this.#list.addWeight(head.entry, -tail.entry.weight);
    this.#list.insert(tail.entry, "right", head.entry);
    this.#list.insert(tail.edge, "right", tail.right?.at(-1)?.edge ?? tail.entry);
    this.#nodes.add(tail);
    return side === "right" ? head : tail;
  }
}

/** Returns how many of the sorted `dots` are lower than `dot`. */
function countBefore(dots: readonly Dot[], dot: Dot): number {
  let [low, high] = [0, dots.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const { replica, counter } = must(dots[middle], "it is below the length");
    if (replica === dot.replica ? counter < dot.counter : replica < dot.replica) low = middle + 1;
    else high = middle;
  }
  return low;
}
