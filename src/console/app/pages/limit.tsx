/** The page of a rate limit: its rates, and the keys that are at their limit. */
import { useState } from "react";
import type { LimitExplanation } from "../../../mechanisms/aggregation/limit/explanation.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { scan } from "../client.ts";
import { formatCount, label } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { type Subject, useMethods, useObject, useSession } from "../session.ts";
import { Card, Quiet, Stats } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { ObjectFrame } from "./frame.tsx";

type Limit = Wire<LimitExplanation>;
type Key = Limit["limited"][number];

export function LimitPage({ subject }: { readonly subject: Subject }) {
  return (
    <ObjectFrame subject={subject} live={useObject<Limit>(subject)}>
      {(limit) => (
        <>
          <Stats
            stats={[
              ...limit.rates.map(({ rate, burst, algorithm, isGroup }) => ({
                label: `${isGroup ? "Each group" : label(algorithm)}${burst ? `, burst ${burst}` : ""}`,
                value: rate,
              })),
              { label: "Keys in use", value: formatCount(limit.keys) },
            ]}
          />
          <Limited subject={subject} limit={limit} />
        </>
      )}
    </ObjectFrame>
  );
}

function Limited({ subject, limit }: { readonly subject: Subject; readonly limit: Limit }) {
  const call = useMethods(subject);
  // A server that redacts masks the keys, and refuses to list them.
  const showsKeys = useSession().about.redact.length === 0;
  const [pages, setPages] = useState(0);
  const searched = useLive(
    [pages],
    async (signal) => {
      const read = (after?: string) => call<Page<Key>>("list", { state: "limited", after }, signal);
      return pages > 0
        ? await scan(read, { wanted: pages, pages })
        : { items: [], isComplete: false };
    },
    { everyMs: 30_000 },
  );
  const columns: readonly Column<Key>[] = [
    {
      label: "Key",
      cell: ({ key, isGroup }) => [...key, ...(isGroup ? ["all keys"] : [])].join(" / "),
    },
    { label: "Rate", fits: true, cell: ({ rate }) => rate },
    { label: "Next call", fits: true, cell: ({ retryAt = "" }) => <Time at={retryAt} /> },
    {
      label: "Actions",
      isPlain: true,
      fits: true,
      cell: ({ key, rate, burst, algorithm, isGroup }) =>
        showsKeys &&
        !isGroup && (
          <ActionButton
            subject={subject}
            method="reset"
            given={{ key, rate, burst, algorithm, within: undefined }}
            affects={`the key ${key.join(" / ")}`}
          />
        ),
    },
  ];
  const { rate, burst, algorithm } = limit.rates.find(({ isGroup }) => !isGroup) ?? {};
  const reset = !showsKeys && (
    <ActionButton
      subject={subject}
      method="reset"
      summary='clear the usage and the block of a key. Keys are hidden here, so enter it in quotes, such as "ann"'
      given={{ within: undefined }}
      initial={{ rate, burst, algorithm }}
    />
  );
  return (
    <Card title="At the limit" aside={reset}>
      <Loaded
        live={
          pages > 0 ? searched : { data: { items: limit.limited, isComplete: limit.isComplete } }
        }
      >
        {({ items, isComplete }) => (
          <>
            {items.length > 0 && <Table columns={columns} rows={items} />}
            {items.length === 0 && isComplete && <Quiet>No key is at its limit.</Quiet>}
            {!isComplete && (
              <footer className="row small">
                {showsKeys && (
                  <button type="button" onClick={() => setPages(4 * pages || 100)}>
                    Search further
                  </button>
                )}
                Not all keys have been searched.
              </footer>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
