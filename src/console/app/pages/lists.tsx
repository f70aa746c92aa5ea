/** Objects as lines, as a table, and as the page of one kind, on which the table can be sorted. */
import { useState } from "react";
import { formatCount, formatMs, label, plural, words } from "../format.ts";
import type { AnyObject, Primitive } from "../messages.ts";
import { backlogOf, countIn, COUNTS, drainMsOf, slownessOf, useRanked } from "../ranking.ts";
import { go, linkTo, useRoute } from "../route.ts";
import { Sparkline } from "../ui/chart.tsx";
import { Heading, More, Quiet, toneOf } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, sorted, Table } from "../ui/table.tsx";
import { Sentence } from "../ui/time.tsx";
import { Sample } from "./samples.tsx";

const [SHOWN, READ] = [50, 1_000];

export function ObjectLine(props: { readonly object: AnyObject; readonly showsKind?: boolean }) {
  const { kind, name, summary, trouble } = props.object;
  return (
    <li>
      <a className="line" href={linkTo({ page: kind, name })}>
        {props.showsKind && <span className="kind">{words(kind)}</span>} <b>{name}</b>{" "}
        <span className={`text ${trouble === undefined ? "muted" : "bad toned"}`}>
          <Sentence text={trouble ?? summary} />
        </span>
      </a>
    </li>
  );
}

export function hasStats({ kind, methods }: Primitive): boolean {
  return kind in COUNTS && methods.some(({ name }) => name === "stats");
}

/** Leaves out a zero, so that the other figures stand out. */
function figure(
  title: string,
  sortBy: (object: AnyObject) => number,
  format: (value: number, object: AnyObject) => string,
  isBad?: (object: AnyObject) => boolean,
): Column<AnyObject> {
  const cell = (object: AnyObject) =>
    sortBy(object) > 0 && (
      <span className={isBad?.(object) ? "bad toned" : ""}>{format(sortBy(object), object)}</span>
    );
  return { label: title, fits: true, sortBy, cell };
}

const WAIT = figure(
  "Longest wait",
  ({ wait }) => wait?.longestMs ?? 0,
  formatMs,
  (object) => slownessOf(object) > 0,
);
const DRAIN = figure(
  "Drains in",
  (object) => drainMsOf(object, backlogOf(object)),
  (ms, object) => {
    if ("paused" in object && object.paused === true) return "paused";
    return ms === Infinity
      ? "no progress"
      : `${object.activity?.etaMs ? "" : "over "}${formatMs(ms)}`;
  },
);
const RATE: Column<AnyObject> = {
  label: "Ended per min",
  fits: true,
  sortBy: ({ activity }) => activity?.endedPerMin ?? 0,
  cell: ({ activity }) =>
    activity && (
      <span title="The chart shows the last 30 minutes">
        <Sparkline values={activity.ended} /> {formatCount(activity.endedPerMin)}
      </span>
    ),
};

export function columnsOf(primitive: Primitive, showsTrouble: boolean): Column<AnyObject>[] {
  const counts = (COUNTS[primitive.kind] ?? []).map((field) => {
    const isBad = (): boolean => toneOf(words(field)) === "bad";
    return figure(label(field), (object) => countIn(object, field), formatCount, isBad);
  });
  const cell = ({ kind, name, trouble }: AnyObject) => (
    <>
      <a href={linkTo({ page: kind, name })}>{name}</a>
      {showsTrouble && trouble && (
        <div className="bad toned clamp">
          <Sentence text={trouble} />
        </div>
      )}
    </>
  );
  const first: Column<AnyObject> = { label: "Name", sortBy: ({ name }) => name, cell };
  if (hasStats(primitive)) return [first, ...counts, WAIT, DRAIN, RATE];
  const state = { label: "State", cell: ({ summary }: AnyObject) => <Sentence text={summary} /> };
  return [first, state, ...(counts.length > 0 ? [...counts, WAIT] : [])];
}

export function KindPage({ primitive }: { readonly primitive: Primitive }) {
  const { kind, summary } = primitive;
  const route = useRoute();
  const { search = "", sort = "" } = route;
  const [shown, setShown] = useState(SHOWN);
  const [wanted, setWanted] = useState(READ);
  const [columns, kinds] = [columnsOf(primitive, true), words(plural(kind))];
  return (
    <>
      <Heading title={label(plural(kind))} summary={`${summary}.`}>
        <input
          type="search"
          aria-label="Name begins with"
          placeholder="Name begins with…"
          value={search}
          onChange={({ target }) => go({ ...route, search: target.value }, "replace")}
        />
      </Heading>
      <Loaded live={useRanked(kind, wanted, search)}>
        {({ items, isComplete }) => (
          <div className="card objects">
            {!isComplete && (
              <header className="small">
                Only the first {formatCount(items.length)} {kinds} by name are compared.
                <button type="button" onClick={() => setWanted(wanted * 4)}>
                  Read more
                </button>
              </header>
            )}
            {items.length > 0 ? (
              <Table
                columns={columns}
                rows={sorted(items, columns, sort).slice(0, shown)}
                keyOf={({ name }) => name}
                sort={sort}
                onSort={(next) => go({ ...route, sort: next }, "replace")}
              />
            ) : search === "" ? (
              <div className="padded stack tight">
                <p className="muted">There are no {kinds} in this namespace. This makes one:</p>
                <Sample primitive={primitive} />
              </div>
            ) : (
              <Quiet>No name begins with “{search}”.</Quiet>
            )}
            <More left={items.length - shown} onClick={() => setShown(shown * 4)} />
          </div>
        )}
      </Loaded>
    </>
  );
}
