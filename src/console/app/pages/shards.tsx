/** The page of a shard map: its members, and its shards with their ranges and owners. */
import type { ShardsExplanation } from "../../../mechanisms/assignment/shards/explanation.ts";
import type { ShardInfo } from "../../../mechanisms/assignment/shards/view.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { formatCount, formatMs } from "../format.ts";
import type { Wire } from "../messages.ts";
import { type Subject, useObject } from "../session.ts";
import { Badge, Card, Quiet, Stats } from "../ui/layout.tsx";
import { type Column, Table } from "../ui/table.tsx";
import type { Fields } from "../ui/value.tsx";
import { ObjectFrame } from "./frame.tsx";
import { Listing } from "./listing.tsx";

type Shards = Wire<ShardsExplanation>;
type Member = Shards["holders"][number];

export function ShardsPage({ subject }: { readonly subject: Subject }) {
  const list = subject.primitive.methods.find(({ name }) => name === "list");
  const columns = shardColumns(subject) as unknown as readonly Column<Fields>[];
  return (
    <ObjectFrame subject={subject} live={useObject<Shards>(subject)}>
      {(shards) => (
        <>
          <Counts {...shards} />
          {list && <Listing subject={subject} method={list} writes={[]} columns={columns} />}
          <Members subject={subject} shards={shards} />
        </>
      )}
    </ObjectFrame>
  );
}

function Counts({ holders, serving, loading, releasing, unowned }: Shards) {
  const stat = (label: string, count: number, tone?: "warn" | "bad") => {
    return { label, value: formatCount(count), tone: count > 0 ? tone : undefined };
  };
  return (
    <Stats
      stats={[
        stat("Members", holders.length),
        stat("Serving", serving),
        stat("Loading", loading, "warn"),
        stat("Releasing", releasing, "warn"),
        stat("No owner", unowned, "bad"),
      ]}
    />
  );
}

function shardColumns(subject: Subject): readonly Column<ShardInfo>[] {
  const bound = (position: string | undefined, none: string) =>
    position ? <code>{position}</code> : <span className="muted">{none}</span>;
  const owner = ({ address, movingTo, pinnedTo }: ShardInfo) => (
    <span>
      {address} {movingTo && `→ ${movingTo} `}
      {pinnedTo && (
        <span className="muted">{pinnedTo === address ? "pinned" : `pinned to ${pinnedTo}`}</span>
      )}
    </span>
  );
  const actions = ({ id, pinnedTo }: ShardInfo) => (
    <div className="row">
      {["split", "merge", pinnedTo === undefined ? "move" : "unpin"].map((method) => (
        <ActionButton
          key={method}
          subject={subject}
          method={method}
          given={{ id }}
          affects={`shard ${id}`}
        />
      ))}
    </div>
  );
  return [
    { label: "Shard", fits: true, cell: ({ id }) => id },
    { label: "From", cell: ({ start }) => bound(start, "start") },
    { label: "Up to", cell: ({ end }) => bound(end, "end") },
    { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
    { label: "Owner", cell: owner },
    { label: "Epoch", fits: true, cell: ({ epoch }) => epoch },
    { label: "Token", fits: true, cell: ({ token }) => token },
    { label: "Actions", isPlain: true, fits: true, cell: actions },
  ];
}

function Members({ subject, shards }: { readonly subject: Subject; readonly shards: Shards }) {
  const { holders, drained } = shards;
  const action = ({ address }: Member) => (
    <ActionButton
      subject={subject}
      method={drained.includes(address) ? "undrain" : "drain"}
      given={{ address }}
      affects={`the member at ${address}`}
    />
  );
  const columns: Column<Member>[] = [
    { label: "Address", cell: ({ address }) => address },
    { label: "Process", cell: ({ who, error }) => (error ? `${who}: ${error}` : who) },
    { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
    { label: "Weight", fits: true, cell: ({ weight }) => weight },
    { label: "For", fits: true, cell: ({ sinceMs = 0 }) => formatMs(sinceMs) },
    { label: "Shards", fits: true, cell: (member) => formatCount(member.shards) },
    { label: "Actions", isPlain: true, fits: true, cell: action },
  ];
  return (
    <Card title="Members" aside={drained.length > 0 && `Drained: ${drained.join(", ")}`}>
      {holders.length === 0 ? <Quiet>None.</Quiet> : <Table columns={columns} rows={holders} />}
    </Card>
  );
}
