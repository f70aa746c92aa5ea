/** A queue or outbox as the source of the kit's worker loop. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { validateWithSchema } from "../../kit/values/standard-schema.ts";
import type * as kit from "../../kit/worker/work-source.ts";
import type { QueueDefinition } from "./definition.ts";
import { JobSource } from "./job-source.ts";
import { queueHeartbeats, queueTurns } from "./procedures.ts";
import { Replacements } from "./replacements.ts";
import type { Report } from "./reports.ts";
import { type JobData, type JobTask, prepareRun, type RunningJob } from "./running-job.ts";
import type { TurnResult, WorkerStep } from "./turn.ts";

export class QueueSource<T> extends JobSource<RunningJob<T>> {
  protected readonly heartbeats: typeof queueHeartbeats = queueHeartbeats;
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition<unknown, T>;
  readonly #replacements: Replacements | undefined;

  constructor(
    on: PrimitiveObject,
    definition: QueueDefinition<unknown, T>,
    events: kit.WorkerEvents<JobTask>,
  ) {
    super(on, definition, events);
    this.#on = on;
    this.#definition = definition;
    // The messages of an outbox cannot be replaced.
    if (on.layer.keyspace.sql !== undefined && on.itemName === "job")
      this.#replacements = new Replacements(on);
  }

  protected call(step: WorkerStep, options: CallOptions): Promise<TurnResult> {
    const given = { ...step, prefix: this.#on.prefix };
    const send = (sent: typeof given): Promise<TurnResult> =>
      this.#on.unordered.urgent.step(queueTurns, sent, options) as Promise<TurnResult>;
    if (given.do !== "turn" || given.want === 0 || !this.#replacements) return send(given);
    return this.#replacements.turn(this.claimMs, (stopsAtId) => send({ ...given, stopsAtId }));
  }

  async prepare(
    task: JobTask,
    signal: () => AbortSignal,
    onProgress: (progress: Report) => void,
  ): Promise<kit.Prepared<RunningJob<T>, JobData> | { readonly problem: string }> {
    const parsed = await validateWithSchema(this.#definition.payload, task.job.payload);
    if ("problem" in parsed)
      return { problem: `the payload does not match the worker's schema: ${parsed.problem}` };
    const typed = { payload: parsed.value, resultSchema: this.#definition.result };
    return prepareRun(this.#on, task, typed, signal, onProgress);
  }
}
