/** The page of one job or message: each attempt with its stack, the log, the data and the flow. */
import { useRef } from "react";
import type { EndedJob } from "../../../mechanisms/assignment/queue/history.ts";
import type { ChildInfo, JobInfo } from "../../../mechanisms/assignment/queue/job-info.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { linkTo } from "../route.ts";
import { type Subject, useItem, useMethods } from "../session.ts";
import { Badge, Card, Heading, Notice, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { Attempts, Entry } from "../ui/timeline.tsx";
import { Code, Facts } from "../ui/value.tsx";
import { crumbsOf, DataCards } from "./frame.tsx";

export type Job = Wire<JobInfo>;

export function nounOf({ primitive }: Subject): "job" | "message" {
  return primitive.kind === "outbox" ? "message" : "job";
}

export function etagsOf(jobs: readonly Job[]): ReadonlyMap<string, string> {
  return new Map(jobs.map(({ number, etag }) => [number, etag]));
}

export function JobPage({ subject, id }: { readonly subject: Subject; readonly id: string }) {
  const live = useItem<Job>(subject, id);
  const job = live.data ?? undefined;
  const noun = nounOf(subject);
  // The address may have the job's number, but `lastEnded` has only its id.
  const seen = useRef<{ readonly at: string; readonly id: string }>(undefined);
  const at = JSON.stringify([subject.name, id]);
  if (job !== undefined) seen.current = { at, id: job.id };
  const item = seen.current?.at === at ? seen.current.id : id;
  const action = { subject, item, given: { id: job?.number, ifMatch: job?.etag } };
  const retry = {
    ...action,
    given: { ...action.given, payload: undefined, key: undefined, tenant: undefined },
  };
  return (
    <>
      <Heading title={item} crumbs={crumbsOf(subject)} state={job?.state}>
        {job?.state === "done" && (
          <ActionButton {...action} method="deleteJob" title="Delete" affects="1 job" />
        )}
        {job !== undefined && job.state !== "done" && (
          <div className="row">
            {job.state === "failed" && <ActionButton {...retry} method="retry" isPrimary />}
            {job.state === "delayed" && (
              <ActionButton {...retry} method="retry" title="Run now" isPrimary />
            )}
            {(job.state === "failed" || job.state === "delayed") && (
              <ActionButton
                {...action}
                method="retry"
                title="Edit and retry"
                summary="replace its payload, and run it. Its worker checks the payload against the schema"
                initial={{ payload: job.payload, key: job.key, tenant: job.tenant }}
                affects={`1 ${noun}`}
              />
            )}
            <ActionButton
              {...action}
              method={job.state === "failed" && noun === "job" ? "deleteJob" : "cancel"}
              title={job.state === "failed" ? "Delete" : "Cancel"}
              affects={`1 ${noun}`}
            />
          </div>
        )}
      </Heading>
      <Loaded live={live}>
        {(found) =>
          found === null ? (
            <NotStored subject={subject} id={item} />
          ) : (
            <Details subject={subject} job={found} />
          )
        }
      </Loaded>
    </>
  );
}

function NotStored({ subject, id }: { readonly subject: Subject; readonly id: string }) {
  const [call, noun] = [useMethods(subject), nounOf(subject)];
  const { data } = useLive([id], (signal) => call<Page<Wire<EndedJob>>>("lastEnded", {}, signal));
  const end = data?.items.find((each) => each.id === id);
  return (
    <Notice tone="idle">
      {end === undefined ? (
        `This ${noun} is not stored. It has succeeded, was cancelled, or never existed.`
      ) : (
        <>
          The last {noun} with the id {id} ended as <Badge state={end.state} />{" "}
          <Time at={end.endedAt} />. It is no longer stored.
        </>
      )}
      {noun === "job" && " To keep jobs that succeed, set keepResultMs."}
    </Notice>
  );
}

function Snoozed({ job: { snoozed, state } }: { readonly job: Job }) {
  if (snoozed === undefined || state === "running") return null;
  return (
    <Notice tone="idle">
      It first snoozed <Time at={snoozed.startedAt} />
      {snoozed.reason && `: ${snoozed.reason}`}
    </Notice>
  );
}

function factsOf(subject: Subject, job: Job) {
  const { number, key, attempts, lostClaims, parent, waitsFor } = job;
  const { plannedAt, addedAt, runAt, endedAt } = job;
  const link = (name: string, id: string) => (
    <a href={linkTo({ page: subject.primitive.kind, name, id })}>{`${id} in ${name}`}</a>
  );
  return {
    ...{
      number,
      tenant: job.tenant,
      priority: job.priority,
      key,
      attempts,
      lostClaims: lostClaims || undefined,
      snoozes: job.snoozes,
    },
    ...{ plannedAt, addedAt, dueAt: runAt, expiresAt: job.expiresAt, endedAt },
    saga: job.saga && <a href={linkTo({ page: "saga", name: job.saga })}>{job.saga}</a>,
    waitsFor: waitsFor && link(subject.name, waitsFor),
    parent: parent && link(parent.queue, parent.number),
  };
}

function Details({ subject, job }: { readonly subject: Subject; readonly job: Job }) {
  const { state, error, history = [], logs = [], payload, progress, result } = job;
  const { number, attempts, startedAt } = job;
  return (
    <>
      {error !== undefined && (
        <Notice tone={state === "failed" ? "bad" : "warn"}>
          <b>{state === "failed" ? "Failed:" : "Last error:"}</b> {error}
        </Notice>
      )}
      <Snoozed job={job} />
      <div className="split">
        <div className="stack">
          <Card
            title="Attempts"
            aside={attempts > history.length + 1 && "The first and the latest"}
          >
            {attempts === 0 && history.length === 0 && (
              <Quiet>
                {job.snoozes ? "A snooze uses no attempt." : "No worker has started it."}
              </Quiet>
            )}
            <ol className="timeline">
              {state === "running" && (
                <Entry
                  tone="busy"
                  title={<b>Attempt {attempts} is running</b>}
                  aside={
                    <>
                      {job.by} · started {startedAt && <Time at={startedAt} />}
                    </>
                  }
                />
              )}
              <Attempts history={history} />
            </ol>
          </Card>
          {logs.length > 0 && (
            <Card title="Log">
              <div className="padded">
                <Code text={logs.join("\n")} />
              </div>
            </Card>
          )}
          {nounOf(subject) === "job" && <Children subject={subject} id={number} />}
        </div>
        <div className="stack">
          <DataCards values={{ payload, progress, result }} />
          <Card title="Details">
            <div className="padded">
              <Facts facts={factsOf(subject, job)} />
            </div>
          </Card>
        </div>
      </div>
    </>
  );
}

const CHILD_COLUMNS: readonly Column<ChildInfo>[] = [
  {
    label: "Job",
    cell: ({ queue, number }) => (
      <a href={linkTo({ page: "queue", name: queue, id: number })}>{`${number} in ${queue}`}</a>
    ),
  },
  { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
  {
    label: "Outcome",
    cell: ({ error, result }) => <code className="clamp">{error ?? JSON.stringify(result)}</code>,
  },
];

function Children({ subject, id }: { readonly subject: Subject; readonly id: string }) {
  const call = useMethods(subject);
  const live = useLive([id], (signal) => call<Page<ChildInfo>>("children", { id }, signal));
  if (!live.problem && !live.data?.items.length) return null;
  return (
    <Card
      title="Children"
      aside={live.data?.next !== undefined && `The first ${live.data.items.length}`}
    >
      <Loaded live={live}>{({ items }) => <Table columns={CHILD_COLUMNS} rows={items} />}</Loaded>
    </Card>
  );
}
