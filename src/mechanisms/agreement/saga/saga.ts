/**
 * Saga: a list of steps in other systems that either all happen, or are all undone.
 *
 * Guarantee: a started run ends done or compensated, or it needs attention. Each step that may have
 * begun is compensated if the run compensates. Steps and compensations run at least once, so their
 * receivers must deduplicate by `key`. Other runs can see a run's effects before it has finished,
 * unless they take the same semantic lock.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { scopeOf } from "../../../contract/sql.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { PAGING } from "../../assignment/queue/job-info.ts";
import { afterInstant, ranges } from "../../assignment/queue/layout.ts";
import { splitTenant, type TenantOptions } from "../../assignment/queue/tenant-views.ts";
import type { Selection } from "../../kit/object/pages.ts";
import { partOf, tenantFor } from "../../assignment/queue/producer.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import { type BulkOptions, changeAll } from "../../kit/object/bulk.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { currentTraceparent, traceSend } from "../../kit/object/diagnostics.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { canonicalJson } from "../../kit/values/fingerprint.ts";
import { type IfMatchOptions, splitIfMatch } from "../../kit/records/if-match.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import {
  isReadable,
  type Listed,
  listItems,
  type ListOptions,
  requireListOptions,
} from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import { objectOf, type PrimitiveObject, type Refused } from "../../kit/object/object.ts";
import {
  type Accepted,
  deletedMeanwhile,
  notFound,
  withoutUndefined,
} from "../../kit/object/results.ts";
import { inCallOrder, type OrderedCall } from "../../kit/object/call-order.ts";
import { type TxOptions, withRefusals } from "../../kit/object/sql-transaction.ts";
import {
  type InputOf,
  type StandardSchema,
  validateWithSchema,
} from "../../kit/values/standard-schema.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import type { Work, WorkOptions } from "../../kit/worker/worker.ts";
import { readResult, tryValidate, withSchemas } from "../../kit/values/typed-values.ts";
import {
  defineSaga,
  SAGA,
  type SagaDefinition,
  schemaOf,
  type SagaOptions,
  type NamedSchemas,
} from "./definition.ts";
import { explainSaga, type SagaExplanation } from "./explanation.ts";
import {
  jsonBytes,
  requireFits,
  type Run,
  RUN_PRIORITY_MAX,
  RUN_STATES,
  runRecord,
  type RunState,
  runPart,
  sizeProblem,
  STATE_PARTS,
  stepName,
  tenantPart,
  isFanOut,
  isWait,
} from "./layout.ts";
import { ITEM_STATES, itemRecord, type ItemState } from "./item-layout.ts";
import type { FoundRun } from "./look.ts";
import { sagaRequests } from "./procedures.ts";
import { requireSameInput, type RunReply, type RunRequest } from "./requests.ts";
import { followRun } from "./follow.ts";
import { isStarted, stage } from "./staged.ts";
import {
  infoOf,
  isProvisional,
  type ItemInfo,
  itemInfoOf,
  refusalOf,
  type RunInfo,
  type StepResults,
  type SagaRunResult,
} from "./run-info.ts";
import type { RequiredResults, StepContext, Steps } from "./step-types.ts";
import type { StepList } from "./steps.ts";
import { itemRange, readResults } from "./stored-results.ts";
import { startSagaWorker } from "./worker.ts";
import { fromName, policyOf } from "../../assignment/queue/policy.ts";
import { PolicyCalls, type PolicyMethods } from "../../assignment/queue/policy-calls.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { type PeriodStats, readStats, type StatsOptions } from "../../kit/records/stats.ts";

/** A call waits this long for a worker that checks a refused step again. */
const [CHECK_WAIT_MS, CHECK_POLL_MS] = [2_000, 250];
const NO_REASON = "no reason given";

/**
 * With `tx`, the run starts about 50 ms after the commit. If the transaction sees a run with the id,
 * the call is a `duplicate`, or throws INVALID for another input. That costs one more statement. If
 * such a run begins only later, the call is set aside, and `explain` reports it.
 */
