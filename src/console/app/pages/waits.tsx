/** The wait graph: which process waits for which. A deadlock is drawn as a red ring. */
import type {
  Deadlock,
  WaitEdge,
  WaitGraph,
} from "../../../mechanisms/selection/contention/wait-graph.ts";
import { formatMs } from "../format.ts";
import { type Live, useLive } from "../live.ts";
import { linkTo } from "../route.ts";
import { useSession } from "../session.ts";
import { Card, Heading, Notice } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { WaitFigure } from "./wait-figure.tsx";

/** More processes than this make a figure that nobody can read. The table has them all. */
const DRAWN_MAX = 10;

export function useWaits(everyMs: number): Live<WaitGraph> {
  const { client } = useSession();
  return useLive([], (signal) => client.get<WaitGraph>("/waits", {}, signal), { everyMs });
}

const COLUMNS: readonly Column<WaitEdge>[] = [
  { label: "Waiter", cell: ({ waiter }) => waiter },
  {
    label: "Waits for",
    cell: ({ kind, name }) => <a href={linkTo({ page: kind, name })}>{`${kind} ${name}`}</a>,
  },
  { label: "Held by", cell: ({ holder }) => holder },
  { label: "For", fits: true, cell: ({ sinceMs }) => sinceMs !== undefined && formatMs(sinceMs) },
  {
    label: "Deadlock",
    isPlain: true,
    fits: true,
    cell: ({ deadlocked }) => deadlocked && <span className="badge bad">deadlock</span>,
  },
];

export function WaitsPage() {
  return (
    <>
      <Heading
        title="Wait graph"
        summary="Which process waits for a lock or a semaphore, and which holds it."
      />
      <Loaded live={useWaits(2_000)}>
        {({ nodes, edges, deadlocks, truncated }) => (
          <>
            {truncated && (
              <Notice tone="warn">There are too many waits to read. Some are missing here.</Notice>
            )}
            {edges.length === 0 && !truncated && (
              <Notice tone="good">No process is waiting.</Notice>
            )}
            {deadlocks.map((deadlock) => (
              <DeadlockCard key={deadlock.who.join()} {...deadlock} edges={edges} />
            ))}
            {edges.length > 0 && (
              <Card title="All waits">
                {nodes.length <= DRAWN_MAX && deadlocks.length === 0 && (
                  <WaitFigure edges={edges} />
                )}
                <Table columns={COLUMNS} rows={edges} />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function DeadlockCard({ who, summary, edges }: Deadlock & { readonly edges: readonly WaitEdge[] }) {
  const own = edges.filter(({ deadlocked, waiter }) => deadlocked && who.includes(waiter));
  return (
    <Card className="urgent bad" icon="bad" title="Probably a deadlock">
      <p className="padded">{summary.replace(/^probably a deadlock: /, "")}</p>
      {who.length <= DRAWN_MAX && <WaitFigure edges={own} />}
      <footer>
        To end it, restart one of these processes, or revoke its lock if that is revocable. To get
        an error instead of a deadlock, pass <code>within</code> wherever you nest locks.
      </footer>
    </Card>
  );
}
