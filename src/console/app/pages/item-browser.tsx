/**
 * Lists the jobs of a queue or the runs of a saga, by state. The store has no index of payloads, so
 * a search reads the items page by page, and says if it has not read them all.
 */
import { type ReactNode, useEffect, useRef, useState } from "react";
import { scan } from "../client.ts";
import { formatCount, label, plural } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page } from "../messages.ts";
import { go, linkTo, useRoute } from "../route.ts";
import { readItem, type Subject, useMethods, useSession } from "../session.ts";
import { Quiet, toneOf } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { type Column, Table } from "../ui/table.tsx";

const SHOWN = 25;
const SEARCH = { limit: 200, pages: 10 };
const FILTERS = [
  ["tenant", "Only this tenant"],
  ["step", "May still need this step"],
] as const;

export interface BrowserProps<Item> {
  readonly subject: Subject;
  /** Such as `job`. */
  readonly noun: string;
  /** The states, with their number of items if that is known. */
  readonly states: readonly (readonly [state: string, count?: number, title?: string])[];
  /** Shown in place of the list for the state `ended`. */
  readonly ended?: ReactNode;
  /** The state to show if the link names none. It stays while the page is open. */
  readonly first: string;
  readonly columns: (state: string) => readonly Column<Item>[];
  /** The id to pass to methods. */
  readonly idOf: (item: Item) => string;
  readonly filter?: { readonly text: string; readonly keeps: (item: Item) => boolean } | undefined;
  /** The buttons for the selected items, or for all in the state if none is selected. */
  readonly actions: (state: string, selected: readonly Item[]) => ReactNode;
}

export function ItemBrowser<Item>(props: BrowserProps<Item>) {
  const { noun, states, filter } = props;
  const route = useRoute();
  const [first] = useState(props.first);
  const { page, name, search = "", tenant, step } = route;
  const list = props.subject.primitive.methods.find((each) => each.name === "list");
  const state =
    ["all", ...states.map(([each]) => each)].find((each) => each === route.state) ?? first;
  const card = useRef<HTMLElement>(null);
  // A link higher up on the page has chosen these items.
  useEffect(() => {
    if (route.state !== undefined) card.current?.scrollIntoView({ block: "nearest" });
  }, [route.state, route.error, tenant]);
  return (
    <section ref={card} className="card" aria-label={label(plural(noun))}>
      <nav className="tabs" aria-label="States">
        {[["all"] as const, ...states].map(([each, count = 0, title = label(each)]) => (
          <a
            key={each}
            href={linkTo({ page, name, search, tenant, step, state: each })}
            aria-current={each === state || undefined}
          >
            {title}
            {count > 0 && !tenant && !step && (
              <span className={`badge ${toneOf(each) === "bad" ? "bad" : "idle"}`}>
                {formatCount(count)}
              </span>
            )}
          </a>
        ))}
      </nav>
      {state === "ended" ? (
        props.ended
      ) : (
        <Items
          {...props}
          state={state}
          search={search}
          view={JSON.stringify([state, search, tenant, step, filter?.text])}
        >
          <input
            type="search"
            aria-label={`Search ${plural(noun)}`}
            placeholder="Search by id, data or error"
            value={search}
            onChange={({ target }) => go({ ...route, search: target.value }, "replace")}
          />
          {FILTERS.filter(([field]) => list?.input.properties?.[field]).map(([field, text]) => (
            <input
              key={field}
              type="search"
              aria-label={text}
              placeholder={text}
              value={route[field] ?? ""}
              onChange={({ target }) => go({ ...route, [field]: target.value }, "replace")}
            />
          ))}
          {filter && (
            <a
              className="badge bad"
              href={linkTo({ ...route, error: undefined })}
              title={filter.text}
            >
              One error only ×
            </a>
          )}
        </Items>
      )}
    </section>
  );
}

interface ItemsProps<Item> extends BrowserProps<Item> {
  readonly state: string;
  readonly search: string;
  /** Changes when other items are listed. */
  readonly view: string;
  readonly children: ReactNode;
}

