/** The recurring tasks. One in ten runs every second, and the others run once a minute. */

export interface Task {
  readonly name: string;
  readonly cron: string;
  /** The same schedule as `cron`, so that the check needs no cron parser. */
  readonly runsAt: (second: number) => boolean;
}

export const TASKS: readonly Task[] = Array.from({ length: 500 }, (_, at): Task => {
  const name = `task-${at + 1}`;
  if (at % 10 === 0) return { name, cron: "* * * * * *", runsAt: () => true };
  return { name, cron: `${at % 60} * * * * *`, runsAt: (second) => second % 60 === at % 60 };
});
