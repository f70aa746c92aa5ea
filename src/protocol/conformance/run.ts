/**
 * Runs the conformance cases against a server. Each case has its own namespace, inside the
 * namespace `conformance`. Every response is also checked against its schema.
 */
import * as z from "zod";
import type { Primitives } from "../../sdk/quorate.ts";
import { calls } from "../calls.ts";
import { descriptionSchema } from "../describe.ts";
import { problemSchema } from "../problem-schema.ts";
import { queries } from "../queries.ts";
import type { Case, Step } from "./cases.ts";
import { fill, mismatch } from "./match.ts";
import { SETUPS } from "./setups.ts";

export interface Subject {
  /** Sends a request to a path below the server's base URL, such as `v1/lock/lease`. */
  send(path: string, init: RequestInit): Promise<Response>;
  /** A connection to the same store. Without it, cases that have a setup are skipped. */
  readonly q?: Primitives | undefined;
  /** Also refuses fields that the schemas do not have. The protocol allows them. */
  readonly isStrict?: boolean | undefined;
}

export type Verdict =
  | { readonly is: "passed" | "skipped" }
  | { readonly is: "failed"; readonly why: string };

interface Reply {
  readonly status: number;
  readonly body: unknown;
}

const NAMESPACE = "conformance";
/** An object name with characters that URL path normalization would change. */
const NAME = "a/../b c%2F";
const EVENTUALLY_MS = 20_000;
const POLL_MS = 50;
const CASE_MS = 90_000;

/** Never rejects. */
export async function runCase(subject: Subject, { setup, steps }: Case): Promise<Verdict> {
  const { q } = subject;
  if (setup !== undefined && q === undefined) return { is: "skipped" };
  const namespace = crypto.randomUUID();
  const ended = new AbortController();
  const { signal } = ended;
  const timer = setTimeout(() => ended.abort(new Error("the case took too long")), CASE_MS);
  const variables: Record<string, unknown> = { name: NAME };
  const pending = new Map<string, Promise<Reply>>();
  let where = "setup";
  try {
    if (setup !== undefined && q !== undefined) {
      const prepare = SETUPS[setup] ?? (() => Promise.reject(new Error(`${setup} does not exist`)));
      variables["setup"] = await prepare(q.namespace(NAMESPACE).namespace(namespace), NAME, signal);
    }
    for (const [at, template] of steps.entries()) {
      where = `step ${at + 1}, ${template.post ?? template.get ?? template.await}`;
      const step = fill(template, variables) as Step;
      const send = (): Promise<Reply> =>
        pending.get(step.await ?? "") ?? exchange(subject, step, namespace, signal);
      if (step.background === undefined) variables[step.save ?? ""] = await expect(step, send);
      else {
        const reply = send();
        reply.catch(() => {});
        pending.set(step.background, reply);
      }
    }
    return { is: "passed" };
  } catch (error) {
    return {
      is: "failed",
      why: `${where}: ${error instanceof Error ? error.message : String(error)}`,
    };
  } finally {
    clearTimeout(timer);
    ended.abort();
  }
}

/** Returns the body of the response. Throws if it is not as expected. */
async function expect(step: Step, send: () => Promise<Reply>): Promise<unknown> {
  const { status: expected = 200, eventually = false } = step;
  for (const until = performance.now() + EVENTUALLY_MS; ;) {
    const { status, body } = await send();
    const wrong = mismatch(expected, status, "status") ?? mismatch(step.expect ?? {}, body);
    if (wrong === undefined) return body;
    if (!eventually || performance.now() > until)
      throw new Error(`${wrong}; the response is ${JSON.stringify(body).slice(0, 600)}`);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

async function exchange(
  subject: Subject,
  { get, post, query = {}, headers, body }: Step,
  namespace: string,
  signal: AbortSignal,
): Promise<Reply> {
  const search = new URLSearchParams([
    ["namespace", NAMESPACE],
    ["namespace", namespace],
  ]);
  for (const [name, value] of Object.entries(query)) search.append(name, String(value));
  const path = post ?? get ?? "";
  const sending = post !== undefined && { method: "POST", body: JSON.stringify(body) };
  const response = await subject.send(`v1${path && "/"}${path}?${search.toString()}`, {
    ...sending,
    headers: { ...(sending && { "content-type": "application/json" }), ...headers },
    signal,
  });
  const { status } = response;
  const type = response.headers.get("content-type") ?? "";
  if (type.startsWith("text/event-stream")) return { status, body: await firstEvent(response) };
  const text = await response.text();
  if (!type.startsWith(status === 200 ? "application/json" : "application/problem+json"))
    throw new Error(`status ${status} has the content type "${type}": ${text.slice(0, 200)}`);
  const json: unknown = JSON.parse(text);
  requireSchema(status === 200 ? resultOf(path) : problemSchema, json, subject.isStrict === true);
  return { status, body: json };
}

/** Returns `{ id, event, data }` of the first event, and ends the stream. */
async function firstEvent({ body }: Response): Promise<unknown> {
  let text = "";
  for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += part;
    const event = text
      .split("\n\n")
      .slice(0, -1)
      .find((each) => /^data:/m.test(each));
    if (event === undefined) continue;
    const field = (name: string): string =>
      new RegExp(`^${name}: ?(.*)$`, "m").exec(event)?.[1] ?? "";
    return { id: field("id"), event: field("event"), data: JSON.parse(field("data")) as unknown };
  }
  throw new Error("the stream ended without an event");
}

function resultOf(path: string): z.ZodType {
  if (path === "") return descriptionSchema;
  const call = calls.find(({ kind, name }) => `${kind}/${name}` === path);
  return call?.method.result ?? queries[path]?.result ?? z.unknown();
}

function requireSchema(schema: z.ZodType, json: unknown, isStrict: boolean): void {
  const { error } = schema.safeParse(json);
  if (error === undefined || (!isStrict && hasOnlyExtraFields(error.issues))) return;
  const shown = JSON.stringify(json).slice(0, 600);
  throw new Error(`${shown} does not match its schema: ${z.prettifyError(error)}`);
}

function hasOnlyExtraFields(issues: readonly z.core.$ZodIssue[]): boolean {
  return issues.every(
    (issue) =>
      issue.code === "unrecognized_keys" ||
      (issue.code === "invalid_union" && issue.errors.some(hasOnlyExtraFields)),
  );
}
