/** The page of a schedule: its last and its next runs. */
import type { ScheduleExplanation } from "../../../mechanisms/assignment/schedule/explanation.ts";
import { ActionButton } from "../actions/buttons.tsx";
import type { Wire } from "../messages.ts";
import { linkTo } from "../route.ts";
import { type Subject, useObject } from "../session.ts";
import { Badge, Card, Quiet } from "../ui/layout.tsx";
import { localTime, Time } from "../ui/time.tsx";
import { Attempts, Entry } from "../ui/timeline.tsx";
import { Facts } from "../ui/value.tsx";
import { ObjectFrame } from "./frame.tsx";

type Schedule = Wire<ScheduleExplanation>;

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
                      aside={<Time at={plannedAt} />}
                    />
                  ))}
                </ol>
              </Card>
            </div>
            <Card title="Details">
              <div className="padded">
                <Facts facts={{ addsTo, skipped, backfill }} />
              </div>
            </Card>
          </div>
        );
      }}
    </ObjectFrame>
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
