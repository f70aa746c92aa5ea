/** What the pages of all objects share: heading, trouble, methods, policy and guarantee. */
import type { ReactNode } from "react";
import { ActionButton, MethodMenu } from "../actions/buttons.tsx";
import { capitalize, label, plural, words } from "../format.ts";
import type { Live } from "../live.ts";
import type { AnyObject } from "../messages.ts";
import { type Place, useRoute } from "../route.ts";
import type { Subject } from "../session.ts";
import { Card, Heading, Notice } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { Sentence } from "../ui/time.tsx";
import { Facts, type Fields, Json } from "../ui/value.tsx";

interface Framed extends AnyObject {
  readonly paused?: boolean;
  readonly policy?: object | undefined;
  readonly override?: object | undefined;
}

export function ObjectFrame<T extends Framed>(props: {
  readonly subject: Subject;
  readonly live: Live<T | null>;
  readonly buttons?: ReactNode;
  readonly children: (object: T) => ReactNode;
}) {
  const { subject, live, buttons, children } = props;
  const { tenant } = useRoute();
  const { kind } = subject.primitive;
  const { summary = "", trouble, paused, policy, override } = live.data ?? {};
  return (
    <>
      <Heading
        title={subject.name}
        crumbs={crumbsOf(subject).slice(0, 1)}
        state={paused ? "paused" : undefined}
        summary={<Sentence text={summary} />}
      >
        <div className="row">
          {live.data && buttons}
          {paused !== undefined && (
            <ActionButton
              subject={subject}
              method={paused ? "resume" : "pause"}
              given={{ tenant: undefined, key: undefined }}
              affects={tenant && "all tenants"}
              isPrimary={paused}
            />
          )}
          <ActionButton subject={subject} method="override" />
          <MethodMenu subject={subject} />
        </div>
      </Heading>
      {trouble !== undefined && (
        <Notice tone="bad">
          <b>
            <Sentence text={trouble} />
          </b>
        </Notice>
      )}
      {override && (
        <Notice tone="warn">
          <div className="row">
            <b>Overridden:</b>{" "}
            {Object.entries(override)
              .map(([name, limit]) => `${name} ${JSON.stringify(limit).replaceAll('"', "")}`)
              .join(", ")}
            <ActionButton subject={subject} method="clearOverride" given={{ tenant: undefined }} />
          </div>
        </Notice>
      )}
      <Loaded live={live}>
        {(object) =>
          object === null ? (
            <Notice tone="idle">
              Nothing is stored for this {words(kind)}. Nobody is using it, or the name is wrong.
            </Notice>
          ) : (
            children(object)
          )
        }
      </Loaded>
      {policy && (
        <Card title="Policy">
          <div className="padded">
            {Object.keys(policy).length > 0 ? <Facts facts={{ ...policy }} /> : "The defaults."}
          </div>
        </Card>
      )}
      <Guarantee subject={subject} />
    </>
  );
}

/** The links to the list of the object's kind, and to the object. */
export function crumbsOf({ primitive: { kind }, name }: Subject): readonly [string, Place][] {
  return [
    [label(plural(kind)), { page: kind }],
    [name, { page: kind, name }],
  ];
}

/** Shows each value that is present as a card of JSON. */
export function DataCards({ values }: { readonly values: Fields }) {
  return Object.entries(values)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => (
      <Card key={name} title={label(name)}>
        <div className="padded">
          <Json value={value} />
        </div>
      </Card>
    ));
}

function Guarantee({ subject }: { readonly subject: Subject }) {
  const { guarantee, failureModes } = subject.primitive;
  return (
    <Card title="Guarantee">
      <div className="padded stack tight">
        <p>{capitalize(guarantee)}.</p>
        <details>
          <summary>What can go wrong</summary>
          <ul className="bullets">
            {failureModes.map((mode) => (
              <li key={mode}>{capitalize(mode)}.</li>
            ))}
          </ul>
        </details>
      </div>
    </Card>
  );
}
