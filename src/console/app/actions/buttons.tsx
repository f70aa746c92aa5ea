/** Offers methods as buttons. A user who may only read sees no method that writes. */
import { capitalize } from "../format.ts";
import type { Method } from "../messages.ts";
import { type Subject, useSession } from "../session.ts";
import { Dropdown } from "../ui/dropdown.tsx";
import { Icon } from "../ui/icon.tsx";
import { type Action, titleOf, useStart } from "./action.ts";
import { useRefusal } from "./refusal.ts";

/** Programs call these methods to take and finish work. A person rarely does. */
const FOR_PROGRAMS =
  /^(accept|ack|admit|allow|complete|confirm|decline|extend|extendLease|release)$/;

export function isForPrograms({ name, waits, input }: Method): boolean {
  return waits === true || input.required?.includes("claimId") === true || FOR_PROGRAMS.test(name);
}

export function useAllowedMethods({ primitive }: Subject): readonly Method[] {
  const { about } = useSession();
  return primitive.methods.filter(({ access }) => access === "read" || about.access === "write");
}

export function ActionButton(
  props: Omit<Action, "method"> & { readonly method: string; readonly isPrimary?: boolean },
) {
  const method = useAllowedMethods(props.subject).find(({ name }) => name === props.method);
  return method && <Button {...props} method={method} />;
}

function Button(props: Action & { readonly isPrimary?: boolean }) {
  const start = useStart();
  const { method, affects } = props;
  // A list has many buttons. Each of them asks first, so its dialog makes the check.
  const reasons = method.result.anyOf?.flatMap(
    ({ properties }) => properties?.["reason"]?.enum ?? [],
  );
  const isChecked = affects === undefined && reasons?.some((each) => each !== "not-found") === true;
  const refusal = useRefusal(props, undefined, isChecked);
  const action = { ...props, isRefused: refusal !== undefined };
  const className = refusal
    ? "refused"
    : props.isPrimary
      ? "primary"
      : method.destructive
        ? "bad"
        : "";
  return (
    <button
      type="button"
      className={className}
      title={refusal && `This would be refused: ${refusal.why}`}
      onClick={({ detail: clicks }) => clicks < 2 && start(action)}
    >
      {refusal && <Icon name="warn" />}
      {titleOf(action)}
    </button>
  );
}

/** All methods of an object. Those for programs come last. */
export function MethodMenu({ subject }: { readonly subject: Subject }) {
  const start = useStart();
  const methods = useAllowedMethods(subject);
  const entry = (method: Method) => (
    <button type="button" key={method.name} onClick={() => start({ subject, method })}>
      {titleOf({ subject, method })}
      <small>{capitalize(method.summary)}</small>
    </button>
  );
  const forPrograms = methods.filter(isForPrograms);
  if (methods.length === 0) return null;
  return (
    <Dropdown title="All methods">
      {methods.filter((method) => !isForPrograms(method)).map(entry)}
      {forPrograms.length > 0 && <p className="muted">Usually called by programs</p>}
      {forPrograms.map(entry)}
    </Dropdown>
  );
}
