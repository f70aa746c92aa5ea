/** The search: everything that has the text as its id, and the objects that have it in their name. */
import { useEffect, useState } from "react";
import type { FindResult, FoundItem } from "../../../mechanisms/find.ts";
import { scan } from "../client.ts";
import { words } from "../format.ts";
import { useLive } from "../live.ts";
import type { AnyObject, Page, Wire } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { useSession } from "../session.ts";
import { Badge, Card, Heading, Notice, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Sentence, Time } from "../ui/time.tsx";
import { ObjectLine } from "./lists.tsx";

/** A search reads many objects. So it waits for a pause in the typing, and is seldom repeated. */
const [TYPING_MS, EVERY_MS] = [200, 15_000];
const SHOWN = 50;

export function SearchPage() {
  const text = useRoute().search?.trim() ?? "";
  const [settled, setSettled] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <>
      <Heading
        title="Search"
        summary="Type a whole id, or a part of a name. Enter opens the first result in this namespace."
      />
      {text !== "" && text === settled && (
        <>
          <ById id={text} />
          <ByName text={text} />
        </>
      )}
    </>
  );
}

function ById({ id }: { readonly id: string }) {
  const { client } = useSession();
  const read = (signal: AbortSignal) => client.get<Wire<FindResult>>("/find", { id }, signal);
  return (
    <Card title="With this id" aside="oldest first">
      <Loaded live={useLive([id], read, { everyMs: EVERY_MS })}>
        {({ items, skipped }) => (
          <>
            {items.length === 0 && (
              <Quiet>
                Found no job, message, run, key, hold or lock. Finished jobs are found only among
                the last 50 of a queue, unless keepResultMs keeps them.
              </Quiet>
            )}
            <ul className="lines">
              {items.map((item, at) => (
                <ItemLine key={at} {...item} />
              ))}
            </ul>
            {skipped.length > 0 && (
              <div className="padded">
                <Notice tone="warn">
                  <b>This list may be incomplete. The search skipped:</b>
                  {skipped.map((line) => (
                    <p key={line}>{line}</p>
                  ))}
                </Notice>
              </div>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function ItemLine({ kind, name, id, state, at, detail = "" }: Wire<FoundItem>) {
  return (
    <li>
      <a className="line" href={linkTo({ page: kind, name, id })}>
        <span className="kind">{words(kind)}</span> <b>{name}</b> <Badge state={state} />{" "}
        <span className="text muted">
          <Sentence text={detail} />
        </span>{" "}
        <span className="muted">{at && <Time at={at} />}</span>
      </a>
    </li>
  );
}

function ByName({ text }: { readonly text: string }) {
  const { client } = useSession();
  const [wanted, setWanted] = useState(SHOWN);
  const read = async (signal: AbortSignal) => {
    const list = (filter: object) =>
      scan(
        (after) =>
          client.get<Page<AnyObject>>("/objects", { ...filter, limit: SHOWN, after }, signal),
        { wanted, pages: wanted / 10 },
      );
    // The start of a name is found at once, however many names there are.
    const [starting, containing] = await Promise.all([
      list({ prefix: text }),
      list({ contains: text }),
    ]);
    const items = [
      ...starting.items.toSorted((a, b) => Number(b.name === text) - Number(a.name === text)),
      ...containing.items.filter(({ name }) => !name.startsWith(text)),
    ];
    return { items, isComplete: containing.isComplete };
  };
  return (
    <Card title="Objects by name">
      <Loaded live={useLive([text], read, { everyMs: EVERY_MS, size: wanted })}>
        {({ items, isComplete }) => (
          <>
            {items.length === 0 && isComplete && <Quiet>No name contains “{text}”.</Quiet>}
            <ul className="lines">
              {items.map((object) => (
                <ObjectLine key={`${object.kind} ${object.name}`} object={object} showsKind />
              ))}
            </ul>
            {!isComplete && (
              <footer className="small">
                <button type="button" onClick={() => setWanted(wanted * 2)}>
                  Search more names
                </button>
              </footer>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
