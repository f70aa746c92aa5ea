/** The page of a saga: its runs by state, and the steps that its workers have. */
import type { SagaExplanation } from "../../../mechanisms/agreement/saga/explanation.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { countOf, formatCount, formatMs, label, msBetween } from "../format.ts";
import type { Wire } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { type Subject, useObject } from "../session.ts";
import { Badge, Card, Stats } from "../ui/layout.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Sentence, Time } from "../ui/time.tsx";
import { Exceptions } from "./exceptions.tsx";
import { ObjectFrame } from "./frame.tsx";
import { History } from "./history.tsx";
import { ItemBrowser } from "./item-browser.tsx";
import type { Run } from "./run.tsx";
import { backlogRemedy, Tenants } from "./tenants.tsx";

type Saga = Wire<SagaExplanation>;

const VERSION_COLUMNS: readonly Column<Saga["versions"][number]>[] = [
  { label: "Workers", fits: true, cell: ({ workers }) => workers },
  { label: "Steps", cell: ({ steps }) => steps.join(" → ") },
];

const LIMIT_COLUMNS: readonly Column<NonNullable<Saga["stepLimits"]>[number]>[] = [
  { label: "Step", cell: ({ step }) => step },
  { label: "Rate", cell: ({ rate }) => rate },
  { label: "Concurrency", cell: ({ concurrency }) => concurrency },
  { label: "Running", cell: ({ running }) => running },
];

export function SagaPage({ subject }: { readonly subject: Subject }) {
  const live = useObject<Saga>(subject);
  return (
    <ObjectFrame
      subject={subject}
      live={live}
      buttons={<ActionButton subject={subject} method="start" />}
    >
      {(saga) => {
        const { name, needsAttention, running, waiting, compensating, compensated, done } = saga;
        const counts = { running, waiting, compensating, compensated, done };
        const states = Object.entries({ "needs-attention": needsAttention, ...counts });
        const stats = states.map(([state, count], at) => ({
          label: label(state),
          value: formatCount(count),
          tone: at === 0 && count > 0 ? ("bad" as const) : undefined,
          place: { page: "saga", name, state },
        }));
        return (
          <>
            <Stats stats={stats} />
            <Exceptions subject={subject} of={saga} />
            {saga.stepLimits && (
              <Card title="Limits of steps">
                <Table columns={LIMIT_COLUMNS} rows={saga.stepLimits} keyOf={({ step }) => step} />
              </Card>
            )}
            <History
              subject={subject}
              of={saga}
              backlog={running + compensating}
              remedy={backlogRemedy(saga)}
            />
            <Tenants subject={subject} of={saga} />
            <ItemBrowser<Run>
              subject={subject}
              noun="run"
              states={states}
              first={needsAttention > 0 ? "needs-attention" : "all"}
              idOf={({ id }) => id}
              columns={(state) => columnsOf(subject, state)}
              actions={(state, runs) => (
                <BulkButtons subject={subject} saga={saga} state={state} runs={runs} />
              )}
            />
            {saga.versions.length > 0 && (
              <Card
                title="Workers"
                aside={saga.versions.length > 1 && "Only the first version begins new runs"}
              >
                <Table columns={VERSION_COLUMNS} rows={saga.versions} />
              </Card>
            )}
          </>
        );
      }}
    </ObjectFrame>
  );
}

function columnsOf(subject: Subject, state: string): readonly Column<Run>[] {
  const { name } = subject;
  const retry = ({ id, etag }: Run) => (
    <ActionButton subject={subject} method="retry" given={{ id, ifMatch: etag }} affects="1 run" />
  );
  return [
    { label: "Id", cell: ({ id }) => <a href={linkTo({ page: "saga", name, id })}>{id}</a> },
    { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
    {
      label: "Status",
      cell: ({ why }) => (
        <span className="clamp">
          <Sentence text={why} />
        </span>
      ),
    },
    { label: "Started", fits: true, cell: ({ startedAt }) => <Time at={startedAt} /> },
    {
      label: "Took",
      fits: true,
      cell: ({ startedAt, endedAt }) => endedAt && formatMs(msBetween(startedAt, endedAt)),
    },
    ...(state === "needs-attention"
      ? [{ label: "Actions", isPlain: true, fits: true, cell: retry }]
      : []),
  ];
}

function BulkButtons(props: {
  readonly subject: Subject;
  readonly saga: Saga;
  readonly state: string;
  readonly runs: readonly Run[];
}) {
  const { subject, saga, state, runs } = props;
  const ids = runs.map(({ id }) => id);
  const { tenant, step } = useRoute();
  // The methods for all runs would also change those that this filter hides.
  if (ids.length === 0 && step) return null;
  const isStuck = state === "needs-attention";
  const hasEnded = state === "done" || state === "compensated";
  const finished = countOf(saga.done + saga.compensated, "finished run");
  if (ids.length === 0 && hasEnded)
    return !tenant && <ActionButton subject={subject} method="deleteAll" affects={finished} />;
  if (ids.length === 0)
    return (
      isStuck && (
        <ActionButton
          subject={subject}
          method="retryAll"
          given={{ tenant }}
          affects={
            tenant ? `all such runs of tenant ${tenant}` : countOf(saga.needsAttention, "run")
          }
        />
      )
    );
  return (isStuck ? ["retry", "compensate"] : hasEnded ? ["delete"] : ["cancel"]).map((method) => (
    <ActionButton
      key={method}
      subject={subject}
      method={method}
      title={`${label(method)} ${ids.length}`}
      ids={ids}
      etags={new Map(runs.map(({ id, etag }) => [id, etag]))}
      affects={countOf(ids.length, "run")}
    />
  ));
}
