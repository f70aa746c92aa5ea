/**
 * A model checker that visits every state of a small model. The search is breadth-first, so it
 * finds a shortest counterexample.
 *
 * A model defines an initial state, the actions enabled in a state, and the result of each action.
 * `always` is called for every state and throws on a violation. Each `sometimes` predicate must
 * hold in at least one state, which shows that the check is not vacuous. States are deduplicated by
 * a string key.
 *
 * Sources: the API follows stateright. The search follows Holzmann, "The SPIN Model Checker"
 * (2003).
 */

export interface Model<S, A> {
  start(): S;
  actions(state: S): readonly A[];
  /** Returns the state after `action`, or undefined to prune the branch. Throws on a violation. */
  next(state: S, action: A): S | undefined;
  /** Returns a key that is equal for equivalent states. */
  key(state: S): string;
  always?(state: S): void;
  readonly sometimes?: Readonly<Record<string, (state: S) => boolean>> | undefined;
}

export interface Exploration<A> {
  /** The number of distinct states. */
  readonly states: number;
  /** The number of actions tried. */
  readonly steps: number;
  readonly depth: number;
  /** Whether every state was visited. False if a limit or a violation ended the search. */
  readonly isComplete: boolean;
  /** The first violation found, with a shortest path to it. */
  readonly violation: { readonly path: readonly A[]; readonly error: unknown } | undefined;
  /** For each `sometimes` predicate, whether it held in any state. */
  readonly reached: Readonly<Record<string, boolean>>;
}

interface Node<A> {
  readonly from: number;
  readonly action: A | undefined;
}

/**
 * Explores the model until it has visited every state, found a violation, or reached `statesMax`
 * states.
 */
export function explore<S, A>(model: Model<S, A>, statesMax: number): Exploration<A> {
  const seen = new Set<string>();
  const nodes: Node<A>[] = [];
  const reached = Object.fromEntries(
    Object.keys(model.sometimes ?? {}).map((name) => [name, false]),
  );
  let steps = 0;
  let depth = 0;
  let frontier: { readonly state: S; readonly node: number }[] = [];
  const end = (isComplete: boolean, violation: Exploration<A>["violation"]): Exploration<A> => ({
    states: nodes.length,
    steps,
    depth,
    isComplete,
    violation,
    reached,
  });
  /** Records and checks a new state. Returns false if the state was already visited. */
  const admit = (state: S, from: number, action: A | undefined): boolean => {
    const key = model.key(state);
    if (seen.has(key)) return false;
    seen.add(key);
    nodes.push({ from, action });
    model.always?.(state);
    for (const [name, holds] of Object.entries(model.sometimes ?? {}))
      if (reached[name] !== true && holds(state)) reached[name] = true;
    return true;
  };
  const first = model.start();
  admit(first, -1, undefined);
  frontier.push({ state: first, node: 0 });
  while (frontier.length > 0) {
    const coming: typeof frontier = [];
    for (const { state, node } of frontier) {
      for (const action of model.actions(state)) {
        steps++;
        try {
          const next = model.next(state, action);
          if (next !== undefined && admit(next, node, action))
            coming.push({ state: next, node: nodes.length - 1 });
        } catch (error) {
          return end(false, { path: [...pathTo(nodes, node), action], error });
        }
        if (nodes.length >= statesMax) return end(false, undefined);
      }
    }
    frontier = coming;
    if (coming.length > 0) depth++;
  }
  return end(true, undefined);
}

function pathTo<A>(nodes: readonly Node<A>[], node: number): readonly A[] {
  const path: A[] = [];
  for (let at = node; at > 0;) {
    const { from, action } = nodes[at] as Node<A>;
    path.push(action as A);
    at = from;
  }
  return path.reverse();
}
