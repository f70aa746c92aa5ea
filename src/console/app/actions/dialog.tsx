/**
 * Asks for an action's input and for confirmation, and then shows what happened.
 *
 * Invariants:
 * - I1 An action that is under way is visible, in its dialog or as a toast.
 * - I2 Anything but a plain success is shown until the person closes it. It waits for the dialogs before it.
 * - I3 One gesture, such as a double click or a held key, makes at most one decision.
 */
import { type ReactNode, type SyntheticEvent, useEffect, useRef, useState } from "react";
import { TIMEOUT_MS } from "../client.ts";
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
/** A new question accepts no answer for this long. */
const GESTURE_MS = 500;
/** Each of these methods undoes the other. Every other write asks first. */
const REVERSIBLE = ["pause", "resume"];

interface Task {
  readonly id: number;
  readonly action: Action;
  /** The session in which the action began. It decides the namespace. */
  readonly session: Session;
  readonly scope: string;
  readonly keys: Map<string, string>;
  /** An action that needs no dialog is a toast until it has an outcome. */
  readonly state: "toast" | "form" | "submitted";
  readonly outcome?: Outcome;
}

let lastId = 0;

/** Gives its children `StartAction`. After a change of `scope`, no earlier form can be submitted. */
export function Actions({
  scope,
  children,
}: {
  readonly scope: string;
  readonly children: ReactNode;
}) {
  const [tasks, setTasks] = useState<readonly Task[]>([]);
  const remove = ({ id }: Task): void => setTasks((all) => all.filter((each) => each.id !== id));
  const update = ({ id }: Task, change: Partial<Task>): void =>
    setTasks((all) => all.map((each) => (each.id === id ? { ...each, ...change } : each)));
  const append = (task: Task): void => setTasks((all) => [...all, task]);
  useEffect(() => setTasks((all) => all.filter(({ state }) => state !== "form")), [scope]);
  useEffect(() => {
    addEventListener("keydown", ignoreHeldKey);
    return () => removeEventListener("keydown", ignoreHeldKey);
  }, []);
  const [toast, setToast] = useState<{ readonly text: string }>();
  useEffect(() => {
    // A newer toast may be set, and not yet rendered.
    const hide = (): void => setToast((latest) => (latest === toast ? undefined : latest));
    const timer = setTimeout(hide, TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  const report = (task: Task, outcome: Outcome): void => {
    const { action } = task;
    const { ok, duplicate, count, ...more } = "result" in outcome ? outcome.result : { ok: false };
    const isPlain = ok && action.method.access === "write" && Object.keys(more).length === 0;
    if (!isPlain && task.state !== "toast") return update(task, { outcome });
    remove(task);
    if (!isPlain) return append({ ...task, state: "submitted", outcome });
    const amount = typeof count === "number" ? ` Count: ${formatCount(count)}.` : "";
    const done = duplicate === true ? "already done" : "done";
    setToast({ text: `${titleOf(action)}: ${done} for ${targetOf(action)}.${amount}` });
  };
  const working = tasks.filter(({ state }) => state === "toast");
  const start = (action: Action, session: Session): void => {
    const { isRefused, method, affects } = action;
    const isHarmless = method.access === "read" || REVERSIBLE.includes(method.name);
    const asks = isRefused || !isHarmless || affects !== undefined || openFields(action).length > 0;
    const state = asks ? "form" : "toast";
    const task: Task = { id: lastId + 1, action, session, scope, keys: new Map(), state };
    // An impatient second click must not call the method again.
    if (working.some((each) => each.id === lastId && requestOf(each) === requestOf(task))) return;
    lastId = task.id;
    append(task);
    if (asks) return;
    const attempt = { keys: task.keys, signal: AbortSignal.timeout(TIMEOUT_MS) };
    void perform(session.client, action, {}, attempt).then((outcome) => report(task, outcome));
  };
  const shown = tasks.find(({ state }) => state !== "toast");
  return (
    <StartAction value={start}>
      {children}
      {shown && (
        <SessionContext key={shown.id} value={shown.session}>
          <Dialog
            task={shown}
            isInScope={shown.scope === scope}
            onSubmit={() => update(shown, { state: "submitted" })}
            onOutcome={(outcome) => report(shown, outcome)}
            onClose={() => remove(shown)}
          />
        </SessionContext>
      )}
      <div className="toast stack" role="status">
        {working.map(({ id, action }) => (
          <Notice key={id} tone="busy">
            {titleOf(action)}… for {targetOf(action)}
          </Notice>
        ))}
        {toast && <Notice tone="good">{toast.text}</Notice>}
      </div>
    </StartAction>
  );
}

function requestOf({ session: { client }, action: { subject, method, given, ids } }: Task): string {
  const { primitive, name } = subject;
  return JSON.stringify([client.namespace, primitive.kind, name, method.name, given, ids]);
}

interface DialogProps {
  readonly task: Task;
  readonly isInScope: boolean;
  readonly onSubmit: () => void;
  readonly onOutcome: (outcome: Outcome) => void;
  readonly onClose: () => void;
}

function Dialog(props: DialogProps) {
  const { action, outcome } = props.task;
  const { method, ids, affects } = action;
  const { namespace } = useSession().client;
  const { dialog, heading, progress, run, onClose } = useModal(props);
  const [previewed, setPreviewed] = useState<Fields>();
  const isAnswerable = useIsSettled(previewed);
  const fields = openFields(action);
  const hasPreview = affects === undefined && method.preview !== undefined;
  const needsPreview = hasPreview && fields.length > 0 && previewed === undefined;
  const isOver = !props.isInScope || (outcome !== undefined && !mayRepeat(action, outcome));
  const isIdle = progress === undefined;
  const [entered, onInput] = useEntered(fields, () => setPreviewed(undefined));
  const refusal = useRefusal(action, entered, !isOver && isIdle);
  const isRefused = refusal?.isTotal === true;
  const asked = fields.filter(({ name }) => !isRefused || entered || name !== "reason");
  const offersNoKey = !isOver && isIdle && !needsPreview && mayConcernKey(outcome);
  const submit = (event: SyntheticEvent<HTMLFormElement, SubmitEvent>): void => {
    event.preventDefault();
    if (!isAnswerable) return;
    const input = readForm(event.currentTarget, fields);
    if (needsPreview) return setPreviewed(input);
    run(input, event.nativeEvent.submitter?.id === "without-key" ? undefined : props.task.keys);
  };
  const working = ids === undefined ? "Working…" : `${progress} of ${ids.length}…`;
  const where = namespace.length > 0 ? ` in namespace ${namespace.join("/")}` : "";
  const answer = { disabled: isRefused || !isIdle, "aria-disabled": !isAnswerable };
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="action">
      <form className="stack" onSubmit={submit} onInput={onInput}>
        <div>
          <h2 id="action" ref={heading} tabIndex={-1}>
            {titleOf(action)}
          </h2>
          <p className="muted">
            For {targetOf(action) + where}: {action.summary ?? method.summary}.
          </p>
        </div>
        {!isOver && <FormFields fields={asked} method={method} />}
        {!isOver && hasPreview && !needsPreview && <Preview action={action} input={previewed} />}
        {!isOver && <Warning action={action} refusal={refusal} />}
        {outcome && isIdle && <Report outcome={outcome} isBulk={method.bulk === true} />}
        {offersNoKey && (
          <Notice tone="warn">
            The store may have refused only the idempotency key. You can go on without one. If the
            connection breaks, the action can then run twice.
          </Notice>
        )}
        <footer className="row">
          <button type="button" onClick={({ detail }) => detail < 2 && dialog.current?.close()}>
            {isIdle ? "Close" : ids === undefined ? "Stop waiting" : "Stop"}
          </button>
          {!isOver && (
            <button className={`primary ${method.destructive ? "bad" : ""}`} {...answer}>
              {!isIdle ? working : needsPreview ? "Preview" : titleOf(action)}
            </button>
          )}
          {offersNoKey && (
            <button id="without-key" {...answer}>
              {titleOf(action)} without a key
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}

/** Opens the dialog, and keeps it open while its action is under way. */
function useModal({ task: { action, session, outcome }, ...props }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const heading = useRef<HTMLHeadingElement>(null);
  const running = useRef<AbortController>(undefined);
  const [progress, setProgress] = useState<number>();
  const show = (isReport: boolean): void => {
    dialog.current?.showModal();
    // The person may be typing. With the focus on Close, the next space would dismiss the outcome.
    if (isReport) heading.current?.focus();
  };
  useEffect(() => show(outcome !== undefined), []);
  const run = (input: Fields, keys: Task["keys"] | undefined): void => {
    setProgress(0);
    props.onSubmit();
    const { signal } = (running.current = new AbortController());
    const attempt = { keys, signal, onProgress: setProgress };
    void perform(session.client, action, input, attempt).then((ended) => {
      running.current = undefined;
      setProgress(undefined);
      props.onOutcome(ended);
    });
  };
  // Escape closes a dialog at any time. If its action is under way, it reopens to show the outcome.
  const onClose = (): void => {
    if (running.current === undefined) return props.onClose();
    running.current.abort();
    show(true);
  };
  return { dialog, heading, progress, run, onClose };
}

/** Only a refusal or a definite error leaves the form open. Repeating anything else could have a second effect. */
function mayRepeat(action: Action, outcome: Outcome): boolean {
  if ("problem" in outcome) return outcome.problem.isDefinite && outcome.done === 0;
  return !outcome.result.ok && openFields(action).length > 0 && action.ids === undefined;
}

/** Reports whether `question` has stayed the same for longer than a gesture. */
function useIsSettled(question: Fields | undefined): boolean {
  const [settled, setSettled] = useState<Fields | undefined | null>(null);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(question), GESTURE_MS);
    return () => clearTimeout(timer);
  }, [question]);
  return settled === question;
}

/** A held key would otherwise press a button many times, or close the outcome that it has caused. */
function ignoreHeldKey(event: KeyboardEvent): void {
  const presses = event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement);
  if (event.repeat && (presses || event.key === "Escape")) event.preventDefault();
}

/** An operator must be able to act on a store that is full, or that does not let them store keys. */
function mayConcernKey(outcome: Outcome | undefined): boolean {
  if (outcome === undefined || "result" in outcome) return false;
  return outcome.hadKey && ["QUOTA", "PERMISSION_DENIED"].includes(outcome.problem.code ?? "");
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
  if (affects === undefined && !method.destructive && !method.bulk) return null;
  return (
    <Notice tone="warn">
      {affects !== undefined && <b>This affects {affects}. </b>}
      {method.destructive && "It cannot be undone."}
      {method.bulk && <p>Items that arrive meanwhile can be affected too.</p>}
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
    const input: Fields = { name, ...given, ...props.input };
    // The summary of an object counts the items of all tenants.
    const hasTenant = input["tenant"] !== undefined && method.preview === "explain";
    const previewName = hasTenant && input["state"] !== undefined ? "list" : method.preview;
    const preview = primitive.methods.find((each) => each.name === previewName);
    const path = `/${primitive.kind}`;
    if (preview === undefined) {
      const { object } = await client.get<{ object?: AnyObject }>(path, { name }, signal);
      return { [hasTenant ? "allTenants" : "now"]: object?.summary ?? "does not exist" };
    }
    const known = Object.entries(input).filter(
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
  return <ProblemNotice lead={effectOf(outcome, isBulk)} problem={outcome.problem} />;
}

function effectOf(
  { problem, done }: Exclude<Outcome, { result: Result }>,
  isBulk: boolean,
): string {
  const { isDefinite, code } = problem;
  if (done > 0) return `It stopped early, and has changed at least ${countOf(done, "item")}.`;
  if (isBulk && isDefinite) return "It stopped early, and may have changed some items.";
  if (isBulk)
    return "It may still be running, and may change all items. Check before you repeat it.";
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
