/**
 * Preloaded into each Node process of a soak run, with `--expose-gc`. It answers every message of
 * the parent with the process's memory and CPU time.
 */
export interface Usage {
  /** The heap and the buffers that survive a garbage collection. */
  readonly liveBytes: number;
  readonly residentBytes: number;
  readonly cpuMs: number;
}

process.on("message", () => {
  globalThis.gc?.();
  const { heapUsed, external, rss } = process.memoryUsage();
  const { user, system } = process.cpuUsage();
  const usage: Usage = {
    liveBytes: heapUsed + external,
    residentBytes: rss,
    cpuMs: (user + system) / 1_000,
  };
  process.send?.({ usage });
});
process.on("disconnect", () => process.exit(2));
