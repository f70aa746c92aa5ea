/** The page of one run of a saga: its steps, then its compensations, in the order of time. */
import type { ReactNode } from "react";
import type { RunInfo } from "../../../mechanisms/agreement/saga/run-info.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { countOf, formatCount, formatMs, msBetween } from "../format.ts";
import type { Wire } from "../messages.ts";
import { linkTo } from "../route.ts";
import { type Subject, useItem } from "../session.ts";
import { Badge, Card, Heading, Notice, Quiet, toneOf } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { nowMs, Sentence, Time } from "../ui/time.tsx";
import { Attempts, Entry, Failure, type Span, Spans } from "../ui/timeline.tsx";
import { Facts } from "../ui/value.tsx";
import { crumbsOf, DataCards } from "./frame.tsx";
import { ItemsCard, LinkToRun, SkipButton } from "./run-items.tsx";

export type Run = Wire<RunInfo>;
type Step = Run["steps"][number];

/** A step or its compensation. */
interface Phase {
  readonly step: Step;
  readonly isUndo: boolean;
  readonly title: string;
  readonly state: string;
  /** True if the step's `error`, `by` and `dueAt` belong to this phase. */
  readonly isCurrent: boolean;
  readonly startedAt: string | undefined;
  readonly endedAt: string | undefined;
  readonly attempts: Run["history"];
}

const KINDS: Readonly<Record<string, string>> = {
  pivot: "pivot: cannot be undone",
  sleep: "sleep",
  signal: "signal",
  lock: "lock",
};

export function RunPage({ subject, id }: { readonly subject: Subject; readonly id: string }) {
  const live = useItem<Run>(subject, id);
  const run = live.data ?? undefined;
  const isStuck = run?.state === "needs-attention";
  return (
    <>
      <Heading
        title={id}
        crumbs={crumbsOf(subject)}
        state={run?.state}
        summary={run && !isStuck && <Sentence text={run.why} />}
      >
        {run && <Buttons subject={subject} run={run} />}
      </Heading>
      <Loaded live={live}>
        {(found) =>
          found === null ? (
            <Notice tone="idle">This run is unknown, or is no longer kept.</Notice>
          ) : (
            <Details subject={subject} run={found} />
          )
        }
      </Loaded>
    </>
  );
}

function Buttons({ subject, run }: { readonly subject: Subject; readonly run: Run }) {
  const { id, etag, state, steps, cause } = run;
  const action = { subject, given: { id, ifMatch: etag } };
  const ask = (method: string): ReactNode => (
    <ActionButton {...action} method={method} affects="1 run" />
  );
  // A value that the workers refuse can be sent again.
  const isRefused = ({ name }: Step): boolean =>
    steps.some(
      (each) =>
        /running|failed/.test(each.state) &&
        each.error?.includes(`the signal ${name} does not match`),
    );
  const awaited = steps.find(
    (step) => step.kind === "signal" && (step.state === "waiting" || (!cause && isRefused(step))),
  );
  return (
    <div className="row">
      {state === "needs-attention" && (
        <>
          <ActionButton {...action} method="retry" affects="1 run" isPrimary />
          {stuckSteps(run).map((step) => (
            <SkipButton key={step.name} {...{ subject, id, etag, step }} />
          ))}
          {cause === undefined && ask("compensate")}
        </>
      )}
      {awaited && (
        <ActionButton
          subject={subject}
          method="signal"
          title={`Send ${awaited.name}`}
          given={{ ...action.given, signal: awaited.name }}
        />
      )}
      {(state === "running" || state === "waiting") && ask("cancel")}
      {run.endedAt !== undefined && !run.isProvisional && ask("delete")}
    </div>
  );
}

function stuckSteps({ state, steps, cause }: Run): readonly Step[] {
  const stuck = cause ? "compensation-failed" : "failed";
  return steps.filter((step) => state === "needs-attention" && step.state === stuck);
}

function Details({ subject, run }: { readonly subject: Subject; readonly run: Run }) {
  const { id, etag, state, why, cause, input, startedAt, endedAt, signals, parent } = run;
  const phases = phasesOf(run);
  const tookMs = endedAt === undefined ? undefined : msBetween(startedAt, endedAt);
  const turnedBack = cause && [cause.step, cause.error].filter(Boolean).join(": ");
  const spans = phases.flatMap(spansOf);
  const times = { startedAt, endedAt, timeLimitAt: run.dueAt, tookMs };
  return (
    <>
      {state === "needs-attention" && (
        <Notice tone="bad">
          <b>{why}</b>
          <p>
            The run waits for you. Remove the cause, then retry. A retry uses the same idempotency
            key.
          </p>
        </Notice>
      )}
      {parent && (
        <Notice tone={run.isProvisional ? "warn" : "idle"}>
          <p>
            Started by {parent.index !== undefined && `item ${parent.index} of `}step {parent.step}{" "}
            in <LinkToRun {...parent} />.{" "}
            {run.isProvisional &&
              "Its success is provisional: it is compensated if the parent compensates."}
          </p>
        </Notice>
      )}
      {spans.length > 0 && (
        <Card title="Timeline" aside="One bar for each attempt, wait or loop">
          <Spans from={startedAt} spans={spans} />
        </Card>
      )}
      {run.steps
        .filter(({ items }) => items?.count)
        .map((step) => (
          <ItemsCard
            key={step.name}
            {...{ subject, id, etag, step }}
            isStuck={stuckSteps(run).includes(step)}
          />
        ))}
      <div className="split">
        <Card title="Steps">
          {phases.length === 0 && <Quiet>No worker has begun this run.</Quiet>}
          <ol className="timeline">
            {phases.map((phase) => (
              <PhaseEntry key={phase.title} {...phase} />
            ))}
          </ol>
        </Card>
        <div className="stack">
          <DataCards values={{ input }} />
          <Card title="Details">
            <div className="padded">
              <Facts
                facts={{ priority: run.priority, ...times, turnedBack, unusedSignals: signals }}
              />
            </div>
          </Card>
        </div>
      </div>
    </>
  );
}

