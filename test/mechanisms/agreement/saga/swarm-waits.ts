/** The promises about the `wait` in a saga's explanation, and about its `slowMs`. */
import type { RunInfo, SagaExplanation } from "../../../../src/sdk/index.ts";
import { waitErrorMs } from "../../swarm/views.ts";
import type { World } from "../../swarm/world.ts";
import { SLOW_MS, type Workers } from "./swarm-workers.ts";

/** This needs only one read, so it holds while the runs go on. */
export function checkSlowness(world: World, { wait, trouble = "" }: SagaExplanation): void {
  const isShown = /the oldest step waits|has waited \S.* for the lock/.test(trouble);
  const { longestMs = 0, slowMs = SLOW_MS } = wait ?? {};
  world.check("slow-is-trouble", slowMs === SLOW_MS && isShown === longestMs > SLOW_MS, () =>
    JSON.stringify({ wait, trouble }),
  );
}

/** Call this only if the runs were the same before and after `explain`, which began at `beganAt`. */
export function checkWait(
  world: World,
  { all, runs }: Workers,
  infos: readonly RunInfo[],
  { wait }: SagaExplanation,
  beganAt: number,
): void {
  // HIS-5: a lost or released attempt makes a step due again, even if no handler saw it.
  const isCalm = all.every(({ disturbedAt, version }) => disturbedAt === Infinity && version === 0);
  const starts = infos.flatMap(({ id, input, why, steps }) =>
    steps.flatMap(({ name, kind, state, startedAt }) => {
      // HIS-26: "A run waits for a semantic lock since it first had to queue in its `lock` step".
      const isLocked =
        kind === "lock" &&
        state === "waiting" &&
        why.includes(", held by run") &&
        !why.includes(`held by run ${id} `);
      const hasRun = runs[input as number]?.calls.some(({ context }) => context.step === name);
      const isReady = isCalm && !hasRun && why.includes(`step ${name} waits for a worker`);
      if (isLocked) return Math.max(Number(startedAt), runs[input as number]?.namedLocksAt ?? 0);
      return isReady ? Number(startedAt) : [];
    }),
  );
  const open = infos.filter(({ endedAt }) => endedAt === undefined);
  const leastMs = beganAt - Math.min(beganAt, ...starts);
  const mostMs = world.now() - Math.min(world.now(), ...open.map((run) => Number(run.startedAt)));
  const [longestMs, errorMs] = [wait?.longestMs ?? 0, waitErrorMs(world)];
  const isTrue = longestMs >= leastMs - errorMs && longestMs <= mostMs + errorMs;
  world.check("wait-is-true", isTrue, () =>
    JSON.stringify({ wait, leastMs, mostMs, whys: infos.map(({ why }) => why) }),
  );
}
