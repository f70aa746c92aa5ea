/** The page of a queue or an outbox: its counts and charts, its failures, and its jobs. */
import type { QueueExplanation } from "../../../mechanisms/assignment/queue/explain.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { countOf, formatCount, formatMs, label } from "../format.ts";
import type { Wire } from "../messages.ts";
import { backlogOf, slownessOf } from "../ranking.ts";
import { linkTo, useRoute } from "../route.ts";
import { type Subject, useObject } from "../session.ts";
import { Badge, type Stat, Stats } from "../ui/layout.tsx";
import type { Column } from "../ui/table.tsx";
import { nowMs, Time } from "../ui/time.tsx";
import { Failures, patternOf } from "./failures.tsx";
import { Exceptions } from "./exceptions.tsx";
import { ObjectFrame } from "./frame.tsx";
import { History } from "./history.tsx";
import { ItemBrowser } from "./item-browser.tsx";
import { etagsOf, type Job, nounOf } from "./job.tsx";
import { LastEnded } from "./last-ended.tsx";
import { Parties } from "./object.tsx";
import { backlogRemedy, Tenants } from "./tenants.tsx";

type Queue = Wire<QueueExplanation>;

const STATES = ["failed", "ready", "running", "delayed", "parked", "blocked"] as const;

export function QueuePage({ subject }: { readonly subject: Subject }) {
  const live = useObject<Queue>(subject);
  const { error, tenant } = useRoute();
  const noun = nounOf(subject);
  const filter =
    error === undefined
      ? undefined
      : { text: error, keeps: (job: Job) => patternOf(job) === error };
  const buttons = (
    <>
      <ActionButton subject={subject} method={noun === "job" ? "add" : "publish"} />
      <ActionButton subject={subject} method="delete" title={`Delete ${subject.primitive.kind}`} />
    </>
  );
  return (
    <ObjectFrame subject={subject} live={live} buttons={buttons}>
      {(queue) => (
        <>
          <Stats stats={statsOf(queue)} />
          {queue.failed > 0 && !tenant && <Failures subject={subject} count={queue.failed} />}
          <Exceptions subject={subject} of={queue} />
          <History
            subject={subject}
            of={queue}
            backlog={backlogOf(queue)}
            remedy={backlogRemedy(queue)}
          />
          <Tenants subject={subject} of={queue} />
          <ItemBrowser<Job>
            subject={subject}
            noun={noun}
            states={[
              ...STATES.filter((state) => noun === "job" || state !== "blocked").map(
                (state) => [state, queue[state]] as const,
              ),
              ["ended", 0, "Ended"],
              ...(noun === "job" ? [["done", 0, "Kept"] as const] : []),
            ]}
            ended={<LastEnded subject={subject} />}
            first={STATES.find((state) => queue[state] > 0) ?? "all"}
            idOf={({ number }) => number}
            filter={filter}
            columns={(state) => columnsOf(subject, state)}
            actions={(state, jobs) => (
              <BulkButtons subject={subject} queue={queue} state={state} jobs={jobs} />
            )}
          />
          <Parties title="Busy workers" parties={queue.holders} />
        </>
      )}
    </ObjectFrame>
  );
}

function statsOf(queue: Queue): readonly Stat[] {
  const { kind, name, workers, ready } = queue;
  const counts = (["ready", "running", "delayed", "failed"] as const).map((state): Stat => ({
    label: label(state),
    value: formatCount(queue[state]),
    tone: state === "failed" && queue.failed > 0 ? "bad" : undefined,
    place: { page: kind, name, state },
  }));
  const oldest = queue.oldest && {
    place: { page: kind, name, id: queue.oldest.id },
    value: formatMs(nowMs() - Date.parse(queue.oldest.dueAt ?? queue.oldest.addedAt)),
  };
  return [
    ...counts,
    { label: "Oldest", value: "–", tone: slownessOf(queue) > 0 ? "bad" : undefined, ...oldest },
    {
      label: "Workers",
      value: formatCount(workers),
      tone: workers === 0 && ready > 0 ? "bad" : undefined,
    },
  ];
}

function columnsOf(subject: Subject, state: string): readonly Column<Job>[] {
  const page = { page: subject.primitive.kind, name: subject.name };
  const retry = (job: Job) => (
    <ActionButton
      subject={subject}
      method="retry"
      item={job.id}
      ids={[job.number]}
      etags={etagsOf([job])}
      affects={`1 ${nounOf(subject)}`}
    />
  );
  return [
    { label: "Id", cell: ({ id, number }) => <a href={linkTo({ ...page, id: number })}>{id}</a> },
    { label: "State", fits: true, cell: (job) => <Badge state={job.state} /> },
    {
      label: "Payload",
      cell: ({ payload }) => <code className="clamp muted">{JSON.stringify(payload)}</code>,
    },
    {
      label: state === "failed" ? "Error" : "Status",
      cell: (job) => <span className="clamp">{statusOf(job)}</span>,
    },
    { label: "Attempts", fits: true, cell: ({ attempts }) => attempts },
    {
      label:
        { failed: "Failed", done: "Ended", delayed: "Due", running: "Started" }[state] ?? "Added",
      fits: true,
      cell: ({ addedAt, endedAt, runAt, startedAt }) => (
        <Time
          at={
            { failed: endedAt, done: endedAt, delayed: runAt, running: startedAt }[state] ?? addedAt
          }
        />
      ),
    },
    ...(state === "failed" ? [{ label: "Actions", isPlain: true, fits: true, cell: retry }] : []),
  ];
}

function statusOf({ error, by, waitsFor, snoozed }: Job): string | undefined {
  if (by) return `on ${by}`;
  if (snoozed) return snoozed.reason ? `snoozed: ${snoozed.reason}` : "snoozed";
  return waitsFor ? `behind ${waitsFor}` : error;
}

function BulkButtons(props: {
  readonly subject: Subject;
  readonly queue: Queue;
  readonly state: string;
  readonly jobs: readonly Job[];
}) {
  const { subject, queue, jobs } = props;
  const ids = jobs.map(({ number }) => number);
  const { tenant } = useRoute();
  const noun = nounOf(subject);
  const state = STATES.find((each) => each === props.state);
  const isDone = props.state === "done";
  const cancel = state === "failed" || isDone ? "Delete" : "Cancel";
  if (ids.length > 0) {
    const selected = { subject, ids, etags: etagsOf(jobs), affects: countOf(ids.length, noun) };
    if (isDone)
      return <ActionButton {...selected} method="deleteJob" title={`Delete ${ids.length}`} />;
    const method = state === "failed" && noun === "job" ? "deleteJob" : "cancel";
    return (
      <>
        <ActionButton {...selected} method="retry" title={`Retry ${ids.length}`} />
        <ActionButton {...selected} method={method} title={`${cancel} ${ids.length}`} />
      </>
    );
  }
  if (state === undefined && !isDone) return null;
  const all = `all ${props.state} jobs${tenant ? ` of tenant ${tenant}` : ""}`;
  const affects = state && !tenant ? countOf(queue[state], `${state} ${noun}`) : all;
  // An outbox retries without limit, so its `retryAll` also ends the delays.
  const retries = state === "failed" || (noun === "message" && state === "delayed");
  const retried = noun === "job" ? affects : countOf(queue.failed + queue.delayed, noun);
  return (
    <>
      {retries && (
        <ActionButton subject={subject} method="retryAll" given={{ tenant }} affects={retried} />
      )}
      <ActionButton
        subject={subject}
        method="cancelAll"
        title={`${cancel} all`}
        given={{ state: props.state, tenant }}
        affects={affects}
      />
    </>
  );
}