/** A `repeat` step records only failed attempts, so its last one may belong to a round that is done. */
function lastOf({ kind, error }: Step, attempts: Run["history"]) {
  return kind === "repeat" && error === undefined ? undefined : attempts.at(-1);
}

function phasesOf({ steps, history, cause }: Run): readonly Phase[] {
  const attemptsOf = (step: Step, isUndo: boolean): Run["history"] =>
    history.filter((each) => each.step === step.name && (each.action === "compensate") === isUndo);
  const isUndone = ({ state }: Step): boolean => state.startsWith("compensat");
  const forward = steps.map((step): Phase => {
    const { name: title, startedAt, endedAt } = step;
    const attempts = attemptsOf(step, false);
    const hasFailed = cause?.step === title || lastOf(step, attempts)?.error !== undefined;
    const own = cause !== undefined && step.state === "pending" ? "not reached" : step.state;
    const state = isUndone(step) ? (hasFailed ? "failed" : "done") : own;
    return {
      step,
      isUndo: false,
      isCurrent: !isUndone(step),
      title,
      state,
      startedAt,
      endedAt,
      attempts,
    };
  });
  const backward = steps.filter(isUndone).map((step): Phase => {
    const times = { startedAt: step.compensationStartedAt, endedAt: step.compensationEndedAt };
    const [title, attempts] = [`undo ${step.name}`, attemptsOf(step, true)];
    return { step, isUndo: true, isCurrent: true, title, state: step.state, ...times, attempts };
  });
  return [...forward, ...backward.reverse()];
}

function spansOf({
  step,
  title: row,
  state,
  isUndo,
  isCurrent,
  attempts,
  ...phase
}: Phase): readonly Span[] {
  const now = new Date(nowMs()).toISOString();
  const whole = step.kind in KINDS ? "idle" : toneOf(state);
  if (phase.startedAt !== undefined && step.kind !== "step" && step.kind !== "pivot")
    return [
      { row, tone: whole, startedAt: phase.startedAt, endedAt: phase.endedAt ?? now, note: state },
    ];
  const ended = attempts.map(({ startedAt, endedAt, error }): Span => {
    const tone = error !== undefined ? "bad" : isUndo ? "warn" : "good";
    return { row, tone, startedAt, endedAt, note: error ?? "succeeded" };
  });
  const startedAt = isCurrent ? step.attemptStartedAt : undefined;
  return startedAt === undefined
    ? ended
    : [...ended, { row, tone: "busy", startedAt, endedAt: now, note: "running" }];
}

function WorkStatus({ step: { progress, snoozed } }: { readonly step: Step }) {
  return (
    <>
      {progress !== undefined && (
        <p className="muted">
          Progress: <code>{JSON.stringify(progress)}</code>
        </p>
      )}
      {snoozed && (
        <p className="muted">
          It first snoozed <Time at={snoozed.startedAt} />
          {snoozed.reason && `: ${snoozed.reason}`}
        </p>
      )}
    </>
  );
}

function PhaseEntry({
  step,
  isUndo,
  isCurrent,
  title,
  state,
  startedAt,
  endedAt,
  attempts,
}: Phase) {
  const last = isUndo ? attempts.at(-1) : lastOf(step, attempts);
  // A step keeps its own error while it is compensated. A timeout of a wait has no attempt.
  const own = isCurrent && !isUndo ? step.error : undefined;
  const error = state === "done" || state === "compensated" ? undefined : (own ?? last?.error);
  const { items, rounds, child } = step;
  const goal = isUndo ? "compensated" : "done";
  const notes = [
    !isUndo && rounds !== undefined && `${countOf(rounds, "round")} done`,
    isCurrent &&
      items &&
      `${formatCount(items.states[goal] ?? 0)} of ${countOf(items.count, "item")} ${goal}`,
    (isCurrent && step.by) || last?.by,
    startedAt && endedAt && `took ${formatMs(msBetween(startedAt, endedAt))}`,
  ];
  const tone = toneOf(state);
  return (
    <Entry
      tone={tone}
      icon={isUndo && tone !== "bad" ? "undo" : undefined}
      title={
        <>
          <b>{title}</b> <Badge state={state} />
          {!isUndo && step.kind in KINDS && <span className="badge idle">{KINDS[step.kind]}</span>}
          {step.isParallel && <span className="badge idle">in parallel</span>}
        </>
      }
      aside={notes.filter(Boolean).join(" · ")}
    >
      {child && (
        <p>
          Child run: <LinkToRun {...child} />
        </p>
      )}
      {!isUndo && step.job && (
        <p>
          Job:{" "}
          <a
            href={linkTo({ page: "queue", name: step.job.queue, id: step.job.number })}
          >{`${step.job.number} in ${step.job.queue}`}</a>
        </p>
      )}
      {isCurrent && <WorkStatus step={step} />}
      {isCurrent && step.dueAt !== undefined && (
        <p className="muted">
          {state === "waiting" ? "The wait ends" : "Next attempt"} <Time at={step.dueAt} isDue />
        </p>
      )}
      {!isUndo && step.result !== undefined && (
        <code className="muted">→ {JSON.stringify(step.result)}</code>
      )}
      <Failure error={error} stack={error && last?.stack} />
      {attempts.length > 1 && (
        <details>
          <summary>{countOf(attempts.length, "attempt")}</summary>
          <ol className="timeline">
            <Attempts history={attempts} />
          </ol>
        </details>
      )}
    </Entry>
  );
}
