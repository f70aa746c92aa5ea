/** An action is a method that a person calls, on one object or on some of its items. */
import { createContext } from "react";
import { type Client, news, Problem } from "../client.ts";
import { countOf, label } from "../format.ts";
import type { Method, Result } from "../messages.ts";
import type { Subject } from "../session.ts";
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
  /** What the action changes, such as `312 failed jobs`. If it is set, the console asks first. */
  readonly affects?: string | undefined;
}

/** Starts an action: at once if it is harmless and needs no input, and otherwise with a dialog. */
export const StartAction = createContext<(action: Action) => void>(() => {});

export function titleOf({ title, method }: Action): string {
  return title ?? label(method.name);
}

/** Such as `job #17 of queue emails`. */
export function targetOf({ subject: { primitive, name }, given = {}, ...action }: Action): string {
  const item = action.item ?? given["id"] ?? given["key"];
  const object = `${primitive.kind} ${name}`;
  if (typeof given["tenant"] === "string") return `tenant ${given["tenant"]} in ${object}`;
  return typeof item === "string" ? `${item} in ${object}` : object;
}

export type Outcome =
  | { readonly result: Result }
  /** `done` counts the items that were changed before the error. */
  | { readonly problem: Problem; readonly done: number };

/** Calls the method. With `ids`, it stops at the first error, and sums up the results. */
export async function perform(
  client: Client,
  { subject, method, given, ids }: Action,
  input: Fields,
  { onProgress, signal }: { onProgress?: (count: number) => void; signal?: AbortSignal },
): Promise<Outcome> {
  const path = `/${subject.primitive.kind}/${method.name}`;
  const body = { name: subject.name, ...given, ...input };
  const isSafeToRepeat = method.access === "read" || method.idempotent === true;
  const post = (all: object): Promise<Result> =>
    isSafeToRepeat ? client.post(path, all, signal) : client.postOnce(path, all, signal);
  const results: Result[] = [];
  const done = (): number => results.filter(({ ok }) => ok).length;
  try {
    if (ids === undefined) return { result: await post(body) };
    for (let at = 0; at < ids.length; at += AT_ONCE) {
      const calls = ids
        .slice(at, at + AT_ONCE)
        .map(async (id) => results.push(await post({ ...body, id })));
      const problems = (await Promise.allSettled(calls)).flatMap((call) =>
        call.status === "rejected" ? [Problem.of(call.reason)] : [],
      );
      // If any call may have happened, the report must say so.
      const problem = problems.find(({ isDefinite }) => !isDefinite) ?? problems[0];
      if (problem !== undefined) return { problem, done: done() };
      onProgress?.(results.length);
    }
    const refusal = results.find(({ ok }) => !ok);
    if (refusal === undefined) return { result: { ok: true, count: done() } };
    const why = `${done()} of ${countOf(ids.length, "item")} changed. The first refusal: ${refusal.why}`;
    return { result: { ok: false, why } };
  } catch (error) {
    return { problem: Problem.of(error), done: done() };
  } finally {
    news.dispatchEvent(new Event("changed"));
  }
}
