/** The items of an `each` step: their progress, the failed ones, and all of them page by page. */
import type { ItemInfo, RunLink, StepInfo } from "../../../mechanisms/agreement/saga/run-info.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { countOf, formatCount, label } from "../format.ts";
import { useLive } from "../live.ts";
import type { Page, Wire } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { type Subject, useMethods } from "../session.ts";
import { Card, Quiet, toneOf } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Table } from "../ui/table.tsx";
import { Failure } from "../ui/timeline.tsx";
import { columnOf } from "./listing.tsx";

const SHOWN = 25;

type Item = Wire<ItemInfo>;
interface Props {
  readonly subject: Subject;
  readonly id: string;
  readonly etag: string;
  readonly step: Wire<StepInfo>;
  readonly isStuck?: boolean;
}

export function LinkToRun({ saga, id }: RunLink) {
  return <a href={linkTo({ page: "saga", name: saga, id })}>{`${saga} ${id}`}</a>;
}

export function ItemsCard(props: Props) {
  const { name: step, items: { count = 0, states = {}, notable = [] } = {} } = props.step;
  const [route, call] = [useRoute(), useMethods(props.subject)];
  const [state, from] = route.step === step ? [route.state, route.from] : [];
  const live = useLive([state, from], async (signal) => {
    const input = { id: props.id, step, state: state === "all" ? undefined : state };
    const found = { items: new Array<Item>(), next: from };
    if (state === undefined) return found;
    // A page of one state can end early.
    do {
      const rest = { ...input, after: found.next, limit: SHOWN - found.items.length };
      const page = await call<Page<Item>>("listItems", rest, signal);
      [found.items, found.next] = [[...found.items, ...page.items], page.next];
    } while (found.next !== undefined && found.items.length < SHOWN);
    return found;
  });
  const { pending = 0, ...begun } = states;
  const to = (tab?: string, after?: string) => linkTo({ ...route, step, state: tab, from: after });
  return (
    <Card title={`Items of ${step}`} aside={pending > 0 && `${countOf(pending, "item")} not begun`}>
      <nav className="tabs" aria-label={`Items of ${step}`}>
        <a href={to()} aria-current={state === undefined || undefined}>
          Overview
        </a>
        {Object.entries({ all: count - pending, ...begun })
          .sort(([a], [b]) => a.localeCompare(b))
          .map(([each, number]) => (
            <a key={each} href={to(each)} aria-current={each === state || undefined}>
              {label(each)} <span className={`badge ${toneOf(each)}`}>{formatCount(number)}</span>
            </a>
          ))}
      </nav>
      <Loaded live={state ? live : { data: { items: [...notable], next: undefined } }}>
        {({ items, next }) => (
          <>
            {items.length > 0 && <Table columns={columnsOf(props, items)} rows={items} />}
            {items.length === 0 && state && <Quiet>None.</Quiet>}
            {next && (
              <footer>
                <a href={to(state, next)}>Next page</a>
              </footer>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

/** Skips a step, or one of its items. */
export function SkipButton({ subject, id, etag, step, item }: Props & { readonly item?: Item }) {
  const isUndo = step.state === "compensation-failed";
  const isList = item === undefined && step.items !== undefined;
  const summary = isList
    ? `${isUndo ? "compensate" : "run"} the remaining items, and skip each that has failed or will fail`
    : (item ?? step).child
      ? `skip what has failed in the child run. ${isUndo ? "If it is past its pivot, let it stand" : "If it has ended, continue without it"}`
      : item && `continue without ${isUndo ? "compensating " : ""}this item of ${step.name}`;
  const title = item ? `Skip item ${item.index}` : `Skip ${step.name}`;
  const unasked = (isUndo || isList) && { result: undefined };
  const given = { id, ifMatch: etag, step: step.name, item: item?.index, ...unasked };
  const affects = item ? "1 item" : "1 run";
  return <ActionButton method="skip" {...{ subject, title, summary, given, affects }} />;
}

function columnsOf(props: Props, items: readonly Item[]) {
  const stuck = props.isStuck ? [props.step.state, "needs-attention"] : [];
  const skip = (item: Item) => stuck.includes(item.state) && <SkipButton {...props} item={item} />;
  const failure = ({ error, stack }: Item) =>
    error && (
      <div className="bad">
        <Failure error={error} stack={stack} />
      </div>
    );
  const has = (field: string) => items.some((item) => field in item);
  return [
    ...["index", "state", "item", "progress", "result", "by"]
      .filter(has)
      .map((field) => columnOf(field)),
    { label: "Child run", cell: ({ child }: Item) => child && <LinkToRun {...child} /> },
    { label: "Error", cell: failure },
    { label: "Actions", isPlain: true, fits: true, cell: skip },
  ].filter(({ cell }) => items.map(cell).some(Boolean));
}