export interface StartOptions extends TxOptions {
  /** The run's id, up to 512 bytes. Default: a random id. Set it to repeat `start` safely. */
  readonly id?: string | undefined;
  /** The run's tenant. Default: the result of `tenant` of the definition. */
  readonly tenant?: string | number | undefined;
  /**
   * From -100 to 100. Within a tenant, the steps of runs with a higher priority start first. A child
   * has the priority of its parent. Default: 0.
   */
  readonly priority?: number | undefined;
}

/** `duplicate` is true if a run with this id is open or still kept, so nothing was started. */
export interface StartedRun<Results = Readonly<Record<string, unknown>>> extends Accepted {
  readonly id: string;
  /** The same as `result(id)` on the saga, but throws INVALID if that run has another input. */
  result(options?: WaitOptions): Promise<SagaRunResult<Results>>;
}

/**
 * "conflict": the signal has arrived before, with another value. "late": the run no longer waits
 * for it. "no-step": none of the run's steps takes it.
 */
export type Signalled =
  | Accepted
  | Refused<"not-found" | "conflict" | "late" | "no-step" | "changed">;
/** "pivot": the pivot may have happened. `duplicate` is true if the run had begun to compensate before. */
export type RunCancelled = Accepted | Refused<"not-found" | "done" | "pivot" | "changed">;
export type RunResolved = Accepted | Refused<"not-found" | "not-stuck" | "changed">;

type DeclaredInput<S extends NamedSchemas, N> = N extends keyof S ? InputOf<S[N]> : unknown;

export interface SkipStepOptions<
  Result = unknown,
  Index extends number = number,
> extends IfMatchOptions {
  /** What later steps see as the step's result or signal. Default: `undefined`. */
  readonly result?: Result | undefined;
  /**
   * The index of one failed item of an `each` step. `result` is then that item's. Default: each item of
   * the step that has failed or will fail.
   */
  readonly item?: Index | undefined;
}

export interface RunListOptions extends ListOptions<RunState>, TenantOptions {
  /**
   * Lists only the runs that may still need the code of this step: those that have it, and are open
   * or have an open ancestor. Default: all runs.
   */
  readonly step?: string | undefined;
}

export type ReasonOptions = IfMatchOptions & {
  /** Says why, for people who inspect the run. Default: "no reason given". */
  readonly reason?: string | undefined;
};

