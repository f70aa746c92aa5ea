/** The jobs or messages that have ended last. They are listed even if they are no longer stored. */
import { formatMs, msBetween, plural } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page } from "../messages.ts";
import { type Subject, useMethods } from "../session.ts";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { type Job, nounOf } from "./job.tsx";
import { columnOf } from "./listing.tsx";

type Ended = Pick<Job, "startedAt"> & { readonly endedAt: string };

const COLUMNS: readonly Column<Ended>[] = [
  ...["id", "state", "error", "attempts", "endedAt"].map((field) => columnOf(field)),
  {
    label: "Took",
    fits: true,
    cell: ({ startedAt, endedAt }) => startedAt && formatMs(msBetween(startedAt, endedAt)),
  },
];

export function LastEnded({ subject }: { readonly subject: Subject }) {
  const [call, noun] = [useMethods(subject), nounOf(subject)];
  return (
    <Loaded live={useLive([], (signal) => call<Page<Ended>>("lastEnded", {}, signal))}>
      {({ items }) => (
        <>
          <p className="padded muted">
            {items.length > 0
              ? `The last ${plural(noun)} that have ended, of all tenants.`
              : "None."}
            {noun === "job" && " With keepResultMs, their payloads and results are under Kept."}
          </p>
          {items.length > 0 && <Table columns={COLUMNS} rows={items} />}
        </>
      )}
    </Loaded>
  );
}
