/** Lists the items of any method that returns pages. Each row has the methods that take its id. */
import { useState } from "react";
import { conditionsFor } from "../actions/action.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { scan } from "../client.ts";
import { capitalize, label } from "../format.ts";
import { useLive } from "../live.ts";
import type { Method, Page } from "../messages.ts";
import { go, useRoute } from "../route.ts";
import { type Subject, useMethods } from "../session.ts";
import { Card, More, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { type Fields, labelOfField, Value } from "../ui/value.tsx";

const SHOWN = 25;

export function columnOf(field: string, title = labelOfField(field)): Column<Fields> {
  return { label: title, cell: (row) => <Value field={field} value={row[field]} /> };
}

interface Props {
  readonly subject: Subject;
  readonly method: Method;
  readonly writes: readonly Method[];
  /** Default: one for each field, and one with the actions. */
  readonly columns?: readonly Column<Fields>[];
}

export function Listing(props: Props) {
  const { subject, method } = props;
  const call = useMethods(subject);
  const route = useRoute();
  const [wanted, setWanted] = useState(SHOWN);
  const states = method.input.properties?.["state"]?.enum?.map(String);
  const state = states?.find((each) => each === route.state);
  const live = useLive(
    [state],
    (signal) => {
      const input = { state, limit: Math.min(wanted, 1_000) };
      const read = (after?: string) => call<Page<Fields>>(method.name, { ...input, after }, signal);
      return scan(read, { wanted, pages: 10 });
    },
    { size: wanted },
  );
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
        {({ items, isComplete }) => (
          <>
            {items.length === 0 ? (
              <Quiet>None.</Quiet>
            ) : (
              <Table columns={props.columns ?? columnsOf(props, items)} rows={items} />
            )}
            {!isComplete && <More onClick={() => setWanted(wanted * 2)} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function columnsOf({ subject, writes }: Props, rows: readonly Fields[]): readonly Column<Fields>[] {
  const fields = [...new Set(rows.flatMap(Object.keys))].filter(
    (field) => !/^(cut|etag)$/.test(field),
  );
  const columns = fields.map((field) => columnOf(field));
  // The first required field of a method names the item that it acts on, unless it is a list.
  const methods = writes.flatMap((method) => {
    const { required: [field = ""] = [], properties } = method.input;
    const isName = /string|integer/.test(properties?.[field]?.type ?? "");
    return fields.includes(field) && isName ? [{ method, field }] : [];
  });
  if (methods.length === 0) return columns;
  const cell = (row: Fields) => (
    <div className="row">
      {methods.map(({ method, field }) => (
        <ActionButton
          key={method.name}
          subject={subject}
          method={method.name}
          given={{ [field]: row[field], ...conditionsFor(method, { ifMatch: row["etag"] }) }}
          affects="1 item"
        />
      ))}
    </div>
  );
  return [...columns, { label: "Actions", isPlain: true, fits: true, cell }];
}
