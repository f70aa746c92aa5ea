/** Asks for an action's input and for confirmation, and then shows what happened. */
import { type ReactNode, type SyntheticEvent, useEffect, useRef, useState } from "react";
import { type Problem, TIMEOUT_MS } from "../client.ts";
import { countOf, formatCount } from "../format.ts";
import { useLive } from "../live.ts";
import type { AnyObject, Result } from "../messages.ts";
import { type Session, SessionContext, useSession } from "../session.ts";
import { Notice } from "../ui/layout.tsx";
import { Loaded, ProblemNotice } from "../ui/loaded.tsx";
import { Facts, type Fields, Json } from "../ui/value.tsx";
import { type Action, type Outcome, perform, StartAction, targetOf, titleOf } from "./action.ts";
import { type Field, FormFields, openFields, readForm } from "./form.tsx";
import { type Refusal, useRefusal } from "./refusal.ts";

const TOAST_MS = 6_000;
/** The input is checked after this pause in typing. */
const TYPING_MS = 300;

interface Open {
  readonly action: Action;
  /** The session in which the action began. It decides the namespace. */
  readonly session: Session;
  readonly outcome?: Outcome;
}

/** Gives its children `StartAction`. */
export function Actions({ children }: { readonly children: ReactNode }) {
  const session = useSession();
  const { client } = session;
  const [open, setOpen] = useState<Open>();
  // Another namespace closes the form. The outcome of an action that is under way still appears.
  useEffect(() => setOpen((now) => (now?.outcome === undefined ? undefined : now)), [client]);
  const [toast, setToast] = useState<{ readonly text: string; readonly isWorking?: true }>();
  useEffect(() => {
    if (toast?.isWorking) return undefined;
    const timer = setTimeout(() => setToast(undefined), TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  // Anything but a plain success stays on the screen until the person has closed it.
  const report = (begun: Open, outcome: Outcome): void => {
    const { action } = begun;
    const { ok, duplicate, count, ...more } = "result" in outcome ? outcome.result : { ok: false };
    const isPlain = ok && action.method.access === "write" && Object.keys(more).length === 0;
    if (!isPlain) return setOpen({ ...begun, outcome });
    setOpen((now) => (now?.action === action ? undefined : now));
    const amount = typeof count === "number" ? ` Count: ${formatCount(count)}.` : "";
    const done = duplicate === true ? "already done" : "done";
    setToast({ text: `${titleOf(action)}: ${done} for ${targetOf(action)}.${amount}` });
  };
  const start = (action: Action): void => {
    const { method, affects } = action;
    if (
      action.isRefused ||
      method.destructive ||
      affects !== undefined ||
      openFields(action).length > 0
    )
      return setOpen({ action, session });
    // An impatient second click must not call the method again.
    if (toast?.isWorking) return;
    setToast({ text: `${titleOf(action)}…`, isWorking: true });
    void perform(client, action, {}, { signal: AbortSignal.timeout(TIMEOUT_MS) }).then(
      (outcome) => (setToast(undefined), report({ action, session }, outcome)),
    );
  };
  return (
    <StartAction value={start}>
      {children}
      {open && (
        <SessionContext value={open.session}>
          <Dialog
            action={open.action}
            outcome={open.outcome}
            onOutcome={(outcome) => report(open, outcome)}
            onClose={() => setOpen(undefined)}
          />
        </SessionContext>
      )}
      <div className="toast" role="status">
        {toast && <Notice tone={toast.isWorking ? "busy" : "good"}>{toast.text}</Notice>}
      </div>
    </StartAction>
  );
}

function Dialog(props: {
  readonly action: Action;
  readonly outcome: Outcome | undefined;
  readonly onOutcome: (outcome: Outcome) => void;
  readonly onClose: () => void;
}) {
  const { action, outcome, onOutcome, onClose } = props;
  const { method, ids, affects } = action;
  const { client } = useSession();
  const dialog = useRef<HTMLDialogElement>(null);
  const [progress, setProgress] = useState<number>();
  const [previewed, setPreviewed] = useState<Fields>();
  useEffect(() => dialog.current?.showModal(), []);
  const fields = openFields(action);
  const hasPreview = affects === undefined && method.preview !== undefined;
  const needsPreview = hasPreview && fields.length > 0 && previewed === undefined;
  // Only a refusal or a definite error leaves the form open. Repeating anything else could have a second effect.
  const isOver =
    outcome !== undefined &&
    ("result" in outcome
      ? outcome.result.ok || fields.length === 0 || ids !== undefined
      : !outcome.problem.isDefinite || outcome.done > 0);
  const [entered, onInput] = useEntered(fields, () => setPreviewed(undefined));
  const refusal = useRefusal(action, entered, !isOver && progress === undefined);
  const isRefused = refusal?.isTotal === true;
  const asked = fields.filter(({ name }) => !isRefused || entered || name !== "reason");
  const submit = (event: SyntheticEvent<HTMLFormElement>): void => {
    event.preventDefault();
    const input = readForm(event.currentTarget, fields);
    if (needsPreview) return setPreviewed(input);
    setProgress(0);
    void perform(client, action, input, { onProgress: setProgress }).then((ended) => {
      setProgress(undefined);
      onOutcome(ended);
    });
  };
  const working = ids === undefined ? "Working…" : `${progress} of ${ids.length}…`;
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="action">
      <form className="stack" onSubmit={submit} onInput={onInput}>
        <div>
          <h2 id="action">{titleOf(action)}</h2>
          <p className="muted">
            For {targetOf(action)}: {action.summary ?? method.summary}.
          </p>
        </div>
        {!isOver && <FormFields fields={asked} method={method} />}
        {!isOver && hasPreview && !needsPreview && <Preview action={action} input={previewed} />}
        {!isOver && <Warning action={action} refusal={refusal} />}
        {outcome !== undefined && <Report outcome={outcome} isBulk={method.bulk === true} />}
        <footer className="row">
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
          {!isOver && (
            <button
              className={`primary ${method.destructive ? "bad" : ""}`}
              disabled={isRefused || progress !== undefined}
            >
              {progress !== undefined ? working : needsPreview ? "Preview" : titleOf(action)}
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}

/** Returns the input as of the last pause in typing, and the form's handler that tracks it. */
function useEntered(fields: readonly Field[], onChange: () => void) {
  const [entered, setEntered] = useState<Fields>();
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const onInput = ({ currentTarget: form }: SyntheticEvent<HTMLFormElement>): void => {
    const read = () => form.checkValidity() && setEntered(readForm(form, fields));
    onChange();
    clearTimeout(timer.current);
    timer.current = setTimeout(read, TYPING_MS);
  };
  return [entered, onInput] as const;
}

function Warning(props: { readonly action: Action; readonly refusal: Refusal | undefined }) {
  const [{ affects, method }, { refusal }] = [props.action, props];
  if (refusal?.isTotal)
    return (
      <Notice tone="bad">
        <b>This would be refused:</b> {refusal.why}
      </Notice>
    );
  if (affects === undefined && !method.destructive) return null;
  return (
    <Notice tone="warn">
      {affects !== undefined && <b>This affects {affects}. </b>}
      {method.destructive && "It cannot be undone."}
      {refusal && <p>At least one would be refused: {refusal.why}</p>}
    </Notice>
  );
}

/** Shows the result of the read method that tells what the action would change. */
function Preview(props: { readonly action: Action; readonly input: Fields | undefined }) {
  const { subject, method, given } = props.action;
  const { primitive, name } = subject;
  const { client } = useSession();
  const live = useLive([props.input], async (signal): Promise<Fields> => {
    const preview = primitive.methods.find((each) => each.name === method.preview);
    const path = `/${primitive.kind}`;
    if (preview === undefined) {
      const { object } = await client.get<{ object?: AnyObject }>(path, { name }, signal);
      return { now: object?.summary ?? "does not exist" };
    }
    const known = Object.entries({ name, ...given, ...props.input }).filter(
      ([field]) => field === "name" || field in (preview.input.properties ?? {}),
    );
    const body = Object.fromEntries(known);
    const {
      ok: _,
      items,
      next,
      ...rest
    } = await client.read(`${path}/${preview.name}`, body, signal);
    if (!Array.isArray(items)) return rest;
    const affects = `${next === undefined ? "" : "more than "}${countOf(items.length, "item")}`;
    return { affects, first: items[0], last: next === undefined ? items.at(-1) : undefined };
  });
  return <Loaded live={live}>{(facts) => <Facts facts={facts} />}</Loaded>;
}

function Report({ outcome, isBulk }: { readonly outcome: Outcome; readonly isBulk: boolean }) {
  if ("result" in outcome) return <Returned result={outcome.result} />;
  const { problem, done } = outcome;
  const lead =
    done > 0 || isBulk ? "It stopped early, and may have changed some items." : effectOf(problem);
  return <ProblemNotice lead={lead} problem={problem} />;
}

function effectOf({ isDefinite, code }: Problem): string {
  if (!isDefinite) return "It may have happened. Check before you repeat it.";
  if (code === "INVALID") return "Nothing was changed.";
  // The server may have refused only the browser's repetition, and a page cannot detect one.
  return "It was refused. But if the browser had to send it twice, the first request may have taken effect.";
}

function Returned({ result: { ok, why, ...data } }: { readonly result: Result }) {
  return (
    <>
      <Notice tone={ok ? "good" : "warn"}>
        <b>{ok ? "Done." : "Refused."}</b> {why}
      </Notice>
      {ok && <Json value={data} />}
    </>
  );
}