function Items<Item>(props: ItemsProps<Item>) {
  const { noun, state, search, filter, view, idOf } = props;
  const { about } = useSession();
  const [depth, setDepth] = useState({ view, times: 1 });
  const times = depth.view === view ? depth.times : 1;
  const live = useItems(props, times);
  const [ticked, setTicked] = useState<readonly string[]>([]);
  // An item that has left the list is no longer selected.
  const listed = live.data?.items.map(idOf) ?? [];
  const selected = live.data?.items.filter((item) => ticked.includes(idOf(item))) ?? [];
  const ids = selected.map(idOf);
  const tick = (id: string): void =>
    setTicked(ids.includes(id) ? ids.filter((each) => each !== id) : [...ids, id]);
  const box: Column<Item> = {
    label: "Select",
    isPlain: true,
    fits: true,
    cell: (item) => (
      <input
        type="checkbox"
        aria-label={`Select ${idOf(item)}`}
        checked={ids.includes(idOf(item))}
        onChange={() => tick(idOf(item))}
      />
    ),
  };
  const canWrite = about.access === "write";
  const isFiltered = search !== "" || filter !== undefined;
  return (
    <>
      <div className="row toolbar small">
        {props.children}
        {canWrite && listed.length > 0 && (
          <button type="button" onClick={() => setTicked(ids.length > 0 ? [] : listed)}>
            {ids.length > 0 ? "Select none" : "Select these"}
          </button>
        )}
        {(ids.length > 0 || (!isFiltered && listed.length > 0)) && props.actions(state, selected)}
      </div>
      <Loaded live={live}>
        {({ items, isComplete }) => (
          <>
            {items.length === 0 ? (
              <Quiet>
                No {plural(noun)} {isFiltered ? "match" : "here"}.
              </Quiet>
            ) : (
              <Table
                columns={[...(canWrite ? [box] : []), ...props.columns(state)]}
                rows={items}
                keyOf={idOf}
              />
            )}
            {!isComplete && (
              <footer className="row small">
                <button type="button" onClick={() => setDepth({ view, times: times * 2 })}>
                  {isFiltered ? "Search further" : "Show more"}
                </button>
                {isFiltered && `Not all ${plural(noun)} have been searched.`}
              </footer>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function useItems<Item>(
  { subject, state, search, filter, view, idOf }: ItemsProps<Item>,
  times: number,
) {
  const call = useMethods(subject);
  const { tenant, step } = useRoute();
  const isFiltered = search !== "" || filter !== undefined;
  // If the method can search, it also sees the parts of long values that a list leaves out.
  const list = subject.primitive.methods.find(({ name }) => name === "list");
  // A server that redacts refuses to search.
  const { redact } = useSession().about;
  const onServer =
    search !== "" && redact.length === 0 && list?.input.properties?.["search"] !== undefined;
  const keeps = (item: Item): boolean =>
    filter?.keeps(item) !== false &&
    (onServer || textOf(item).toLowerCase().includes(search.toLowerCase()));
  return useLive(
    [view],
    async (signal) => {
      const wanted = SHOWN * times;
      const limit = isFiltered ? SEARCH.limit : Math.min(wanted, 1_000);
      const input = {
        state: state === "all" ? undefined : state,
        limit,
        tenant,
        step,
        ...(onServer && { search }),
      };
      const readPage = async (after: string | undefined): Promise<Page<Item>> => {
        const page = await call<Page<Item>>("list", { ...input, after }, signal);
        return { ...page, items: page.items.filter(keeps) };
      };
      const found = await scan(readPage, { wanted, pages: SEARCH.pages * times });
      // An exact id finds its item in any state, however long the list is.
      const exact =
        search === "" || tenant || step ? null : await readItem<Item>(call, search, signal);
      if (exact === null) return found;
      const others = found.items.filter((item) => idOf(item) !== idOf(exact));
      return { ...found, items: [exact, ...others] };
    },
    { size: times },
  );
}

/** The values of an item. With the names of its fields, a search for `error` would match all. */
function textOf(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  return Object.values(value).map(textOf).join("\n");
}
