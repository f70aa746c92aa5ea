/** A producer or worker of `queue` and `growing`. It executes one command from its parent at a time. */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/index.ts";
import { CLAIM_MS, CONCURRENCY, VALUE } from "../workload.ts";

/** Each caller adds `atOnce` jobs per call. */
interface Add {
  readonly kind: "add";
  readonly jobs: number;
  readonly callers: number;
  readonly atOnce: number;
}

export type Command =
  | Add
  /** Starts the worker. With `hangs`, its handlers never return. */
  | { readonly kind: "work"; readonly hangs?: boolean }
  /** Waits until `jobs` more jobs have started. */
  | { readonly kind: "await"; readonly jobs: number };

const q = await connect(process.argv[2] ?? "");
const queue = q.queue("bench", { claimMs: CLAIM_MS });
const payload = () => ({ addedAt: Number(process.hrtime.bigint()) / 1e6, text: VALUE });
/** The jobs that have started, and that no command has awaited yet. */
let started = 0;

async function add({ jobs, callers, atOnce }: Add): Promise<void> {
  let left = jobs;
  const caller = async (): Promise<void> => {
    while (left > 0) {
      const length = Math.min(left, atOnce);
      left -= length;
      if (atOnce === 1) await queue.add(payload());
      else await queue.addMany(Array.from({ length }, () => ({ payload: payload() })));
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
}

async function execute(command: Command): Promise<void> {
  switch (command.kind) {
    case "add":
      await add(command);
      break;
    case "work": {
      const handle = (): Promise<void> => {
        started++;
        return command.hangs === true ? new Promise(() => {}) : Promise.resolve();
      };
      queue.work(handle, { concurrency: CONCURRENCY });
      break;
    }
    case "await":
      while (started < command.jobs) await sleep(2);
      started -= command.jobs;
      break;
  }
}

process.on("message", (command: Command) => {
  void execute(command).then(() => process.send?.("done"));
});
process.once("disconnect", () => process.exit());
process.send?.("ready");
