/** Lists of objects: those of one kind, and those of any kind whose name begins with a text. */
import { type ReactNode, useState } from "react";
import { scan } from "../client.ts";
import { label, plural, words } from "../format.ts";
import { useLive } from "../live.ts";
import type { AnyObject, Page, Primitive } from "../messages.ts";
import { go, linkTo, useRoute } from "../route.ts";
import { useSession } from "../session.ts";
import { Heading, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Sentence } from "../ui/time.tsx";
import { Sample } from "./samples.tsx";

const SHOWN = 50;

export function ObjectLine(props: { readonly object: AnyObject; readonly showsKind?: boolean }) {
  const { kind, name, summary, trouble } = props.object;
  return (
    <li>
      <a className="line" href={linkTo({ page: kind, name })}>
        {props.showsKind && <span className="kind">{words(kind)}</span>} <b>{name}</b>{" "}
        <span className={`text ${trouble === undefined ? "muted" : "bad toned"}`}>
          <Sentence text={trouble ?? summary} />
        </span>
      </a>
    </li>
  );
}

export function KindPage({ primitive }: { readonly primitive: Primitive }) {
  const { kind, summary } = primitive;
  const { search = "" } = useRoute();
  const empty = (
    <div className="padded stack tight">
      <p className="muted">There are no {words(plural(kind))} in this namespace. This makes one:</p>
      <Sample primitive={primitive} />
    </div>
  );
  return (
    <>
      <Heading title={label(plural(kind))} summary={`${summary}.`}>
        <input
          type="search"
          aria-label="Name begins with"
          placeholder="Name begins with…"
          value={search}
          onChange={({ target }) => go({ page: kind, search: target.value }, "replace")}
        />
      </Heading>
      <Objects key={search} kind={kind} prefix={search} empty={search === "" ? empty : undefined} />
    </>
  );
}

function Objects(props: {
  readonly kind?: string;
  readonly prefix: string;
  readonly empty?: ReactNode;
}) {
  const { kind, prefix, empty } = props;
  const { client } = useSession();
  const [wanted, setWanted] = useState(SHOWN);
  const live = useLive(
    [],
    (signal) => {
      const query = { kind, prefix, limit: Math.min(wanted, 1_000) };
      const read = (after?: string) =>
        client.get<Page<AnyObject>>("/objects", { ...query, after }, signal);
      return scan(read, { wanted, pages: Infinity });
    },
    { size: wanted },
  );
  return (
    <Loaded live={live}>
      {({ items, isComplete }) => (
        <div className="card">
          {items.length === 0 && (empty ?? <Quiet>No name begins with “{prefix}”.</Quiet>)}
          <ul className="lines">
            {items
              .toSorted((a, b) => Number(b.name === prefix) - Number(a.name === prefix))
              .map((object) => (
                <ObjectLine
                  key={`${object.kind} ${object.name}`}
                  object={object}
                  showsKind={kind === undefined}
                />
              ))}
          </ul>
          {!isComplete && (
            <footer className="small">
              <button type="button" onClick={() => setWanted(wanted * 2)}>
                Show more
              </button>
            </footer>
          )}
        </div>
      )}
    </Loaded>
  );
}
