/**
 * Calls one method of a primitive, as in `quorate counter NAME add 5`.
 *
 * Invariants:
 * - I1 Arguments that do not match the method's schema fail with INVALID before any request is
 *   sent. The error lists the accepted values.
 * - I2 An irreversible method shows a preview and asks for confirmation, unless `--yes` is given.
 * - I3 With `--dry-run`, the method is never called.
 * - I4 A misspelt name stores nothing, unless the method creates objects.
 */
import { must } from "../../base/assert.ts";
import { plural } from "../../base/plural.ts";
import type { Primitive } from "../../mechanisms/explain.ts";
import { PAGE_ITEMS, type Page } from "../../mechanisms/kit/methods/method-pages.ts";
import type { Api, Method, Stream, Target } from "../../mechanisms/kit/methods/method.ts";
import { notFound } from "../../mechanisms/kit/object/results.ts";
import type { Primitives } from "../../sdk/quorate.ts";
import { askToConfirm, requireTerminal } from "../confirm.ts";
import { callOptions, type CommandHandler, type Context, withPrimitives } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { escapeText, formatValue } from "../explain-format.ts";
import { DELAY_MAX_MS, type Flags } from "../flags.ts";
import { type Input, invalid, parseInput, tryParseJson, validate } from "../methods/arguments.ts";
import {
  callsOf,
  EXPLAIN,
  fieldsOf,
  isMethod,
  LIST,
  previewOf,
  type Syntax,
} from "../methods/fields.ts";
import { callPerLine } from "../methods/lines.ts";
import { printResult, printStream } from "../methods/results.ts";
import { showProgress } from "../progress.ts";
import { hasInput } from "../standard-input.ts";
import { printByName, printKind, requireObject } from "./explain.ts";

/** One parsed command line. */
interface Call<M extends Method | Stream = Method | Stream> {
  readonly api: Api;
  readonly name: string;
  readonly method: M;
  readonly input: Input;
  /** The command line without its flags, for messages. */
  readonly line: string;
  /** True if the operand of the method comes from the lines of standard input. */
  readonly readsLines: boolean;
}

/** Returns the handler of a primitive's command. It refuses `otherFlags` unless a method takes them. */
export function createHandler(api: Api, otherFlags: readonly string[] = []): CommandHandler {
  const { descriptor } = api;
  const kind = descriptor.name as Primitive;
  const calls = callsOf(api);
  const allFields = [...calls.values(), LIST].flatMap((each) => fieldsOf(descriptor, each));
  const known = [...allFields.flatMap(({ flag }) => flag ?? []), ...otherFlags];

  return async (context, [name = "", word, ...values], flags) => {
    const call = [kind, name, word].join(" ").trimEnd();
    const parse = (syntax: Syntax): Input => {
      const fields = fieldsOf(descriptor, syntax);
      if (flags.on("dry-run") && previewOf(syntax) === undefined)
        throw invalid(call, "takes no --dry-run", "Only methods that ask first have a dry run.");
      const key = fields.find((each) => each.name === "key");
      if (key !== undefined && context.tls?.key !== undefined && context.tls.cert === undefined)
        throw invalid(call, "was given --key, which is the key of --cert", `Give ${key.label}.`);
      return parseInput(fields, { call, values, flags, known });
    };
    if (name === "list" && word === undefined) {
      const page = { limit: PAGE_ITEMS, ...parse(LIST) };
      return await withPrimitives(context, (q) => printKind(context, q, kind, page));
    }
    if (word === "explain") {
      parse(EXPLAIN);
      return await withPrimitives(context, (q) => printByName(context, q, { kind, name }));
    }
    const method = calls.get(word ?? "");
    if (method === undefined) {
      const what = word === undefined ? "needs a method" : `has no method ${JSON.stringify(word)}`;
      throw invalid(`${kind} ${name}`, what, `Use ${["explain", ...calls.keys()].join(", ")}.`);
    }
    const line = escapeText([call, ...values].join(" "));
    const takesLines = isMethod(method) && method.perLine !== undefined;
    const readsLines = takesLines && (values[0] === "-" || (values.length === 0 && hasInput()));
    const parsed = { api, name, method, input: parse(method), line, readsLines };
    const creates = isMethod(method) && method.creates;
    return await withPrimitives(context, (q) => run(context, q, parsed, flags), { creates });
  };
}

