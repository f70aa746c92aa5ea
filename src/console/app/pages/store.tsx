/** The page of the store: its members, its alarms, and the space that it uses. */
import { Fragment } from "react";
import type { Status } from "../../../protocol/status.ts";
import type { Part } from "../../../protocol/usage.ts";
import { countOf, formatBytes, formatCount, plural, words } from "../format.ts";
import { type Live, useLive } from "../live.ts";
import type { Wire } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { useSession } from "../session.ts";
import { Badge, Card, Heading, Notice, Quiet, type Stat, Stats } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { setBackendTime } from "../ui/time.tsx";
import { Facts } from "../ui/value.tsx";

type Store = NonNullable<Status["store"]>;

const NEARLY_FULL = 0.8;
const ALARMS = {
  NOSPACE:
    "The store is full and refuses new data. Delete what uses the most space, or raise the quota.",
  CORRUPT: "A member has found damaged data. Read the servers' logs.",
  CLOCK: "The store's time and the machine's clock disagree. Check the clock.",
};

export function useStatus(): Live<Wire<Status>> {
  const { client } = useSession();
  return useLive([], (signal) => client.get("/status", {}, signal), { everyMs: 10_000 });
}

/** Sets the clock of relative times by the backend's. */
export function useBackendTime(): void {
  const { client } = useSession();
  const read = async (signal: AbortSignal): Promise<void> => {
    const sentMs = Date.now();
    setBackendTime((await client.get<Wire<Status>>("/status", {}, signal)).at, sentMs);
  };
  useLive([], read, { everyMs: 300_000 });
}

/** Returns one sentence for each thing about the store that needs a person. */
export function concernsOf({ alarms, store }: Wire<Status>): readonly string[] {
  return [
    ...(store?.leader === null ? ["The cluster has no leader, so it accepts no writes."] : []),
    ...alarms.map((alarm) => `${alarm}: ${ALARMS[alarm]}`),
  ];
}

export function StorePage() {
  const { backend, guarantee, redact } = useSession().about;
  return (
    <>
      <Heading title="Store" />
      <Loaded live={useStatus()}>
        {(status) => {
          const { store } = status;
          const concerns = concernsOf(status);
          const { version, revision, term, leader, executor } = store ?? {};
          const hiddenFields = redact.length === 0 ? undefined : redact;
          return (
            <>
              {concerns.map((text) => (
                <Notice key={text} tone="bad">
                  {text}
                </Notice>
              ))}
              {concerns.length === 0 && (
                <Notice tone="good">
                  <b>The store responds, and has no alarms.</b>
                </Notice>
              )}
              {store && <Stats stats={statsOf(store)} />}
              <div className="split">
                <div className="stack">
                  {store?.members && (
                    <Card title="Members">
                      <Table columns={memberColumns(store)} rows={store.members} />
                    </Card>
                  )}
                  <Usage />
                </div>
                <Card title="Backend">
                  <div className="padded">
                    <Facts
                      facts={{
                        backend,
                        version,
                        leader,
                        term,
                        revision,
                        executor,
                        ...guarantee,
                        hiddenFields,
                      }}
                    />
                  </div>
                  {!store && (
                    <footer>
                      Members and totals need access to the whole store, outside any namespace.
                    </footer>
                  )}
                </Card>
              </div>
            </>
          );
        }}
      </Loaded>
    </>
  );
}

function statsOf({ usedBytes, quotaBytes, keys, leases }: Store): readonly Stat[] {
  const quota = quotaBytes && {
    label: `Quota of ${formatBytes(quotaBytes)}`,
    value: `${formatCount((100 * usedBytes) / quotaBytes)} %`,
    tone: usedBytes / quotaBytes >= NEARLY_FULL ? ("warn" as const) : undefined,
  };
  return [
    { label: "Used, with history", value: formatBytes(usedBytes) },
    ...(quota ? [quota] : []),
    { label: "Keys", value: formatCount(keys) },
    { label: "Leases", value: formatCount(leases) },
  ];
}

function memberColumns({
  leader,
}: Store): readonly Column<NonNullable<Store["members"]>[number]>[] {
  return [
    { label: "Name", cell: ({ name }) => name || "not started" },
    {
      label: "Role",
      cell: ({ id, learner }) => (
        <Badge state={id === leader ? "leader" : learner ? "learner" : "follower"} />
      ),
    },
    { label: "Address", cell: ({ clientUrls }) => clientUrls.join(", ") },
    { label: "Id", cell: ({ id }) => <code>{id}</code> },
  ];
}

function Usage() {
  const { client } = useSession();
  const { namespace } = useRoute();
  const live = useLive([], (signal) => client.get<Status>("/status", { usage: true }, signal), {
    everyMs: 60_000,
  });
  const titleOf = ({ kind, name }: Part) => {
    if (name === undefined) return `other ${words(plural(kind))}`;
    const place =
      kind === "namespace"
        ? { page: "store", namespace: [...namespace, name] }
        : { page: kind, name };
    return <a href={linkTo(place)}>{`${words(kind)} ${name}`}</a>;
  };
  return (
    <Card title="Largest objects" aside="Bytes are estimates, without history">
      <Loaded live={live}>
        {({ largest = [] }) =>
          largest.length === 0 ? (
            <Quiet>Nothing is stored here.</Quiet>
          ) : (
            <div className="spans measured padded busy">
              {largest.map((part, at) => (
                <Fragment key={at}>
                  <span>{titleOf(part)}</span>
                  <div className="track">
                    <i style={{ width: `${(100 * part.bytes) / (largest[0]?.bytes ?? 1)}%` }} />
                  </div>
                  <span>
                    {formatBytes(part.bytes)}{" "}
                    <span className="muted wide-only">in {countOf(part.keys, "key")}</span>
                  </span>
                </Fragment>
              ))}
            </div>
          )
        }
      </Loaded>
    </Card>
  );
}
