/** The page of an object of any kind. It is made from the explanation and the methods alone. */
import { ShownObject } from "../actions/action.ts";
import { ActionButton, isForPrograms, useAllowedMethods } from "../actions/buttons.tsx";
import type { AnyObject } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { type Subject, useItem, useObject } from "../session.ts";
import { Card, Notice } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Table } from "../ui/table.tsx";
import { Facts, type Fields } from "../ui/value.tsx";
import { DataCards, ObjectFrame } from "./frame.tsx";
import { columnOf, Listing } from "./listing.tsx";
import { useWaits } from "./waits.tsx";

/** The heading and the waiters show these fields of an explanation. */
const IN_HEADING = ["kind", "name", "summary", "trouble", "wait"];
/** `who` has these fields of a holder or waiter. */
const IN_WHO = ["service", "host", "pid", "label"];

export function ObjectPage({ subject }: { readonly subject: Subject }) {
  const { id } = useRoute();
  const methods = useAllowedMethods(subject).filter((method) => !isForPrograms(method));
  const listings = methods.filter(
    (each) => each.result.properties?.["items"] && !each.input.required?.length,
  );
  const writes = methods.filter(({ access, creates }) => access === "write" && !creates);
  const buttons = writes
    .filter(
      ({ name, input }) =>
        !/^(pause|resume)$/.test(name) &&
        !input.required?.some((field) => /^(id|key)$/.test(field)),
    )
    .slice(0, 3)
    .map(({ name }) => <ActionButton key={name} subject={subject} method={name} />);
  const live = useObject(subject);
  return (
    <ShownObject value={conditionsOf(live.data)}>
      <ObjectFrame subject={subject} live={live} buttons={buttons}>
        {(object) => (
          <>
            {object.waiters.length > 0 && <DeadlockNotice {...object} />}
            {id !== undefined && <Item subject={subject} id={id} />}
            <Parties title="Holders" parties={object.holders} />
            <Parties title="Waiters" parties={object.waiters} />
            <Details object={object} />
            {listings.map((method) => (
              <Listing key={method.name} subject={subject} method={method} writes={writes} />
            ))}
          </>
        )}
      </ObjectFrame>
    </ShownObject>
  );
}

/** No holder has the token 0, and no stored value has the revision 0. */
function conditionsOf(
  object: (AnyObject & { readonly revision?: number }) | null | undefined,
): Fields {
  if (object === undefined) return {};
  const [holder] = (object?.holders ?? []) as readonly object[] as readonly Fields[];
  return { ifToken: holder?.["token"] ?? 0, ifRevision: object?.revision ?? 0 };
}

/** The key or hold that a search has found. */
function Item({ subject, id }: { readonly subject: Subject; readonly id: string }) {
  return (
    <Card title={id}>
      <Loaded live={useItem<Fields>(subject, id)}>
        {(item) => (
          <div className="padded">
            {item ? (
              <Facts facts={{ ...item, ok: undefined, etag: undefined }} />
            ) : (
              "It is no longer stored."
            )}
          </div>
        )}
      </Loaded>
    </Card>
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