async function run(context: Context, q: Primitives, call: Call, flags: Flags): Promise<ExitCode> {
  const { api, name, method, input, line } = call;
  const { terminal } = context;
  const subject = `${api.descriptor.name} ${name}`;
  if (!isMethod(method)) {
    const items = (method as Stream).call(targetOf(context, q, call), input);
    // An empty stream is normal for an object without holders. It means "not found" only if the
    // call names an item.
    const [id] = method.positional ?? [];
    if ((await printStream(terminal, items)) || id === undefined) return EXIT.ok;
    return await printResult(terminal, subject, notFound(`${id} ${String(input[id])}`));
  }
  if (needsObject({ ...call, method })) {
    const code = await requireObject(context, q, api.descriptor, name);
    if (code !== EXIT.ok) return code;
  }
  if (call.readsLines) {
    const result = { ok: true, lines: await callWithLines(context, q, { ...call, method }) };
    return await printResult(terminal, subject, result);
  }
  if (flags.on("dry-run")) {
    const { code } = await preview(context, q, call);
    // A missing object does not fail the dry run, because the call may create it. A missing item
    // does fail it.
    if (code !== EXIT.ok && previewOf(method) !== "explain") return code;
    terminal.note(`dry run: nothing was changed; ${line} would ${effectOf(call)}`);
    return EXIT.ok;
  }
  const asks = previewOf(method) !== undefined && !flags.on("yes");
  const confirmed = { ...call, method, input: asks ? await confirm(context, q, call) : input };
  if (api.descriptor.name === "queue") await notePauses(context, q, call);
  return await printResult(terminal, subject, await resultOf(context, q, confirmed));
}

/** Calls the method with each line of standard input as its operand. Returns the number of calls. */
function callWithLines(context: Context, q: Primitives, call: Call<Method>): Promise<number> {
  const { api, method, input } = call;
  const fields = fieldsOf(api.descriptor, method);
  const operand = must(
    fields.find(({ name }) => name === method.perLine),
    "perLine names a field",
  );
  const target = targetOf(context, q, call);
  let started = 0;
  const start = (text: string): Promise<unknown> => {
    // The later lines would be dropped as duplicates.
    if (++started > 1 && "id" in input)
      throw invalid("--id", "is given for more than one line", "Leave it out, or give one line.");
    // A comment or half of a record must not become a job.
    if (api.descriptor.name === "queue" && tryParseJson(text) === undefined)
      throw invalid(
        "standard input",
        "is not JSON",
        "Put one JSON value on each line, and text in double quotes.",
      );
    return method.call(target, { ...input, [operand.name]: validate(operand, text) });
  };
  return callPerLine(context.interrupt, start, showProgress(context.terminal, "read"));
}

function effectOf({ method, input: { tenant } }: Call): string {
  return method.summary + (tenant ? `, only for tenant ${formatValue(tenant)}` : "");
}

/**
 * For `pause`, prints the tenant's job count, which reveals a misspelt name. For `resume`, lists
 * the tenants that stay paused.
 */
async function notePauses(context: Context, q: Primitives, call: Call): Promise<void> {
  const { api, name, method, input } = call;
  if (method === api.methods["pause"] && input["tenant"]) await noteTenant(context, q, call);
  if (method !== api.methods["resume"]) return;
  const { pausedTenants = [] } = await q.queue(name).explain(callOptions(context));
  const others = pausedTenants.filter((each) => each !== input["tenant"]).join(", ");
  if (others) context.terminal.note(`these tenants are still paused: ${formatValue(others)}`);
}

