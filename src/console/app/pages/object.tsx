/** The page of an object of any kind. It is made from the explanation and the methods alone. */
import { useState } from "react";
import { ActionButton, isForPrograms, useAllowedMethods } from "../actions/buttons.tsx";
import { openFields } from "../actions/form.tsx";
import { scan } from "../client.ts";
import { capitalize, label } from "../format.ts";
import { useLive } from "../live.ts";
import type { AnyObject, Method, Page } from "../messages.ts";
import { go, linkTo, useRoute } from "../route.ts";
import { type Subject, useMethods, useObject } from "../session.ts";
import { Card, Notice, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Facts, type Fields, labelOfField, Value } from "../ui/value.tsx";
import { DataCards, ObjectFrame } from "./frame.tsx";
import { useWaits } from "./waits.tsx";

const SHOWN = 25;
const IDENTIFIERS = ["id", "key"];
/** The heading shows these fields of an explanation. */
const IN_HEADING = ["kind", "name", "summary", "trouble"];
/** `who` has these fields of a holder or waiter. */
const IN_WHO = ["service", "host", "pid", "label"];

export function ObjectPage({ subject }: { readonly subject: Subject }) {
  const methods = useAllowedMethods(subject).filter((method) => !isForPrograms(method));
  const needs = (method: Method): readonly string[] => method.input.required ?? [];
  const listings = methods.filter(
    (each) => each.result.properties?.["items"] && needs(each).length === 0,
  );
  const writes = methods.filter(({ access, creates }) => access === "write" && !creates);
  const onItems = writes.filter((each) => needs(each).some((field) => IDENTIFIERS.includes(field)));
  const buttons = writes
    .filter((each) => !onItems.includes(each) && !["pause", "resume"].includes(each.name))
    .slice(0, 3)
    .map(({ name }) => <ActionButton key={name} subject={subject} method={name} />);
  return (
    <ObjectFrame subject={subject} live={useObject(subject)} buttons={buttons}>
      {(object) => (
        <>
          {object.waiters.length > 0 && <DeadlockNotice {...object} />}
          <Parties title="Holders" parties={object.holders} />
          <Parties title="Waiters" parties={object.waiters} />
          <Details object={object} />
          {listings.map((method) => (
            <Listing key={method.name} subject={subject} method={method} onItems={onItems} />
          ))}
        </>
      )}
    </ObjectFrame>
  );
}

function DeadlockNotice({ kind, name }: AnyObject) {
  const { edges = [] } = useWaits(10_000).data ?? {};
  if (!edges.some((edge) => edge.deadlocked && edge.kind === kind && edge.name === name))
    return null;
  return (
    <Notice tone="bad">
      <p>
        <b>Probably a deadlock.</b> The holder and a waiter wait for each other.{" "}
        <a href={linkTo({ page: "waits" })}>Show the wait graph</a>
      </p>
    </Notice>
  );
}

export function Parties({
  title,
  parties,
}: {
  readonly title: string;
  readonly parties: readonly object[];
}) {
  if (parties.length === 0) return null;
  const rows = parties as readonly Fields[];
  const labels: Fields = { sinceMs: "For", position: "Place" };
  const fields = new Set(["position", "who", "sinceMs", ...rows.flatMap(Object.keys)]);
  const columns = [...fields]
    .filter((field) => !IN_WHO.includes(field) && rows.some((row) => field in row))
    .map((field) => columnOf(field, labels[field] as string | undefined));
  return (
    <Card title={title}>
      <Table columns={columns} rows={rows} />
    </Card>
  );
}

function columnOf(field: string, title = labelOfField(field)): Column<Fields> {
  return { label: title, cell: (row) => <Value field={field} value={row[field]} /> };
}

function Details({ object }: { readonly object: AnyObject }) {
  const { holders: _holders, waiters: _waiters, value, ...rest } = object as AnyObject & Fields;
  const own = Object.entries(rest).filter(([field]) => !IN_HEADING.includes(field));
  const isScalar = typeof value !== "object";
  return (
    <>
      {!isScalar && <DataCards values={{ value }} />}
      {(own.length > 0 || (isScalar && value !== undefined)) && (
        <Card title="Details">
          <div className="padded">
            <Facts facts={{ ...(isScalar && { value }), ...Object.fromEntries(own) }} />
          </div>
        </Card>
      )}
    </>
  );
}

/** The items of a method that returns pages. Each row has the methods that take its id or key. */
function Listing(props: {
  readonly subject: Subject;
  readonly method: Method;
  readonly onItems: readonly Method[];
}) {
  const { subject, method, onItems } = props;
  const call = useMethods(subject);
  const route = useRoute();
  const [wanted, setWanted] = useState(SHOWN);
  const states = method.input.properties?.["state"]?.enum?.map(String);
  const state = states?.find((each) => each === route.state);
  const live = useLive([state, wanted], (signal) => {
    const input = { state, limit: Math.min(wanted, 1_000) };
    return scan((after) => call<Page<Fields>>(method.name, { ...input, after }, signal), {
      wanted,
      pages: 10,
    });
  });
  const buttons = (row: Fields) =>
    onItems.flatMap((each) => {
      const known = openFields({ subject, method: each }).filter(
        ({ name, isRequired }) => isRequired && IDENTIFIERS.includes(name),
      );
      if (!known.every(({ name }) => name in row)) return [];
      const given = Object.fromEntries(known.map(({ name }) => [name, row[name]]));
      return (
        <ActionButton
          key={each.name}
          subject={subject}
          method={each.name}
          given={given}
          affects="this item"
        />
      );
    });
  const filter = states && (
    <select
      aria-label="State"
      value={state ?? ""}
      onChange={({ target }) => go({ ...route, state: target.value })}
    >
      <option value="">All states</option>
      {states.map((each) => (
        <option key={each} value={each}>
          {label(each)}
        </option>
      ))}
    </select>
  );
  return (
    <Card title={capitalize(method.summary.replace(/^(list|show) (the )?/, ""))} aside={filter}>
      <Loaded live={live}>
        {({ items, isComplete }) => {
          const fields = [...new Set(items.flatMap(Object.keys))].filter(
            (field) => field !== "cut",
          );
          const columns = fields.map((field) => columnOf(field));
          if (items.some((row) => buttons(row).length > 0))
            columns.push({
              label: "Actions",
              isPlain: true,
              fits: true,
              cell: (row) => <div className="row">{buttons(row)}</div>,
            });
          return (
            <>
              {items.length === 0 ? <Quiet>None.</Quiet> : <Table columns={columns} rows={items} />}
              {!isComplete && (
                <footer className="small">
                  <button type="button" onClick={() => setWanted(wanted * 2)}>
                    Show more
                  </button>
                </footer>
              )}
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}
