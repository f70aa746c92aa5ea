/** `quorate migrate`, `export` and `import`. They differ only in their source and target. */
import { fail } from "../../base/errors.ts";
import { queryAfter } from "../../base/url-query.ts";
import { plural } from "../../base/plural.ts";
import { hostClock } from "../../host/clock.ts";
import { askToConfirm, requireTerminal } from "../confirm.ts";
import type { CommandHandler, Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { exportSource, ExportTarget } from "../move/export-file.ts";
import type { Finding } from "../move/findings.ts";
import { cancel, inspect, judge, locate, type Move, requireFit, run } from "../move/move.ts";
import { requireLoadable, Stores } from "../move/open.ts";
import type { Source, Target } from "../move/side.ts";
import type { Survey } from "../move/survey.ts";
import { showProgress } from "../progress.ts";

/** Opens a target. Without `creates`, an empty stand-in replaces a store that does not exist. */
type OpenTarget = (creates: boolean) => Promise<Target>;
type OpenSides = (creates: boolean) => Promise<Pick<Move, "source" | "target" | "isTargetLost">>;

export const migrate: CommandHandler = async (context, _operands, flags) => {
  const [from, to] = [flags.text("from") ?? "", flags.text("to") ?? ""];
  requireLoadable(to);
  await using stores = new Stores(context, from, to);
  const source = await stores.source(from);
  const target: OpenTarget = (creates) => stores.target(to, creates);
  if (flags.on("cancel")) return await cancelMove(context, flags, source, target);
  return await start(context, flags, "migrate", async (creates) => ({
    source,
    target: await target(creates),
  }));
};

export const exportFile: CommandHandler = async (context, [file = ""], flags) => {
  await using stores = new Stores(context, context.url);
  const source = await stores.source(context.url);
  const target = new ExportTarget(file);
  if (flags.on("cancel")) {
    const code = await cancelMove(context, flags, source, () => Promise.resolve(target));
    await target.removePartials();
    return code;
  }
  const isTargetLost = flags.on("target-is-lost");
  const sides = (): ReturnType<OpenSides> => Promise.resolve({ source, target, isTargetLost });
  return await start(context, flags, "export", sides).finally(() => target.close());
};

export const importFile: CommandHandler = async (context, [file = ""], flags) => {
  requireLoadable(context.url);
  await using stores = new Stores(context, context.url);
  const sides: OpenSides = async (creates) => {
    const target = await stores.target(context.url, creates);
    return { source: await exportSource(file, target), target };
  };
  if (!flags.on("cancel")) return await start(context, flags, "import", sides);
  const { source, target } = await sides(false);
  return await cancelMove(context, flags, source, () => Promise.resolve(target));
};

async function start(
  context: Context,
  flags: Flags,
  command: string,
  sides: OpenSides,
): Promise<ExitCode> {
  const { terminal, interrupt: signal } = context;
  const note = (line: string): void => terminal.note(line);
  const progress: Move["progress"] = (verb) => showProgress(terminal, `keys ${verb}:`);
  const planned: Move = { ...(await sides(false)), clock: hostClock, signal, note, progress };
  const { stage } = await locate(planned);
  if (stage === "done") return await printEnd(context, planned, true);
  const asks = !flags.on("yes") && !flags.on("dry-run");
  if (asks) requireTerminal(command);
  // Skip the plan when resuming. Planning would lengthen the outage, and the move runs the same
  // checks when it verifies the copy.
  const plan = stage === "new" || flags.on("dry-run") ? await inspect(planned, "read") : undefined;
  if (plan !== undefined && flags.on("dry-run")) return printPlan(context, planned, plan);
  if (plan === undefined) note(`continuing the move of ${planned.source.label}`);
  else planLines(planned, plan).forEach(note);
  requireFit(planned, plan?.findings ?? []);
  if (asks) await askToConfirm(command, effectOf(planned), signal);
  const move = { ...planned, ...(await sides(true)) };
  // A store that was just created may have limits that the plan could not see.
  if (plan !== undefined && move.target !== planned.target)
    requireFit(move, await judge(move, plan.data));
  await run(move);
  return await printEnd(context, move, false);
}

function effectOf({ source, target, isTargetLost }: Move): string {
  if (isTargetLost === true)
    return `will write the data that ${source.label} had when it moved. If its target still exists, both would run the same jobs and grant the same locks`;
  return source.kind === "export"
    ? `will open ${target.label} with this data. No other store may import the same file`
    : `will close ${source.label} for good. Its clients will get the error MOVED`;
}

interface Plan {
  readonly data: Survey;
  readonly findings: readonly Finding[];
}

function planLines({ source, target }: Move, { data, findings }: Plan): string[] {
  const rows = Object.entries(data.rows).filter(([, count]) => count > 0);
  const counts = rows
    .map(([table, count]) => `, ${plural(count, "row")} of the table ${table}`)
    .join("");
  const wait = `the target opens no sooner than ${Math.ceil(data.sessionTtlMs / 1_000)} s after the close`;
  return [
    `from  ${source.label}`,
    `to    ${target.label}`,
    `data  ${plural(data.keys, "key")} with ${plural(data.bytes, "byte")}${counts}`,
    ...(data.sessionTtlMs > 0 ? [`wait  sessions hold something, so ${wait}`] : []),
    ...findings.map((it) => `${it.refuses ? "refused" : "warning"}: ${it.what}. ${it.remedy}`),
  ];
}

function printPlan({ terminal }: Context, move: Move, plan: Plan): ExitCode {
  const { keys, bytes, rows, sessionTtlMs } = plan.data;
  const { findings } = plan;
  const ok = !findings.some(({ refuses }) => refuses);
  const [from, to] = [move.source.label, move.target.label];
  const verdict = `nothing was changed; the move ${ok ? "can go ahead" : "would be refused"}`;
  if (terminal.format === "json")
    terminal.json({ ok, from, to, keys, bytes, rows, sessionTtlMs, findings });
  else terminal.line([...planLines(move, plan), verdict].join("\n"));
  return ok ? EXIT.ok : EXIT.no;
}

async function printEnd(
  { terminal }: Context,
  { source, target }: Move,
  duplicate: boolean,
): Promise<ExitCode> {
  const [from, to] = [source.label, target.label];
  const next =
    target.kind === "export" ? "load it with quorate import" : await howToConnect(target);
  if (terminal.format === "json") terminal.json({ ok: true, from, to, duplicate });
  else terminal.line(`${from} has ${duplicate ? "already " : ""}moved to ${to}; ${next}`);
  return EXIT.ok;
}

/** Never throws, because the move has succeeded. Only Redis may need `accept` in its URL. */
async function howToConnect(target: Target): Promise<string> {
  const facts = target.kind === "redis" ? await target.facts().catch(() => {}) : undefined;
  const level = facts?.guarantee?.consistency ?? "linearizable";
  if (level === "linearizable") return "connect to it now";
  return `connect to it now, with ${queryAfter(target.label, `accept=${level}`)} in the URL`;
}

/** Reopens the source first, because an unreachable target is the usual reason to cancel. */
async function cancelMove(
  { terminal }: Context,
  flags: Flags,
  source: Source,
  openTarget: OpenTarget,
): Promise<ExitCode> {
  if (flags.on("dry-run"))
    throw fail("INVALID", { object: "--cancel", what: "has no dry run", remedy: "Give one flag." });
  const note = (line: string): void => terminal.note(line);
  if (!(await cancel({ source, note })))
    throw fail("CONFIG", {
      object: source.label,
      what: `has moved to ${(await source.state()).other}, which may already have served clients`,
      remedy: "Run the command without --cancel to finish. To go back, move to a new, empty store.",
    });
  try {
    await cancel({ source, target: await openTarget(false), note }, "");
  } catch (error) {
    const what = "is not moving any more, but the target may still hold a part of its data";
    const remedy = "Run this command again when the target is available.";
    note(error instanceof Error ? error.message : String(error));
    throw fail("UNAVAILABLE", { object: source.label, what, remedy, outcome: "indefinite" }, error);
  }
  if (terminal.format === "json") terminal.json({ ok: true, from: source.label });
  else terminal.line(`${source.label} is not moving`);
  return EXIT.ok;
}