/** Unless stated otherwise, a method costs one round trip, and one flush if it changes a run. */
export interface SagaHandle<
  In = unknown,
  Out = In,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> extends PolicyMethods<SagaOptions> {
  readonly name: string;
  /**
   * Starts a run. Throws INVALID (definite) if the input is invalid, or if a run with this id has
   * another input. Throws TOO_LARGE (definite) above 256 KiB, the limit for all data of a run.
   * Throws OVERLOADED (definite) at `maxWaiting`.
   */
  start(input: In, options?: StartOptions): Promise<StartedRun<StepResults<S, Results>>>;
  /**
   * Starts a worker in this process. `concurrency` counts steps, and is 16 by default. Cost: one
   * round trip and flush per step, shared by all runs of the worker.
   */
  work<R extends RequiredResults<Results>>(
    steps: Steps<Out, R, S, Results>,
    options?: WorkOptions<StepContext<Out>>,
  ): Work;
  /**
   * Waits until a run has finished or needs attention. Throws INVALID if a schema refuses a stored
   * result. Cost: one round trip and one watch, and one more round trip per 1,000 items with results.
   */
  result(id: string, options?: WaitOptions): Promise<SagaRunResult<StepResults<S, Results>>>;
  /**
   * Sends a signal. It is stored until the run reaches the step with its name. Throws INVALID or
   * TOO_LARGE (both definite) for a value that cannot be stored. A new value replaces the stored
   * value if no step has seen it and the schema of this handle or of a worker refuses it. While a
   * worker checks the refused value again, the call waits for up to 2 s.
   *
   * With `tx`, the result says what the transaction sees, and a stored value is never replaced. A run
   * that it does not see gets the signal after the commit, so one transaction can start and signal it. If
   * the run refuses the signal only then, the call is set aside, and `explain` reports it.
   */
  signal<N extends keyof S & string>(
    id: string,
    name: N,
    value: InputOf<S[N]>,
    options?: IfMatchOptions & TxOptions,
  ): Promise<Signalled>;
  /** Aborts the running steps, waits for them to end, and then compensates the run. `tx` works as in `signal`. */
  cancel(id: string, options?: ReasonOptions & TxOptions): Promise<RunCancelled>;
  /** Ends the pause that a `Snooze` has given the saga, or one of its tenants. */
  resume(options?: TenantOptions): Promise<Accepted>;
  /**
   * Repeats the step or compensation that has made a run need attention, with the same key. Like
   * `skip` and `compensate`, it also applies to a run whose step the workers refuse, or whose
   * child needs attention. While a worker checks a refused step again, these calls wait for up to 2 s.
   * In a run that needs no attention, it ends the snoozes of the steps, and of up to 16 items.
   */
  retry(id: string, options?: IfMatchOptions): Promise<RunResolved>;
  /**
   * Retries every run that needs attention, and returns their count. It is not atomic. Cost: two
   * round trips and one flush per 32 runs.
   */
  retryAll(options?: BulkOptions & TenantOptions): Promise<number>;
  /**
   * Continues without the failed step or compensation named `step`. `duplicate` is true if it was
   * skipped before. Throws INVALID (definite) if another step needs attention, or for a result that
   * the step's schema refuses. A worker checks that schema again, for callers without the definition.
   * If it refuses the result, the run needs attention. If a child needs attention, this skips what
   * has failed in the child. After the pivot, it also ends a sleep, or a loop that has not failed.
   */
  skip<N extends string, Index extends number = never>(
    id: string,
    step: N,
    options?: SkipStepOptions<
      [Index] extends [never] ? DeclaredInput<S, N> & DeclaredInput<Results, N> : unknown,
      Index
    >,
  ): Promise<RunResolved>;
  /**
   * Compensates a run that needs attention, even after its pivot. This does not undo the pivot of
   * the run, or the pivots of its children.
   */
  compensate(id: string, options?: ReasonOptions): Promise<RunResolved>;
  /** Deletes a run that has finished, needs attention or is unreadable. It compensates nothing. A child stays while an ancestor is open. */
  delete(
    id: string,
    options?: IfMatchOptions,
  ): Promise<Accepted | Refused<"not-found" | "open" | "changed">>;
  /** Deletes the runs that are done or compensated, and returns their count. It is not atomic. */
  deleteAll(options?: BulkOptions): Promise<number>;
  /** Throws LAYOUT (definite) if this version cannot read the run. */
  get(id: string, options?: CallOptions): Promise<RunInfo<Out> | undefined>;
  /** Lists runs. One that changes state meanwhile may be missed. Cost: two round trips per 32. */
  list(options?: RunListOptions): AsyncGenerator<Listed<RunInfo<Out>>, void>;
  /**
   * Lists the items of an `each` or `child` step that have begun, in order. Throws INVALID if the run has no
   * such step. Cost: one round trip, and one for up to 1,000 items.
   */
  listItems(
    id: string,
    step: string,
    options?: ListOptions<ItemState>,
  ): AsyncGenerator<Listed<ItemInfo>, void>;
  /**
   * Yields a run now, and whenever a step begins or ends, until the run has finished. Changes of its progress,
   * attempts and items follow within a second. Cost: one watch, and one round trip a second while a step is in progress.
   */
  follow(id: string, options?: CallOptions): AsyncGenerator<RunInfo<Out>, void>;
  /**
   * Returns the counts of runs and step attempts for each minute or hour with any activity, oldest
   * first. A compensated run counts as failed, unless `cancel` or its parent caused the
   * compensation. A run that needs attention has not ended. A nearly full store drops the counts.
   */
  stats(options?: StatsOptions): Promise<PeriodStats[]>;
  /** Counts the runs in each state, and the workers. Cost: two round trips, and up to nine with a backlog. */
  explain(options?: CallOptions): Promise<SagaExplanation>;
  /** Yields the explanation now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<SagaExplanation, void>;
}

/** Returns the saga with this definition, or with this name and options. Does no I/O. */
export function saga(
  on: OnCommitment,
  given: SagaDefinition | Name,
  options?: SagaOptions,
): SagaHandle {
  const isDefined = isDefinition("saga", given, options);
  const definition = isDefined
    ? (given as SagaDefinition)
    : fromName(defineSaga(given as Name, options));
  return new Saga(objectOf(on, SAGA, definition.name), definition);
}

type ScannedRun = RunInfo & { readonly isPassedOver?: true };

/** Like `list`, but also yields the runs that `step` excludes, so that a caller can bound its reads. */
export function scanRuns(
  on: OnCommitment,
  name: Name,
  options: RunListOptions,
): AsyncGenerator<Listed<ScannedRun>, void> {
  return (saga(on, name) as Saga).list(options, true);
}

class Saga extends PolicyCalls implements SagaHandle {
  readonly name: string;
  readonly #on: PrimitiveObject;
  readonly #definition: SagaDefinition;

  constructor(on: PrimitiveObject, definition: SagaDefinition) {
    super(on, definition, defineSaga);
    [this.name, this.#on, this.#definition] = [on.name, on, definition];
  }

  start(given: unknown, options: StartOptions = {}): Promise<StartedRun> {
    return traceSend(this.#on, "start", () => this.#start(given, options));
  }

  async #start(given: unknown, options: StartOptions): Promise<StartedRun> {
    const [on, policy] = [this.#on, policyOf(this.#definition)];
    requireCallOptions(on.object, options, { id: true, tenant: true, priority: true, tx: true });
    const nonce = randomId(on.layer.entropy);
    const { id = nonce, tenant, priority, tx, signal, timeoutMs } = options;
    if (
      priority !== undefined &&
      !(Number.isInteger(priority) && Math.abs(priority) <= RUN_PRIORITY_MAX)
    )
      throw on.invalidValue("priority", priority, "Give a whole number, -100 to 100.");
    const traceparent = currentTraceparent(on.layer);
    const prepare = async () => {
      const { stored: input, parsed } = await this.#storable(
        "input",
        given,
        this.#definition.input,
      );
      return { input, ...tenantFor(on, this.#definition, parsed as never, { tenant }) };
    };
    const send: OrderedCall<Pick<Run, "input">, StartedRun>["send"] = async (
      run,
      onSent,
      left,
      joining,
    ) => {
      const request = { do: "start", ...run, nonce, priority, policy, traceparent } as const;
      // Without `tx`, the start was not staged, so `result` need not wait for staged calls.
      const result: StartedRun["result"] = (wait) =>
        this.#result(id, wait, run, joining === undefined ? on.unordered : on);
      if (joining === undefined) {
        const reply = await this.#send(id, { ...request, mayRefuse: true }, left);
        if (reply.is === "ok") warnOfOtherPolicy(on, policy, reply.policy);
        return { ok: true, duplicate: reply.is === "exists", id, result };
      }
      const step = { ...request, prefix: on.prefix, id: this.#idOf(id) };
      const deferred = { ...sagaRequests.defer(step), scope: scopeOf([step]) };
      const joined = await joining;
      const duplicate = id !== nonce && (await isStarted(on, joined, step));
      const staging = joined.stage([deferred]);
      onSent();
      await staging;
      return { ok: true, duplicate, id, result };
    };
    if (tx === undefined) return await send(await prepare(), () => {}, { signal, timeoutMs });
    return await inCallOrder(on, options, { hasSchema: true, prepare, send });
  }

  work(given: object, options: WorkOptions<StepContext> = {}): Work {
    const steps = given as StepList | undefined;
    if (
      steps?.definition?.name !== this.name ||
      steps.list.every(({ planned }) => planned.isRetired)
    )
      throw this.#on.invalid(
        "work needs a list of steps of this saga, with at least one step that is not retired",
        "Give steps(definition).step(name, { run }), with the definition of this saga.",
      );
    for (const name of Object.keys(steps.definition.results ?? {}))
      if (!steps.list.some(({ planned }) => planned.name === name && !isWait(planned)))
        throw this.#on.invalid(
          `results.${name} has no step with a run function`,
          "Add the step, or remove its schema. The schema of a signal belongs in signals.",
        );
    const { list, endHook, definition: own } = steps;
    const definition = policyOf(this.#definition) ? own : fromName({ ...own });
    return startSagaWorker(this.#on, { list, endHook, definition }, options);
  }

  result(id: string, options?: WaitOptions): Promise<SagaRunResult> {
    return this.#result(id, options);
  }

  async #result(
    id: string,
    options: WaitOptions = {},
    started?: Pick<Run, "input">,
    on: PrimitiveObject = this.#on,
  ): Promise<SagaRunResult> {
    let wasFound = false;
    const ended = await waitForKey(on, this.#keyOf(id), options, (kv) => {
      if (kv === undefined) return (wasFound ? deletedMeanwhile : notFound)(`run ${id}`);
      wasFound = true;
      const run = runRecord.decode(kv);
      if (started !== undefined) requireSameInput(this.#on.object, id, run, started);
      return run.state === "done" ? { run } : refusalOf(run);
    });
    if (ended === undefined)
      return { ok: false, reason: "timeout", why: `run ${id} has not ended` };
    if (!("run" in ended)) return ended;
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    const results = await readResults(this.#on.unordered, ended.run, call);
    const found = ended.run.parent === undefined ? ended : await this.#look(id, call);
    if (results === undefined || found === undefined) return notFound(`run ${id}`);
    // Its parent has begun to compensate meanwhile.
    if (found.run.state !== "done") return await this.#result(id, options, started);
    const { signals = {}, results: declared = {} } = this.#definition;
    for (const [name, schema] of Object.entries({ ...signals, ...declared })) {
      const what = { item: `run ${id}`, name: `results.${name}` };
      const isDone = found.run.steps.some((step) => step.name === name && step.state === "done");
      if (isDone || Object.hasOwn(results, name))
        results[name] = await readResult(this.#on, what, schema, results[name]);
      else if (Object.hasOwn(declared, name)) {
        // The step never ran, so there is nothing to refuse. The schema may have a default.
        const parsed = await tryValidate(schema, undefined);
        if ("value" in parsed) results[name] = parsed.value;
      }
    }
    return {
      ok: true,
      results: withoutUndefined(results),
      ...(isProvisional(found) && { isProvisional: true }),
    };
  }

  async signal(
    id: string,
    name: string,
    given: unknown,
    call?: IfMatchOptions & TxOptions,
  ): Promise<Signalled> {
    requireCallOptions(this.#on.object, call, { tx: true, ifMatch: true });
    const { signals } = this.#definition;
    const schema = schemaOf(signals, name);
    if (stepName.read(name) === undefined || (signals !== undefined && schema === undefined))
      throw this.#on.invalidValue(
        "the signal's name",
        name,
        signals === undefined
          ? `Give ${stepName.accepts}.`
          : `The signals of this saga are: ${Object.keys(signals).join(", ")}.`,
      );
    let value: unknown;
    const prepare = async (): Promise<RunRequest> => {
      value = (await this.#storable("signal", given, schema)).stored;
      if (value === undefined)
        throw this.#on.invalid("the signal has no value", "Give one, such as true.");
      return { do: "signal", name, value };
    };
    const isSame = (stored: unknown): boolean => canonicalJson(stored) === canonicalJson(value);
    const send = async (request: RunRequest): Promise<RunReply> => {
      const first = await this.#send(id, request, call);
      if (first.is !== "exists") return first;
      if (isSame(first.value)) return { is: "ok", duplicate: true };
      if (!("problem" in (await validateWithSchema(schema, first.value)))) return first;
      return await this.#send(id, { do: "signal", name, value, replaces: first.value }, call);
    };
    const reply = await (call?.tx === undefined
      ? prepare().then((request) => this.#outwaitCheck(call, () => send(request)))
      : this.#stage(id, prepare, call));
    if (reply.is !== "exists") return toResult(id, reply);
    if (isSame(reply.value)) return { ok: true, duplicate: true };
    return {
      ok: false,
      reason: "conflict",
      why: `run ${id} has the signal ${name} with another value`,
    };
  }

  async cancel(id: string, options: ReasonOptions & TxOptions = {}): Promise<RunCancelled> {
    requireCallOptions(this.#on.object, options, { tx: true, reason: true, ifMatch: true });
    if (options?.tx === undefined) return await this.#turnBack("cancel", id, options);
    const { reason = NO_REASON, ...call } = options;
    return toResult(
      id,
      await this.#stage(id, () => ({ do: "cancel", reason: errorText(reason) }), call),
    );
  }

  #stage(
    id: string,
    prepare: () => RunRequest | Promise<RunRequest>,
    call: IfMatchOptions & TxOptions,
  ): Promise<RunReply> {
    return stage(this.#on, sagaRequests, this.#idOf(id), prepare, call);
  }

  compensate(id: string, options?: ReasonOptions): Promise<RunResolved> {
    return this.#turnBack("compensate", id, options);
  }

  async retry(id: string, options?: IfMatchOptions): Promise<RunResolved> {
    return await this.#decide(id, { do: "retry" }, options);
  }

  async retryAll(given: BulkOptions & TenantOptions = {}): Promise<number> {
    const [tenant, options] = splitTenant(this.#on, given);
    const request = { do: "retry", tenant: tenant && utf8(tenant) } as const;
    return await this.#changeAll("needs-attention", request, options, tenant);
  }

  async deleteAll(options: BulkOptions = {}): Promise<number> {
    const request = { do: "delete", ifFinished: true } as const;
    const done = await this.#changeAll("done", request, options);
    const onProgress = (count: number): void => options.onProgress?.(done + count);
    return done + (await this.#changeAll("compensated", request, { ...options, onProgress }));
  }

  #changeAll(
    state: RunState,
    request: RunRequest,
    options: BulkOptions,
    tenant?: string,
  ): Promise<number> {
    const { part, where } = select(state, tenant);
    return changeAll(this.#on, { part, where }, options, async (rest, call) => {
      try {
        return (await this.#send(idIn(part, rest), request, call)).is === "ok";
      } catch (error) {
        return this.#passOver(this.#on.key(part) + rest, error) ?? false;
      }
    });
  }

  async skip(id: string, step: string, options: SkipStepOptions = {}): Promise<RunResolved> {
    if (stepName.read(step) === undefined)
      throw this.#on.invalidValue("step", step, "Give the name of the step that has failed.");
    requireCallOptions(this.#on.object, options, { result: true, item: true, ifMatch: true });
    const { result: given, item, ...call } = options;
    if (item !== undefined && !(Number.isSafeInteger(item) && item >= 0))
      throw this.#on.invalidValue("item", item, "Give the index of an item, from 0.");
    const { signals, results } = this.#definition;
    // Leave the check of a missing result to the worker. This client cannot tell whether it skips a
    // compensation, which needs no result.
    const schema =
      given === undefined || item !== undefined
        ? undefined
        : schemaOf({ ...signals, ...results }, step);
    const { stored: result } = await this.#storable(`result of ${step}`, given, schema);
    return await this.#decide(id, { do: "skip", step, item, result }, call);
  }

  async delete(id: string, options?: IfMatchOptions): ReturnType<SagaHandle["delete"]> {
    return toResult(id, await this.#send(id, { do: "delete" }, options));
  }

  async get(id: string, options?: CallOptions): Promise<RunInfo | undefined> {
    const found = await this.#look(id, options);
    return found && (await this.#typed(infoOf(id, found)));
  }

  async *list(
    given: RunListOptions = {},
    isScan = false,
  ): AsyncGenerator<Listed<ScannedRun>, void> {
    const on = this.#on;
    const [tenant, { step, ...options }] = splitTenant(on, given);
    if (step !== undefined && stepName.read(step) === undefined)
      throw on.invalidValue("step", step, `Give ${stepName.accepts}.`);
    requireListOptions(on, options, RUN_STATES);
    const { part, where } = select(options.state, tenant);
    const read = async (key: string, call: CallOptions): Promise<ScannedRun | undefined> => {
      const rest = key.slice(on.withNamespace(on.key(part)).length);
      const id = idIn(part, rest);
      const found = await this.#look(id, call).catch((error: unknown) =>
        this.#passOver(key, error),
      );
      if (found === undefined) return undefined;
      if (step !== undefined && !mayNeed(found, step))
        return isScan ? { ...infoOf(id, found), isPassedOver: true } : undefined;
      const run = await this.#typed(infoOf(id, found));
      return tenant === undefined || run.tenant === String(given.tenant) ? run : undefined;
    };
    yield* listItems(on, options, {
      states: RUN_STATES,
      part,
      paging: { ...PAGING, where },
      mayBeLarge: true,
      read: (kvs, call) => Promise.all(kvs.map(({ key }) => read(key, call))),
    });
  }

  async *listItems(
    id: string,
    name: string,
    options: ListOptions<ItemState> = {},
  ): AsyncGenerator<Listed<ItemInfo>, void> {
    const on = this.#on;
    requireListOptions(on, options, ITEM_STATES);
    const { run } =
      (await this.#look(id, { signal: options.signal, timeoutMs: options.timeoutMs })) ?? {};
    const step = run?.steps.find((each) => each.name === name && isFanOut(each));
    if (run?.steps.length && step === undefined)
      throw on.invalidValue("step", name, "Give the name of an each or child step of the run.");
    if (run === undefined || step?.items === undefined) return;
    yield* listItems(on.unordered, options, {
      states: ITEM_STATES,
      ...itemRange(run.nonce, name, step.items),
      read: (kvs) =>
        kvs.map((kv) =>
          isReadable(on, itemRecord, kv) ? itemInfoOf(itemRecord.decode(kv)) : undefined,
        ),
    });
  }

  async *follow(id: string, options: CallOptions = {}): AsyncGenerator<RunInfo, void> {
    requireCallOptions(this.#on.object, options, {});
    let last: string | undefined;
    const look = (call: CallOptions): Promise<FoundRun | undefined> => this.#look(id, call);
    for await (const found of followRun(this.#on, this.#keyOf(id), look, options)) {
      const info = infoOf(id, found);
      const current = JSON.stringify(info);
      if (current !== last) yield await this.#typed(info);
      last = current;
      if (info.endedAt !== undefined) return;
    }
  }

  stats(options?: StatsOptions): Promise<PeriodStats[]> {
    return readStats(this.#on, [this.#on.key(ranges.history)], options);
  }

  async explain(options: CallOptions = {}): Promise<SagaExplanation> {
    requireCallOptions(this.#on.object, options, {});
    return await withRefusals(this.#on, await explainSaga(this.#on, options), options);
  }

  watch(options: CallOptions = {}): AsyncGenerator<SagaExplanation, void> {
    return watchExplanation(this.#on, options, () => this.explain(options));
  }

  async #look(id: string, options: CallOptions | undefined): Promise<FoundRun | undefined> {
    const reply = await this.#send(id, { do: "look" }, options);
    return reply.is === "found" ? reply : undefined;
  }

  #typed(run: RunInfo): Promise<RunInfo> {
    return withSchemas(run, { input: this.#definition.input });
  }

  /** Logs an unreadable run, so that a call on many runs can go on. Rethrows other errors. */
  #passOver(key: string, error: unknown): undefined {
    if (!QuorateError.is(error, "LAYOUT") && !QuorateError.is(error, "INVALID")) throw error;
    warn(this.#on, "skipped a record that this version cannot read", text(key as Bytes));
    return undefined;
  }

  async #turnBack<R extends string>(
    action: "cancel" | "compensate",
    id: string,
    options: ReasonOptions = {},
  ): Promise<Accepted | Refused<R>> {
    requireCallOptions(this.#on.object, options, { reason: true, ifMatch: true });
    const { reason = NO_REASON, ...call } = options;
    return await this.#decide(id, { do: action, reason: errorText(reason) }, call);
  }

  async #decide<R extends string>(
    id: string,
    request: RunRequest,
    call: IfMatchOptions | undefined,
  ): Promise<Accepted | Refused<R>> {
    return toResult(id, await this.#outwaitCheck(call, () => this.#send(id, request, call)));
  }

  /** Repeats a request for up to `CHECK_WAIT_MS`, while its reply has `isInCheck`. */
  async #outwaitCheck(
    call: CallOptions | undefined,
    send: () => Promise<RunReply>,
  ): Promise<RunReply> {
    const { clock } = this.#on.layer;
    const endAt = clock.monotonicMs() + Math.min(CHECK_WAIT_MS, (call?.timeoutMs ?? Infinity) / 2);
    for (;;) {
      const reply = await send();
      const isInCheck = "isInCheck" in reply && reply.isInCheck;
      if (!isInCheck || clock.monotonicMs() + CHECK_POLL_MS > endAt) return reply;
      await sleep(clock, CHECK_POLL_MS, call?.signal);
    }
  }

  /** Returns the JSON form of a value, and its schema's output. */
  async #storable(what: string, given: unknown, schema?: StandardSchema) {
    const on = this.#on;
    const copy = toJsonData(given, what);
    if ("problem" in copy) throw notJsonError(on.object, copy);
    requireFits(on.object, sizeProblem(`the ${what}`, jsonBytes(copy.value)));
    const parsed = await validateWithSchema(schema, copy.value);
    if (!("problem" in parsed)) return { stored: copy.value, parsed: parsed.value };
    throw on.invalid(
      `the ${what} does not match the schema: ${parsed.problem}`,
      "Fix the value or the schema.",
    );
  }

  #idOf(id: string): string {
    return partOf(this.#on, "id", id ?? "") ?? "";
  }

  #keyOf(id: string): Bytes {
    return (this.#on.prefix + runPart(this.#idOf(id))) as Bytes;
  }

  #send(id: string, request: RunRequest, given: IfMatchOptions | undefined): Promise<RunReply> {
    const [ifMatch, options] = splitIfMatch(this.#on, given);
    const condition = ifMatch !== undefined && { ifMatch };
    const step = { ...request, ...condition, prefix: this.#on.prefix, id: this.#idOf(id) };
    const items = step.do === "look" ? undefined : [step];
    return this.#on.step(sagaRequests, step, options, items).catch((error: unknown) => {
      if (!exceedsLimit(error)) throw error;
      return this.#on.step(sagaRequests, { ...step, defers: true }, options, items);
    });
  }
}

function mayNeed({ run, ancestry }: FoundRun, step: string): boolean {
  const isOpen = run.endedAt === undefined || (run.state === "done" && ancestry?.isOpen === true);
  return isOpen && run.steps.some(({ name }) => name === step);
}

/** Returns the entries of the runs with this state and tenant. */
function select(state: RunState | undefined, tenant: string | undefined): Selection {
  if (tenant === undefined) return { part: state === undefined ? runPart("") : STATE_PARTS[state] };
  return { part: tenantPart(tenant), where: state && ((value) => value === state) };
}

/** Returns the id of the run whose entry is `part + rest`. */
function idIn(part: string, rest: string): string {
  return text(
    (part === STATE_PARTS.done || part === STATE_PARTS.compensated
      ? afterInstant(rest)
      : rest) as Bytes,
  );
}

function toResult<R extends string>(id: string, reply: RunReply): Accepted | Refused<R> {
  if (reply.is === "none") return notFound(`run ${id}`) as Refused<R>;
  if (reply.is === "refused")
    return { ok: false, reason: reply.reason as R, why: `run ${id} ${reply.why}` };
  return { ok: true, duplicate: reply.is === "ok" && reply.duplicate === true };
}
