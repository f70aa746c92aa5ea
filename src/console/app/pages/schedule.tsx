/** The page of a schedule: its last and its next runs. */
import type { ScheduleExplanation } from "../../../mechanisms/assignment/schedule/explanation.ts";
import type { EndedRun } from "../../../mechanisms/assignment/schedule/history.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { formatMs, msBetween } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { linkTo } from "../route.ts";
import { type Subject, useMethods, useObject } from "../session.ts";
import { Badge, Card, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Table } from "../ui/table.tsx";
import { localTime, Time } from "../ui/time.tsx";
import { Attempts, Entry } from "../ui/timeline.tsx";
import { Facts } from "../ui/value.tsx";
import { ObjectFrame } from "./frame.tsx";

type Schedule = Wire<ScheduleExplanation>;
type Run = Wire<EndedRun>;

export function SchedulePage({ subject }: { readonly subject: Subject }) {
  const buttons = ["runNow", "backfill"].map((method) => (
    <ActionButton key={method} subject={subject} method={method} />
  ));
  return (
    <ObjectFrame subject={subject} live={useObject<Schedule>(subject)} buttons={buttons}>
      {(schedule) => {
        const { queue, backfill, skipped, next, paused } = schedule;
        const addsTo = queue && <a href={linkTo({ page: "queue", name: queue })}>{queue}</a>;
        return (
          <div className="split">
            <div className="stack">
              <LastRuns {...schedule} />
              <History subject={subject} queue={queue} />
            </div>
            <div className="stack">
              <Card title="Next runs">
                {next.length === 0 && (
                  <Quiet>{paused ? "None while it is paused." : "No planned time is left."}</Quiet>
                )}
                <ol className="timeline">
                  {next.map(({ plannedAt }) => (
                    <Entry
                      key={plannedAt}
                      tone="idle"
                      icon="schedule"
                      title={localTime(plannedAt)}
                      aside={<Time at={plannedAt} isDue />}
                    />
                  ))}
                </ol>
              </Card>
              {(addsTo ?? skipped ?? backfill) && (
                <Card title="Details">
                  <div className="padded">
                    <Facts facts={{ addsTo, skipped, backfill }} />
                  </div>
                </Card>
              )}
            </div>
          </div>
        );
      }}
    </ObjectFrame>
  );
}

function History({
  subject,
  queue,
}: {
  readonly subject: Subject;
  readonly queue: string | undefined;
}) {
  const call = useMethods(subject);
  const live = useLive([], (signal) => call<Page<Run>>("lastEnded", {}, signal));
  const planned = ({ plannedAt, id }: Run) =>
    id ? (
      <a href={linkTo({ page: "queue", name: queue, id })}>{localTime(plannedAt)}</a>
    ) : (
      localTime(plannedAt)
    );
  const outcome = ({ state, error, by }: Run) => (
    <span>
      <Badge state={state} /> {error ?? by}
    </span>
  );
  const took = ({ startedAt, endedAt }: Run) =>
    startedAt && formatMs(msBetween(startedAt, endedAt));
  const columns = [
    { label: "Planned for", fits: true, cell: planned },
    { label: "Outcome", cell: outcome },
    { label: "Attempts", fits: true, cell: ({ attempts }: Run) => attempts },
    { label: "Took", fits: true, cell: took },
  ];
  return (
    <Loaded live={live}>
      {({ items }) =>
        ["Last failures", "Last successes"].map((title, at) => {
          const rows = items.filter(({ state }) => Number(state === "done") === at);
          return (
            rows.length > 0 && (
              <Card
                key={title}
                title={title}
                aside={queue && `Among the ${at ? "last " : ""}jobs of ${queue}`}
              >
                <Table columns={columns} rows={rows} />
              </Card>
            )
          );
        })
      }
    </Loaded>
  );
}

function LastRuns({ running, last, added, queue }: Schedule) {
  if (added !== undefined)
    return (
      <Card title="Last job">
        <p className="padded">
          <a href={linkTo({ page: "queue", name: queue, id: added.id })}>{added.id}</a>, planned{" "}
          <Time at={added.plannedAt} />
        </p>
      </Card>
    );
  const planned = (at: string, state: string) => (
    <span className="row muted">
      Planned for {localTime(at)} <Badge state={state} />
    </span>
  );
  return (
    <>
      <Card title="Last run" aside={last && planned(last.plannedAt, last.ok ? "done" : "failed")}>
        {last === undefined && <Quiet>No run has ended yet.</Quiet>}
        <ol className="timeline">
          <Attempts history={last?.history ?? []} />
        </ol>
      </Card>
      {running && (
        <Card title="Current run" aside={planned(running.plannedAt, "running")}>
          <ol className="timeline">
            <Entry
              tone="busy"
              title={<b>Attempt {running.attempt}</b>}
              aside={
                <>
                  {running.by} · started <Time at={running.startedAt} />
                </>
              }
            />
            <Attempts history={running.history} />
          </ol>
        </Card>
      )}
    </>
  );
}
