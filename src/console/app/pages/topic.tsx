/** The page of a topic: its groups, its events page by page, and its partitions. */
import type { TopicEvent } from "../../../mechanisms/ordering/topic/events.ts";
import type { TopicExplanation } from "../../../mechanisms/ordering/topic/topic.ts";
import { formatBytes, formatCount } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { go, linkTo, useRoute } from "../route.ts";
import { type Subject, useMethods, useObject } from "../session.ts";
import { Card, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { ObjectFrame } from "./frame.tsx";
import { GroupHistory, TopicGroup } from "./topic-groups.tsx";

type Topic = Wire<TopicExplanation>;
type Partition = Topic["partitions"][number];
type Event = Wire<Omit<TopicEvent, "missed">>;

const SHOWN = 20;

export function TopicPage({ subject }: { readonly subject: Subject }) {
  return (
    <ObjectFrame subject={subject} live={useObject<Topic>(subject)}>
      {(topic) => (
        <>
          <GroupHistory subject={subject} groups={topic.groups} />
          {topic.groups.map((group) => (
            <TopicGroup key={group.group} subject={subject} group={group} />
          ))}
          <Events subject={subject} partitions={topic.partitions} />
          <Partitions partitions={topic.partitions} />
        </>
      )}
    </ObjectFrame>
  );
}

const EVENT_COLUMNS: readonly Column<Event>[] = [
  { label: "Position", fits: true, cell: ({ position }) => String(position) },
  { label: "Published", fits: true, cell: ({ publishedAt }) => <Time at={publishedAt} /> },
  { label: "Key", cell: ({ key }) => key },
  { label: "Payload", cell: ({ payload }) => <code>{JSON.stringify(payload)}</code> },
];

/** The route's `view` is the partition, and `from` the first position. Without one, it follows. */
function Events(props: { readonly subject: Subject; readonly partitions: readonly Partition[] }) {
  const { subject, partitions } = props;
  const call = useMethods(subject);
  const route = useRoute();
  const chosen = partitions.find(({ partition }) => String(partition) === route.view);
  const {
    partition = 0,
    first = 0,
    next = 0,
  } = chosen ?? partitions.find((each) => each.bytes > 0) ?? {};
  const given = /^\d{1,15}$/.test(route.from ?? "") ? Number(route.from) : undefined;
  const from = Math.max(first, given ?? next - SHOWN);
  const live = useLive(
    [partition, given],
    (signal) => call<Page<Event>>("events", { partition, from, limit: SHOWN }, signal),
    { size: from },
  );
  const after = (live.data?.items.at(-1)?.position ?? next) + 1;
  const button = (text: string, position: number | undefined, isDisabled: boolean) => (
    <button
      type="button"
      disabled={isDisabled}
      onClick={() => go({ ...route, view: String(partition), from: position?.toString() })}
    >
      {text}
    </button>
  );
  const choice = partitions.length > 1 && (
    <select
      aria-label="Partition"
      value={partition}
      onChange={({ target }) => go({ ...route, view: target.value, from: undefined })}
    >
      {partitions.map((each) => (
        <option key={each.partition} value={each.partition}>
          Partition {each.partition}
        </option>
      ))}
    </select>
  );
  return (
    <Card title="Events" aside={choice}>
      <Loaded live={live}>
        {({ items }) =>
          items.length === 0 ? (
            <Quiet>None.</Quiet>
          ) : (
            <Table columns={EVENT_COLUMNS} rows={items} keyOf={(row) => String(row.position)} />
          )
        }
      </Loaded>
      <footer className="row small">
        {button("Oldest", first, from <= first)}
        {button("Older", Math.max(first, from - SHOWN), from <= first)}
        {button("Newer", after, after >= next)}
        {button("Newest", undefined, given === undefined)}
      </footer>
    </Card>
  );
}

function Partitions({ partitions }: { readonly partitions: readonly Partition[] }) {
  const route = useRoute();
  const columns: readonly Column<Partition>[] = [
    {
      label: "Partition",
      cell: ({ partition }) => (
        <a href={linkTo({ ...route, view: String(partition), from: undefined })}>{partition}</a>
      ),
    },
    { label: "First position", cell: ({ first }) => formatCount(first) },
    { label: "Next position", cell: ({ next }) => formatCount(next) },
    { label: "Size", cell: ({ bytes }) => formatBytes(bytes) },
    { label: "Last event", cell: ({ lastPublishedAt: at }) => at && <Time at={at} /> },
  ];
  return (
    <Card title="Partitions">
      <Table columns={columns} rows={partitions} />
    </Card>
  );
}
