/** The failed jobs of a queue, grouped by their error. */
import { ActionButton } from "../actions/buttons.tsx";
import { scan } from "../client.ts";
import { countOf, formatCount } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page } from "../messages.ts";
import { linkTo } from "../route.ts";
import { type Subject, useMethods } from "../session.ts";
import { Card } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { etagsOf, type Job, nounOf } from "./job.tsx";

const READ = { wanted: 1_000, pages: 20 };
const GROUPS_SHOWN = 8;
/** Ids, addresses and long numbers differ from job to job. A status code or a port does not. */
const VARYING = /\b[\w.+-]{1,64}@[\w.-]+|\b(?=[a-f-]{0,36}\d)[\da-f-]{8,}\b|(?<!:)\b\d{4,}\b/gi;

interface Group {
  readonly pattern: string;
  readonly jobs: Job[];
  latest: Job;
}

/** Returns what the errors of one group have in common. */
export function patternOf({ error = "no error" }: Job): string {
  return (error.split("\n")[0] || "no error").slice(0, 200).replace(VARYING, "…");
}

function groupsOf(jobs: readonly Job[]): readonly Group[] {
  const groups = new Map<string, Group>();
  for (const job of jobs) {
    const pattern = patternOf(job);
    const group = groups.get(pattern) ?? { pattern, jobs: [], latest: job };
    group.jobs.push(job);
    if ((job.endedAt ?? "") > (group.latest.endedAt ?? "")) group.latest = job;
    groups.set(pattern, group);
  }
  return [...groups.values()].sort((a, b) => b.jobs.length - a.jobs.length);
}

export function Failures({
  subject,
  count,
}: {
  readonly subject: Subject;
  readonly count: number;
}) {
  const call = useMethods(subject);
  const live = useLive(
    [],
    (signal) =>
      scan(
        (after) => call<Page<Job>>("list", { state: "failed", limit: 250, after }, signal),
        READ,
      ),
    { everyMs: 10_000 },
  );
  const { items = [], isComplete = true } = live.data ?? {};
  const groups = groupsOf(items);
  const page = { page: subject.primitive.kind, name: subject.name };
  const columns: readonly Column<Group>[] = [
    {
      label: "Count",
      fits: true,
      cell: ({ jobs }) => <span className="badge bad">{formatCount(jobs.length)}</span>,
    },
    {
      label: "Error",
      cell: ({ pattern }) => (
        <a href={linkTo({ ...page, state: "failed", error: pattern })}>
          <code>{pattern}</code>
        </a>
      ),
    },
    {
      label: "Latest",
      cell: ({ latest: { id, number, endedAt } }) => (
        <span>
          <a href={linkTo({ ...page, id: number })}>{id}</a>{" "}
          <span className="muted">{endedAt && <Time at={endedAt} />}</span>
        </span>
      ),
    },
    {
      label: "Actions",
      isPlain: true,
      fits: true,
      cell: ({ jobs, pattern }) => (
        <ActionButton
          subject={subject}
          method="retry"
          title={`Retry ${formatCount(jobs.length)}`}
          ids={jobs.map(({ number }) => number)}
          etags={etagsOf(jobs)}
          affects={`${countOf(jobs.length, nounOf(subject))} with the error “${pattern}”`}
        />
      ),
    },
  ];
  const sample = isComplete
    ? ""
    : `The first ${formatCount(items.length)} of ${formatCount(count)}`;
  return (
    <Card title="Failures by error" aside={sample}>
      <Loaded live={live}>
        {() => (
          <Table
            columns={columns}
            rows={groups.slice(0, GROUPS_SHOWN)}
            keyOf={({ pattern }) => pattern}
          />
        )}
      </Loaded>
      {groups.length > GROUPS_SHOWN && (
        <footer>And {countOf(groups.length - GROUPS_SHOWN, "rarer error")}.</footer>
      )}
    </Card>
  );
}
