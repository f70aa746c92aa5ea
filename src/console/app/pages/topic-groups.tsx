/** The groups on a topic's page: each partition with its owner and lag, and the events that failed. */
import { useState } from "react";
import type { GroupLag } from "../../../mechanisms/ordering/topic/consumer/lag.ts";
import type { DeadLetter } from "../../../mechanisms/ordering/topic/consumer/operations.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { countOf, formatCount } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { slownessOf } from "../ranking.ts";
import { type Subject, useMethods } from "../session.ts";
import { Badge, Card, More, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Attempts } from "../ui/timeline.tsx";
import { History } from "./history.tsx";

type Group = Wire<GroupLag>;
type Partition = Group["partitions"][number];
type Letter = Wire<DeadLetter>;

interface Props {
  readonly subject: Subject;
  readonly group: Group;
}

const SHOWN = 16;
const LETTERS_MAX = 1_000;

/** The history of one group. At first, that is the group which is furthest behind. */
export function GroupHistory(props: {
  readonly subject: Subject;
  readonly groups: readonly Group[];
}) {
  const { subject, groups } = props;
  const [worst] = groups.toSorted((a, b) => slownessOf(b) - slownessOf(a) || b.lag - a.lag);
  const [name, setName] = useState(worst?.group);
  const chosen = groups.find(({ group }) => group === name) ?? worst;
  if (chosen === undefined) return null;
  return (
    <History subject={subject} of={chosen} backlog={chosen.lag} remedy={remedyOf(chosen)}>
      <select
        aria-label="Group"
        value={chosen.group}
        onChange={({ target }) => setName(target.value)}
      >
        {groups.map(({ group }) => (
          <option key={group} value={group}>
            Group {group}
          </option>
        ))}
      </select>
    </History>
  );
}

function remedyOf({ group, members, partitions }: Group): string {
  if (members === 0) return `Start the workers of group ${group}, or delete it if it is not used.`;
  if (partitions.some(({ failing }) => failing && failing.state !== "snoozed"))
    return `An event of group ${group} keeps failing. Remove the cause and retry it, or skip it.`;
  const behind = partitions.filter(({ lag }) => lag > 0);
  const faster = "the handler faster, or use workBatches.";
  return new Set(behind.map(({ owner }) => owner)).size < behind.length
    ? `Group ${group} can handle ${behind.length} partitions at once: add workers, or raise their concurrency. Beyond that, make ${faster}`
    : `More workers do not help group ${group}, because a partition has one handler at a time. Make ${faster}`;
}

export function TopicGroup({ subject, group }: Props) {
  const { group: name, members, lag, missed, deadLetters, partitions } = group;
  const [shown, setShown] = useState(SHOWN);
  const rank = ({ failing, lag }: Partition): number => (failing ? Number.MAX_VALUE : lag);
  // A short list keeps its order, so that its rows do not jump.
  const rows =
    partitions.length > SHOWN ? partitions.toSorted((a, b) => rank(b) - rank(a)) : partitions;
  const columns: Column<Partition>[] = [
    { label: "Partition", fits: true, cell: ({ partition }) => String(partition) },
    { label: "Owner", cell: ({ owner }) => owner ?? <span className="muted">none</span> },
    { label: "Position", fits: true, cell: ({ position }) => formatCount(position) },
    { label: "Lag", fits: true, cell: ({ lag }) => formatCount(lag) },
  ];
  if (partitions.some(({ failing }) => failing !== undefined))
    columns.push(
      { label: "Waits at", cell: ({ failing }) => failing && <Failure {...failing} /> },
      actionsColumn(subject, name, ["retry", "skip"], ({ partition, failing }) =>
        failing === undefined ? undefined : { partition, position: failing.position },
      ),
    );
  const facts = [countOf(members, "member"), `lag ${formatCount(lag)}`];
  if (missed > 0) facts.push(`${formatCount(missed)} missed`);
  const aside = (
    <div className="row small">
      <span className="muted">{facts.join(" · ")}</span>
      <ActionButton subject={subject} method="reset" given={{ group: name }} />
      {members === 0 && (
        <ActionButton subject={subject} method="deleteGroup" given={{ group: name }} />
      )}
    </div>
  );
  return (
    <>
      <Card title={`Group ${name}`} aside={aside}>
        <Table columns={columns} rows={rows.slice(0, shown)} keyOf={(row) => `${row.partition}`} />
        {rows.length > shown && <More onClick={() => setShown(4 * shown)} />}
      </Card>
      {deadLetters > 0 && <DeadLetters subject={subject} group={group} />}
    </>
  );
}

function DeadLetters({ subject, group: { group, deadLetters } }: Props) {
  const call = useMethods(subject);
  const [limit, setLimit] = useState(SHOWN);
  const live = useLive(
    [group],
    (signal) => call<Page<Letter>>("deadLetters", { group, limit }, signal),
    { size: limit },
  );
  const columns: Column<Letter>[] = [
    { label: "Partition", fits: true, cell: ({ partition }) => String(partition) },
    { label: "Payload", cell: ({ payload }) => <code>{JSON.stringify(payload)}</code> },
    { label: "Failure", cell: (letter) => <Failure {...letter} /> },
    actionsColumn(subject, group, ["redrive", "discard"], ({ partition, position }) => {
      return { partition, position };
    }),
  ];
  const aside = (
    <div className="row small">
      <ActionButton
        subject={subject}
        method="redrive"
        title={`Redrive ${formatCount(deadLetters)}`}
        given={{ group, partition: undefined, position: undefined }}
        affects={countOf(deadLetters, "dead letter")}
      />
    </div>
  );
  return (
    <Card title={`Dead letters of ${group}`} aside={aside}>
      <Loaded live={live}>
        {({ items, next }) => (
          <>
            {items.length === 0 && <Quiet>None.</Quiet>}
            <Table columns={columns} rows={items} keyOf={(e) => `${e.partition}/${e.position}`} />
            {next !== undefined && items.length === limit && limit < LETTERS_MAX && (
              <More onClick={() => setLimit(Math.min(4 * limit, LETTERS_MAX))} />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function Failure(event: Pick<Letter, "position" | "error" | "history"> & { state: string }) {
  return (
    <details>
      <summary>
        <Badge state={event.state} /> Event {event.position}: {event.error}
      </summary>
      <ol className="timeline">
        <Attempts history={event.history} />
      </ol>
    </details>
  );
}

function actionsColumn<Row>(
  subject: Subject,
  group: string,
  methods: readonly string[],
  eventOf: (row: Row) => { readonly partition: number; readonly position: number } | undefined,
): Column<Row> {
  const cell = (row: Row) => {
    const event = eventOf(row);
    if (event === undefined) return null;
    const affects = `event ${event.position} of partition ${event.partition} in group ${group}`;
    const props = { subject, affects, given: { group, ...event } };
    return (
      <div className="row small">
        {methods.map((method) => (
          <ActionButton key={method} method={method} {...props} />
        ))}
      </div>
    );
  };
  return { label: "Actions", isPlain: true, fits: true, cell };
}