/** Counts the jobs or runs of the call's tenant, up to one page. */
async function noteTenant(context: Context, q: Primitives, call: Call): Promise<ExitCode> {
  const { api, input } = call;
  const method = must(api.methods["list"], "an object with tenants has a list");
  const { items, next } = (await resultOf(context, q, { ...call, method })) as Page<unknown>;
  const noun = [input["state"], api.descriptor.name === "saga" ? "run" : "job"].join(" ").trim();
  const count = (next === undefined ? "" : "at least ") + plural(items.length, noun);
  context.terminal.note(`tenant ${formatValue(input["tenant"])} has ${count}`);
  return EXIT.ok;
}

/**
 * Reports whether the object must exist before the call. Locks and barriers are exempt, because
 * they exist only while in use. So are counters, which exist only while they are not 0, and calls
 * that create the object or wait.
 */
function needsObject({ api, method, input }: Call<Method>): boolean {
  const waits = method.waits === true && input["waitMs"] !== 0;
  const { session, name } = api.descriptor;
  return session !== true && name !== "counter" && method.creates !== true && !waits;
}

function targetOf(context: Context, q: Primitives, { name, method, input }: Call): Target {
  const waitMs = isMethod(method) && method.waits ? Number(input["waitMs"] ?? Infinity) : 0;
  const timeoutMs = Math.ceil(context.timeoutMs + waitMs);
  return {
    commitment: q.commitment,
    name,
    options:
      timeoutMs > DELAY_MAX_MS
        ? { signal: context.interrupt }
        : { ...callOptions(context), timeoutMs },
    onProgress: showProgress(context.terminal, "changed"),
  };
}

/** Calls a method. A page may be short or empty, so this fetches more, up to `limit` items. */
async function resultOf(
  context: Context,
  q: Primitives,
  call: Call<Method>,
): Promise<{ readonly ok: boolean }> {
  const { method, input } = call;
  const target = targetOf(context, q, call);
  const first = await method.call(target, input);
  if (!("items" in first)) return first;
  const wanted = Number(input["limit"] ?? PAGE_ITEMS);
  let page = first as Page<unknown>;
  while (page.next !== undefined && page.items.length < wanted) {
    const rest = { ...input, after: page.next, limit: wanted - page.items.length };
    const more = (await method.call(target, rest)) as Page<unknown>;
    if (!more.ok) return more;
    page = { ...more, items: [...page.items, ...more.items] };
  }
  return page;
}

/** Shows what a call would change. */
async function preview(
  context: Context,
  q: Primitives,
  call: Call,
): Promise<{ readonly code: ExitCode; readonly etag?: unknown }> {
  const { api, name } = call;
  const kind = api.descriptor.name as Primitive;
  if (call.input["tenant"] && "bulk" in call.method)
    return { code: await noteTenant(context, q, call) };
  const shown = previewOf(call.method) ?? "explain";
  if (shown === "explain") return { code: await printByName(context, q, { kind, name }) };
  const method = must(api.methods[shown], "a preview names a method");
  const shared = Object.entries(call.input).filter(([field]) => field in method.input.shape);
  const result = await resultOf(context, q, { ...call, method, input: Object.fromEntries(shared) });
  const code = await printResult(context.terminal, `${kind} ${name}`, result);
  // An item that appears after the preview has another etag than this empty one.
  return { code, etag: "etag" in result ? result.etag : code === EXIT.ok ? undefined : "" };
}

/**
 * Shows the preview and asks. Throws INVALID unless the user agrees. Returns the call's input, which
 * then applies only to the item that was shown.
 */
async function confirm(context: Context, q: Primitives, call: Call): Promise<Call["input"]> {
  requireTerminal(call.line);
  // Standard output is reserved for the result.
  const line = (text: string): void => context.terminal.note(text);
  const { etag } = await preview(
    { ...context, terminal: { ...context.terminal, format: "table", line } },
    q,
    call,
  );
  await askToConfirm(call.line, `will ${effectOf(call)}`, context.interrupt);
  return "ifMatch" in call.method.input.shape ? { ifMatch: etag, ...call.input } : call.input;
}
