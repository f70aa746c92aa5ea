/**
 * Shows any value of the protocol. The conventions for field names give the unit.
 *
 * Invariants:
 * - I1 A value is always text. It never becomes markup or a link.
 */
import { Fragment, isValidElement, type ReactNode, useState } from "react";
import { formatBytes, formatCount, formatMs, label } from "../format.ts";
import { Icon } from "./icon.tsx";
import { Badge } from "./layout.tsx";
import { Time } from "./time.tsx";

export type Fields = Readonly<Record<string, unknown>>;

/** These fields hold the user's own data, to which our conventions do not apply. */
const USER_DATA = /^(value|payload|input|result|progress|meta|data|task|item)$/;

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function labelOfField(field: string): string {
  return label(field.replace(/(Ms|At|Bytes)$/, ""));
}

export function Value({ field, value }: { readonly field: string; readonly value: unknown }) {
  if (value === undefined) return null;
  if (isValidElement(value)) return value;
  if (USER_DATA.test(field)) return <code>{JSON.stringify(value)}</code>;
  if (typeof value === "number") {
    if (field.endsWith("Ms")) return formatMs(value);
    if (/bytes$/i.test(field)) return formatBytes(value);
    return /^(epoch|number|last|index)$|token|revision|pid/i.test(field)
      ? String(value)
      : formatCount(value);
  }
  if (typeof value === "string") {
    if (field === "state") return <Badge state={value} />;
    return /(At|^at|^since)$/.test(field) && Date.parse(value) ? <Time at={value} /> : value;
  }
  if (isFields(value)) return <Facts facts={value} />;
  if (!Array.isArray(value)) return value === null ? "none" : value ? "yes" : "no";
  if (!value.some(isFields)) return value.join(", ") || "none";
  return (
    <div className="stack tight">
      {value.map((each, at) => (
        <Value key={at} field={field} value={each} />
      ))}
    </div>
  );
}

/** Lists the fields that have a value. A value may also be an element. */
export function Facts({ facts }: { readonly facts: Fields }): ReactNode {
  return (
    <dl className="facts">
      {Object.entries(facts)
        .filter(([, value]) => value !== undefined)
        .map(([field, value]) => (
          <Fragment key={field}>
            <dt>{labelOfField(field)}</dt>
            <dd>
              <Value field={field} value={value} />
            </dd>
          </Fragment>
        ))}
    </dl>
  );
}

export function Json({ value }: { readonly value: unknown }) {
  return <Code text={JSON.stringify(value, undefined, 2)} />;
}

export function Code({ text }: { readonly text: string }) {
  return (
    <div className="code">
      <pre>{text}</pre>
      <Copy what="Copy" icon="copy" text={() => text} />
    </div>
  );
}

export function Copy(props: {
  readonly what: string;
  readonly icon: string;
  readonly text: () => string;
}) {
  const { what, icon, text } = props;
  const [isCopied, setCopied] = useState(false);
  // A browser offers the clipboard only on HTTPS and on loopback.
  if (!isSecureContext) return null;
  const copy = (): void => void navigator.clipboard.writeText(text()).then(() => setCopied(true));
  return (
    <button
      type="button"
      className="quiet"
      title={what}
      aria-label={what}
      onClick={copy}
      onBlur={() => setCopied(false)}
    >
      <Icon name={isCopied ? "good" : icon} />
    </button>
  );
}
