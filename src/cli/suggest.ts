/**
 * Suggests corrections for misspelt keys, commands and error codes.
 *
 * Invariants:
 * - I1 The edit distance is at most a third of the suggestion's length. One edit is always allowed.
 * - I2 In a tie, the earlier candidate wins.
 *
 * Source: Damerau's edit distance, restricted to adjacent transpositions.
 */

/** Returns the entry of `known` that is closest to `word`, or undefined if none is close. */
export function suggest(word: string, known: readonly string[]): string | undefined {
  let best: string | undefined;
  let minEdits = Infinity;
  for (const candidate of known) {
    const edits = distance(word.toLowerCase(), candidate.toLowerCase());
    if (edits < minEdits && edits <= Math.max(1, Math.floor(candidate.length / 3))) {
      best = candidate;
      minEdits = edits;
    }
  }
  return best;
}

function distance(from: string, to: string): number {
  let beforePrevious: number[] = [];
  let previous = Array.from({ length: to.length + 1 }, (_, at) => at);
  for (let row = 1; row <= from.length; row++) {
    const current = [row];
    for (let column = 1; column <= to.length; column++) {
      const same = from[row - 1] === to[column - 1];
      let cost = Math.min(
        at(previous, column) + 1,
        at(current, column - 1) + 1,
        at(previous, column - 1) + (same ? 0 : 1),
      );
      const swapped = from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1];
      if (row > 1 && column > 1 && swapped)
        cost = Math.min(cost, at(beforePrevious, column - 2) + 1);
      current.push(cost);
    }
    beforePrevious = previous;
    previous = current;
  }
  return at(previous, to.length);
}

function at(row: readonly number[], column: number): number {
  return row[column] ?? Infinity;
}
