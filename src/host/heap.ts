/** Reports the heap limit, for components that size themselves as a fraction of it. */
import { getHeapStatistics } from "node:v8";

/**
 * Returns the maximum heap size, which depends on `--max-old-space-size` or the machine's memory.
 */
export function hostHeapBytes(): number {
  return getHeapStatistics().heap_size_limit;
}
