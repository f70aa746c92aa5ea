/** `checkSaga()` runs a user's saga with a fault at every step, and checks their invariant. */
import { fail } from "../base/errors.ts";
import { requireCallback, requireKnownOptions } from "../contract/call-options.ts";
import type { SagaDefinition, NamedSchemas } from "../mechanisms/agreement/saga/definition.ts";
import type { SagaRunResult, StepResults } from "../mechanisms/agreement/saga/run-info.ts";
import type { Steps } from "../mechanisms/agreement/saga/step-types.ts";
import type { InputOf } from "../mechanisms/kit/values/standard-schema.ts";
import type { Quorate } from "../sdk/quorate.ts";
import { type Fault, type Reached, scenariosOf, scenarioText } from "./saga-faults.ts";
import { type Family, SagaTrial } from "./saga-trial.ts";
import { virtual } from "./virtual.ts";

/** A saga's steps, bound to fakes that no other scenario has used. */
export interface SagaSetup<
  Out = unknown,
  R = object,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> {
  readonly steps: Steps<Out, R, S, Results>;
  /**
   * Checks the fakes after the run has ended. `result.ok` is true if the run is done, and false if
   * it is compensated. The check fails if this throws or returns false.
   */
  readonly invariant: (result: SagaRunResult<StepResults<S, Results>>) => unknown;
  /** The value of each signal. They are sent when the run starts. */
  readonly signals?: { readonly [N in keyof S]?: InputOf<S[N]> } | undefined;
  /** The steps of each saga that this one starts as a child, at any depth. */
  readonly children?: readonly object[] | undefined;
  /** The value of each signal that a child waits for, by its name. */
  readonly childSignals?: Readonly<Record<string, unknown>> | undefined;
}

export interface CheckSagaOptions<
  In,
  Out,
  R,
  S extends NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> {
  /** The input of the run. Only the steps that this input reaches are checked. */
  readonly input: In;
  /** Called once for each scenario. `q` is a connection to that scenario's empty backend. Start the workers of `job` steps on it. */
  readonly setup: (
    q: Quorate,
  ) => SagaSetup<Out, R, S, Results> | PromiseLike<SagaSetup<Out, R, S, Results>>;
  /**
   * Whether each step also arrives after its compensation. Only a receiver that remembers the
   * compensated keys passes that. Default: true.
   */
  readonly lateSteps?: boolean | undefined;
}

/** Thrown by `checkSaga`. `cause` is what the invariant threw. */
export class SagaCheckError extends Error {
  override readonly name = "SagaCheckError";
  /** The faults that were injected, in plain words. */
  readonly scenario: string;
  /** The calls of steps and compensations in order, with the faults between them. */
  readonly calls: readonly string[];

  /** @internal */
  constructor(problem: string, scenario: string, calls: readonly string[], cause?: unknown) {
    const lines = calls.map((call, at) => `    ${at + 1}. ${call}`);
    if (lines.length > 100) lines.splice(50, lines.length - 100, "    …");
    const message = [problem, `  scenario: ${scenario}`, "  calls:", ...lines].join("\n");
    super(message, cause === undefined ? undefined : { cause });
    [this.scenario, this.calls] = [scenario, calls];
  }
}

/**
 * Runs a saga without faults, and then once for each fault at each step that it has reached. Steps
 * and compensations fail, lose their replies and crash. The run is cancelled, signals time out, and
 * steps arrive late. Faults strike the first, a middle and the last item or round, and inside children.
 * A run that needs attention is retried once for each fault. Returns the scenarios that ran.
 *
 * It needs no server, and runs in virtual time. Sleeps, pauses and waits for signals are cut to one
 * second, and `runTimeoutMs` does not apply. The clock stops while your functions run. They may use real I/O, but must return.
 *
 * Throws `SagaCheckError` for the first scenario in which the invariant does not hold, or the run
 * does not end. A loop must end within 1,000 rounds, and the run without faults must end done. Throws
 * INVALID for invalid arguments. Cost: up to 10 runs for each step, item or round that gets faults.
 */
export async function checkSaga<
  In,
  Out,
  R,
  S extends NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
>(
  definition: SagaDefinition<In, Out, S, Results>,
  options: CheckSagaOptions<NoInfer<In>, NoInfer<Out>, R, NoInfer<S>, NoInfer<Results>>,
): Promise<{ readonly scenarios: readonly string[] }> {
  requireKnownOptions("checkSaga", options, { input: 0, setup: 0, lateSteps: 0 });
  requireCallback("checkSaga, setup", options?.setup);
  const { input, setup, lateSteps = true } = options;

  const check = async (faults: readonly Fault[]): Promise<readonly Reached[]> => {
    await using backend = await virtual();
    const given = await setup(backend.q);
    const trial = new SagaTrial(backend, familyOf(definition, given), faults);
    const result = await trial.run(input);
    const failed = (problem: string, cause?: unknown): Error =>
      new SagaCheckError(
        `saga ${definition.name}: ${problem}`,
        scenarioText(faults),
        trial.log,
        cause,
      );
    if (!result.ok && result.reason !== "compensated")
      throw failed(`the run does not end, although the faults have stopped: ${result.why}`);
    // Otherwise the check would pass without reaching the later steps.
    if (!result.ok && faults.length === 0)
      throw failed(
        `the run fails by itself: ${result.why}. Give an input that succeeds without faults`,
      );
    const broken = `the run is ${result.ok ? "done" : "compensated"}, and the invariant does not hold`;
    let holds: unknown;
    try {
      holds = await given.invariant(result as SagaRunResult<StepResults<S, Results>>);
    } catch (error) {
      throw failed(`${broken}: ${error instanceof Error ? error.message : String(error)}`, error);
    }
    if (holds === false) throw failed(broken);
    return [...trial.reached.values()];
  };

  const scenarios = scenariosOf(await check([]), lateSteps);
  for (const faults of scenarios) await check(faults);
  return { scenarios: [[], ...scenarios].map(scenarioText) };
}

function familyOf(definition: { readonly name: string }, setup: unknown): Family {
  const { steps, children = [], invariant } = (setup ?? {}) as Family & { invariant?: unknown };
  const lacks = (what: string, remedy: string): Error =>
    fail("INVALID", { object: "checkSaga", what: `setup did not return ${what}`, remedy });
  const isOfSaga = steps?.definition !== undefined && steps.definition.name === definition?.name;
  if (!isOfSaga || typeof invariant !== "function")
    throw lacks(
      "the steps of this saga and an invariant",
      "Return { steps: steps(definition).step(…), invariant: (result) => … }.",
    );
  const [all, remedy] = [[steps].concat(children), "Return children: [steps(Child).step(…)]."];
  if (!Array.isArray(children) || all.some((each) => each?.list === undefined))
    throw lacks("lists of steps in children", remedy);
  for (const { child, planned } of all.flatMap(({ list }) => list))
    if (
      child &&
      !planned.isRetired &&
      !all.some((each) => each.definition.name === child.saga.name)
    )
      throw lacks(
        `the steps of saga ${child.saga.name}, which step ${planned.name} starts`,
        remedy,
      );
  return setup as Family;
}
