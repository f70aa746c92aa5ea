/** The page of a group: its members, and a map and a table of its partitions with their owners. */
import { useState } from "react";
import type { GroupExplanation } from "../../../mechanisms/assignment/group/explanation.ts";
import { countOf, formatCount, formatMs } from "../format.ts";
import type { Wire } from "../messages.ts";
import { type Subject, useObject } from "../session.ts";
import { Badge, Card, Quiet, Stats } from "../ui/layout.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { ObjectFrame } from "./frame.tsx";

type Group = Wire<GroupExplanation>;
type Member = Group["members"][number];
type Partition = Group["assignment"][number];

const ROWS_MAX = 16;
/** Hues that are this far apart stay distinct, however many there are. */
const GOLDEN_ANGLE = 137.5;

export function GroupPage({ subject }: { readonly subject: Subject }) {
  return (
    <ObjectFrame subject={subject} live={useObject<Group>(subject)}>
      {(group) => (
        <>
          <Counts {...group} />
          <Members {...group} />
          <Partitions {...group} />
        </>
      )}
    </ObjectFrame>
  );
}

function Counts({ partitions, members, assignment }: Group) {
  const stat = (label: string, tone: "warn" | "bad", ...states: Partition["state"][]) => {
    const { length } = assignment.filter(({ state }) => states.includes(state));
    return { label, value: formatCount(length), tone: length > 0 ? tone : undefined };
  };
  return (
    <Stats
      stats={[
        { label: "Partitions", value: formatCount(partitions) },
        { label: "Members", value: formatCount(members.length) },
        stat("Moving", "warn", "moving", "stuck"),
        stat("Failing", "bad", "failing"),
        stat("No owner", "bad", "unowned"),
      ]}
    />
  );
}

function Members({ members }: Group) {
  const columns: Column<Member>[] = [
    { label: "Member", cell: ({ id }) => <Owner members={members} id={id} /> },
    { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
    { label: "Zone", fits: true, cell: ({ zone }) => zone },
    { label: "Weight", fits: true, cell: ({ weight }) => weight },
    { label: "For", fits: true, cell: ({ sinceMs }) => formatMs(sinceMs) },
    { label: "Owns", fits: true, cell: ({ owns }) => formatCount(owns) },
    { label: "Partitions", cell: ({ ranges }) => ranges },
  ];
  const hasZones = members.some(({ zone }) => zone !== undefined);
  const shown = columns.filter(({ label }) => hasZones || label !== "Zone");
  return (
    <Card title="Members">
      <Table columns={shown} rows={members} keyOf={({ id }) => id} />
    </Card>
  );
}

function Partitions({ members, assignment }: Group) {
  const [search, setSearch] = useState("");
  const whoOf = (id?: string): string => members.find((each) => each.id === id)?.who ?? "";
  const wanted = search.trim();
  const matches = ({ partition, owner, state }: Partition): boolean =>
    /^\d+$/.test(wanted)
      ? partition === Number(wanted)
      : `${whoOf(owner)} ${state}`.includes(wanted);
  const rank = ({ state }: Partition): number => Number(state === "owned");
  const rows = assignment.filter(matches).toSorted((a, b) => rank(a) - rank(b));
  const columns: Column<Partition>[] = [
    { label: "Partition", fits: true, cell: ({ partition }) => partition },
    { label: "State", fits: true, cell: ({ state }) => <Badge state={state} /> },
    { label: "Owner", cell: ({ owner }) => <Owner members={members} id={owner} /> },
    { label: "Next owner", cell: ({ next }) => <Owner members={members} id={next} /> },
    { label: "Token", fits: true, cell: ({ token }) => token },
  ];
  const field = (
    <input
      type="search"
      aria-label="Find partitions"
      placeholder="Number, owner or state"
      value={search}
      onChange={({ target }) => setSearch(target.value)}
    />
  );
  return (
    <Card title="Partitions" aside={field}>
      <div className="cells padded" aria-hidden="true">
        {assignment.map((each) => (
          <i
            key={each.partition}
            className={`${each.state} ${matches(each) ? "" : "faded"}`}
            style={{ backgroundColor: colorOf(members, each.owner) }}
            title={`${each.partition}: ${each.state} ${whoOf(each.owner)}`}
            onClick={() => setSearch(String(each.partition))}
          />
        ))}
      </div>
      <Table columns={columns} rows={rows.slice(0, ROWS_MAX)} keyOf={(p) => String(p.partition)} />
      {rows.length === 0 && <Quiet>No partition matches.</Quiet>}
      {rows.length > ROWS_MAX && (
        <Quiet>
          {countOf(rows.length - ROWS_MAX, "more partition")}. Search, or click a square.
        </Quiet>
      )}
    </Card>
  );
}

function Owner({ members, id }: { members: Group["members"]; id: string | undefined }) {
  const member = members.find((each) => each.id === id);
  if (member === undefined) return null;
  return (
    <span>
      <i className="swatch" style={{ backgroundColor: colorOf(members, id) }} />
      {member.who}
    </span>
  );
}

function colorOf(members: Group["members"], id: string | undefined): string | undefined {
  const at = members.findIndex((each) => each.id === id);
  return at < 0 ? undefined : `oklch(${at % 2 === 0 ? 66 : 78}% 0.12 ${260 + at * GOLDEN_ANGLE})`;
}
