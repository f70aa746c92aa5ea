/** The load of `npm run slow-links`. All clients share one queue, and use the default options. */
import { randomUUID } from "node:crypto";
import { type Quorate, QuorateError } from "quorate";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const LOOPS = 2;

export const tally = {
  lost: [] as string[],
  repeated: 0,
  jobs: 0,
  completed: 0,
  calls: 0,
  timeouts: 0,
  errors: [] as string[],
  slowestMs: 0,
};
const started = new Set<string>();

function noteRun(id: string): void {
  if (started.has(id)) tally.repeated++;
  started.add(id);
}

type Work = (hold: { readonly signal: AbortSignal }) => Promise<never>;

/** Resolves when work that never ends has started. An abort of its signal counts as a loss. */
function holdForever(name: string, run: (work: Work) => Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    run(({ signal }) => {
      const noteLoss = (): void => void tally.lost.push(`${name}: ${String(signal.reason)}`);
      if (signal.aborted) noteLoss();
      else signal.addEventListener("abort", noteLoss);
      resolve();
      return new Promise(() => {});
    }).catch(reject);
  });
}

/** Each client takes one long job, provided that no short work has started yet. */
export async function startLongWork(q: Quorate, name: string): Promise<void> {
  const jobs = q.queue("jobs");
  await jobs.add(null, { timeoutMs: 60_000 });
  await Promise.all([
    holdForever(`lock of ${name}`, (work) => q.lock(name).run(work)),
    holdForever(`once of ${name}`, (work) => q.once("once", ONCE).run(name, work)),
    holdForever(`job of ${name}`, (work) => jobs.work((job) => (noteRun(job.id), work(job))).done),
  ]);
}

/** Returns undefined if the call throws. */
async function measure<T>(call: () => Promise<T>): Promise<T | undefined> {
  const beganMs = performance.now();
  try {
    return await call();
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    if (error.code === "TIMEOUT") tally.timeouts++;
    else tally.errors.push(error.code);
    return undefined;
  } finally {
    tally.calls++;
    tally.slowestMs = Math.max(tally.slowestMs, performance.now() - beganMs);
  }
}

async function repeat(call: (id: string) => Promise<unknown>): Promise<never> {
  for (;;) await measure(() => call(randomUUID()));
}

export function startShortWork(q: Quorate): void {
  const [jobs, once] = [q.queue("jobs"), q.once("once", ONCE)];
  jobs.work(({ id }) => (noteRun(id), void tally.jobs++), { concurrency: LOOPS });
  for (let loop = 0; loop < LOOPS; loop++) {
    void repeat(() => jobs.add(null));
    void repeat((id) => once.run(id, () => noteRun(id)));
  }
}

export async function claimAndComplete(q: Quorate): Promise<never> {
  const jobs = q.queue("jobs");
  for (;;) {
    const claimed = await measure(() => jobs.claim({ waitMs: 0 }));
    for (const { id, claimId } of claimed?.jobs ?? []) {
      noteRun(id);
      let result;
      while (result === undefined) result = await measure(() => jobs.complete(claimId));
      // A repeated `complete` does not find a job that the first one has ended.
      if (result.ok || result.reason === "not-found") tally.completed++;
      else tally.lost.push(`claim: ${result.why}`);
    }
  }
}
