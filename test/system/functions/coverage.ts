/**
 * Finds the functions that a call runs, with V8's precise coverage.
 *
 * - Coverage must start before the measured code is loaded. V8 does not count earlier functions reliably.
 * - A function counts if it ran nearly as often as the call. That leaves out heartbeats and sweeps.
 */
import { Session } from "node:inspector/promises";

/** Maps the path of each file to the names of its functions that ran. */
export type FunctionsByFile = ReadonlyMap<string, readonly string[]>;

const WARM_UP_CALLS = 100;
const CALLS = 100;
const RUNS_MIN = 90;

export async function startCoverage(): Promise<Session> {
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
  return session;
}

/** Makes one call at a time. Reports only the files below `folder`, which is a URL that ends with `/`. */
export async function functionsOf(
  session: Session,
  folder: string,
  call: () => Promise<unknown>,
): Promise<FunctionsByFile> {
  for (let made = 0; made < WARM_UP_CALLS; made++) await call();
  // Taking the coverage resets its counters.
  await session.post("Profiler.takePreciseCoverage");
  for (let made = 0; made < CALLS; made++) await call();
  const { result } = await session.post("Profiler.takePreciseCoverage");

  const byFile = new Map<string, string[]>();
  for (const { url, functions } of result) {
    if (!url.startsWith(folder)) continue;
    const names = functions
      .filter(({ ranges }) => (ranges[0]?.count ?? 0) >= RUNS_MIN)
      .map(({ functionName }) => functionName || "(anonymous)");
    if (names.length > 0) byFile.set(url.slice(folder.length).replace(/\.js$/, ".ts"), names);
  }
  return byFile;
}
