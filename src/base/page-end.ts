/** Returns the end of the page that begins at `start`. An item above `most.size` gets a page of its own. */
export function pageEnd<T>(
  items: readonly T[],
  start: number,
  most: { readonly count: number; readonly size: number },
  sizeOf: (item: T) => number,
): number {
  let size = 0;
  const page = items.slice(start, start + most.count);
  const over = page.findIndex((item) => (size += sizeOf(item)) > most.size);
  return start + (over < 0 ? page.length : Math.max(1, over));
}
