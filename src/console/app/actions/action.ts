/** An action is a method that a person calls, on one object or on some of its items. */
import { createContext, use } from "react";
import { type Client, news, Problem } from "../client.ts";
import { countOf, label } from "../format.ts";
import type { Method, Result } from "../messages.ts";
import { type Session, type Subject, useSession } from "../session.ts";
import type { Fields } from "../ui/value.tsx";

const AT_ONCE = 4;

export interface Action {
  readonly subject: Subject;
  readonly method: Method;
  /** The text of the button. Default: the method's name. */
  readonly title?: string | undefined;
  /** What the dialog says that it does. Default: the method's summary. */
  readonly summary?: string | undefined;
  /** The part of the input that the page knows. */
  readonly given?: Fields | undefined;
  /** What the dialog and the toast call the item. Default: the `id` or `key` in `given`. */
  readonly item?: string | undefined;
  /** The values with which the form begins. */
  readonly initial?: Fields | undefined;
  /** True if a check has foretold a refusal. The dialog then opens, and explains it. */
  readonly isRefused?: boolean | undefined;
  /** Calls the method once for each of these items. */
  readonly ids?: readonly string[] | undefined;
  /** The `etag` that the page showed for each of `ids`. */
  readonly etags?: ReadonlyMap<string, string> | undefined;
  /** What the action changes, such as `312 failed jobs`. If it is set, even a pause asks first. */
  readonly affects?: string | undefined;
}

export const StartAction = createContext<(action: Action, session: Session) => void>(() => {});

/** The conditions on the object that the page shows, such as the `ifRevision` of a config. */
export const ShownObject = createContext<Fields>({});

/** Returns those of `conditions` that the method takes. */
export function conditionsFor({ input }: Method, conditions: Fields): Fields {
  const taken = ([field, value]: [string, unknown]): boolean =>
    value !== undefined && input.properties?.[field] !== undefined;
  return Object.fromEntries(Object.entries(conditions).filter(taken));
}

/** Starts an action: at once if it is harmless and needs no input, and otherwise with a dialog. */
export function useStart(): (action: Action) => void {
  const [start, session, shown] = [use(StartAction), useSession(), use(ShownObject)];
  return (action) => {
    const given = { ...conditionsFor(action.method, shown), ...action.given };
    start({ ...action, given }, session);
  };
}

export function titleOf({ title, method }: Action): string {
  return title ?? label(method.name);
}

/** Such as `job #17 of queue emails`. */
export function targetOf({ subject: { primitive, name }, given = {}, ...action }: Action): string {
  const item = action.item ?? given["id"] ?? given["key"];
  const object = `${primitive.kind} ${name}`;
  if (typeof given["tenant"] === "string") return `tenant ${given["tenant"]} in ${object}`;
  if (typeof given["group"] === "string") return `group ${given["group"]} of ${object}`;
  return typeof item === "string" ? `${item} in ${object}` : object;
}

export type Outcome =
  | { readonly result: Result }
  /** `done` counts the items that were changed before the error. */
  | { readonly problem: Problem; readonly done: number; readonly hadKey: boolean };

export interface Attempt {
  /**
   * The idempotency keys of the action's requests that have no result yet. A browser repeats a POST
   * whose connection breaks, and an error may concern only that repetition. So the next attempt
   * needs the same keys. If this is undefined, the requests have no keys.
   */
  readonly keys: Map<string, string> | undefined;
  readonly signal: AbortSignal;
  readonly onProgress?: (count: number) => void;
}

/** Calls the method. With `ids`, it stops at the first error, and sums up the results. */
export async function perform(
  client: Client,
  action: Action,
  input: Fields,
  { keys, signal, onProgress }: Attempt,
): Promise<Outcome> {
  const { subject, method, given, ids } = action;
  const path = `/${subject.primitive.kind}/${method.name}`;
  const body = { name: subject.name, ...given, ...input };
  // An idempotent method needs a key too, because its repetition could undo a later change.
  const hadKey = keys !== undefined && method.access === "write";
  const post = async (all: Fields): Promise<Result> => {
    if (!hadKey) return await client.post(path, all, signal);
    const request = JSON.stringify(all);
    // `crypto.randomUUID` needs HTTPS.
    const key = keys.get(request) ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
    keys.set(request, key);
    const result = await client.post(path, all, signal, { "idempotency-key": key });
    keys.delete(request);
    return result;
  };
  const results: Result[] = [];
  const done = (): number => results.filter(({ ok }) => ok).length;
  try {
    if (ids === undefined) return { result: await post(body) };
    for (let at = 0; at < ids.length; at += AT_ONCE) {
      const calls = ids
        .slice(at, at + AT_ONCE)
        .map(async (id) =>
          results.push(await post({ ...body, id, ifMatch: action.etags?.get(id) })),
        );
      const problems = (await Promise.allSettled(calls)).flatMap((call) =>
        call.status === "rejected" ? [Problem.of(call.reason)] : [],
      );
      // If any call may have happened, the report must say so.
      const problem = problems.find(({ isDefinite }) => !isDefinite) ?? problems[0];
      if (problem !== undefined) return { problem, done: done(), hadKey };
      onProgress?.(results.length);
    }
    const refusal = results.find(({ ok }) => !ok);
    if (refusal === undefined) return { result: { ok: true, count: done() } };
    const why = `${done()} of ${countOf(ids.length, "item")} changed. The first refusal: ${refusal.why}`;
    return { result: { ok: false, why } };
  } catch (error) {
    return { problem: Problem.of(error), done: done(), hadKey };
  } finally {
    news.dispatchEvent(new Event("changed"));
  }
}
