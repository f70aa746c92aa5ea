/**
 * Builds the command-line parser from the catalogue, using commander.
 *
 * Invariants:
 * - I1 Parsing returns an exit code and never exits the process.
 * - I2 A usage error has exit code 2 and suggests the closest command or flag.
 * - I3 A fixed command, such as `get`, does not load the methods of the primitives.
 */
import { Command, CommanderError, Help, Option } from "commander";
import { fail, type QuorateError } from "../base/errors.ts";
import { missingUrlError, redactQuoted, redactUrl } from "../sdk/address.ts";
import {
  type CommandSpec,
  FIXED_COMMANDS,
  GROUPS,
  HELP_WIDTH,
  NAMESPACE,
} from "./catalogue/catalogue.ts";
import { inSections } from "./catalogue/sections.ts";
import { type Context, report } from "./context.ts";
import { EXIT, EXIT_MEANING, type ExitCode } from "./exit-codes.ts";
import { DELAY_MAX_MS, Flags, parseInteger } from "./flags.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";
import { type Format, processTerminal } from "./output.ts";

type Environment = Readonly<Record<string, string | undefined>>;
type Run = (
  spec: CommandSpec,
  operands: readonly string[],
  flags: Readonly<Record<string, unknown>>,
) => Promise<void>;

/** Runs one command line and returns its exit code. Never rejects. */
export async function main(
  argv: readonly string[],
  variables: Environment,
  interrupt: AbortSignal,
): Promise<ExitCode> {
  // Compose files and shell scripts often pass an unset variable as an empty one.
  const environment = Object.fromEntries(Object.entries(variables).filter(([, value]) => value));
  let code: ExitCode = EXIT.ok;
  const words = normalizeArgv(argv);
  const word = commandWord(words);
  const isCalled = ({ path }: CommandSpec): boolean => path.split(" ")[0] === word;
  const fixed = FIXED_COMMANDS.filter(isCalled);
  const commands = fixed.length > 0 ? fixed : (await import("./catalogue/commands.ts")).COMMANDS;
  const program = build(commands, environment, async (spec, operands, flags) => {
    // Commander drops `--`, but `lock NAME -- explain` differs from `lock NAME explain`.
    const at = argv.indexOf("--");
    const afterSeparator = at < 0 ? undefined : String(argv.length - at - 1);
    code = await runCommand(spec, operands, { ...flags, afterSeparator }, environment, interrupt);
  });
  try {
    if (argv.length === 0) program.outputHelp();
    else await program.parseAsync(words, { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return EXIT.ok;
    // A command group was given without a subcommand. Commander has printed the group's help.
    if (error.code === "commander.help") return EXIT.usage;
    const format = wantsJson(argv, environment) ? "json" : "table";
    const invalid = usageError(error, commands.some(isCalled) ? `help ${word}` : "--help");
    return await report({ terminal: processTerminal(format), interrupt }, invalid);
  }
  return code;
}

/**
 * Maps `--version` to the `version` command. For `etcd`, maps `-flag` to `--flag`, because Go
 * accepts both.
 */
function normalizeArgv(argv: readonly string[]): string[] {
  if (wantsVersion(argv)) return ["version"];
  return argv[0] === "etcd"
    ? argv.map((word) => word.replace(/^-(?=[a-z][a-z-]+)/, "--"))
    : [...argv];
}

/** Returns the first word that is neither a flag nor the value of a global flag. */
function commandWord(argv: readonly string[]): string | undefined {
  const flags = GLOBAL_FLAGS.flatMap(({ usage }) => usage.split(/,? /).slice(0, -1));
  return argv.find((word, at) => !word.startsWith("-") && !flags.includes(argv[at - 1] ?? ""));
}

function wantsVersion(argv: readonly string[]): boolean {
  return argv.length === 1 && (argv[0] === "--version" || argv[0] === "-V");
}

function wantsJson(argv: readonly string[], environment: Environment): boolean {
  const given = argv.findIndex((word) => word === "--output" || word === "-o");
  if (given >= 0) return argv[given + 1] === "json";
  return argv.includes("--output=json") || environment["QUORATE_OUTPUT"] === "json";
}

function usageError(error: CommanderError, help: string): QuorateError {
  const [what = "", ...suggestion] = error.message.replace(/^error: /, "").split("\n");
  const hint = suggestion.join(" ").replace(/^\(|\)$/g, "");
  const remedy = `${hint === "" ? "" : `${hint} `}See quorate ${help}.`;
  return fail("INVALID", {
    object: "command line",
    what: redactQuoted(what.replace(/\.$/, "")),
    remedy,
  });
}

/** Returns the help for the command at `path`, or for the whole program if `path` is empty. */
export function helpOf(
  commands: readonly CommandSpec[],
  path: readonly string[],
  environment: Environment,
): string | undefined {
  let command: Command | undefined = build(commands, environment, async () => {});
  for (const word of path) command = command?.commands.find((each) => each.name() === word);
  if (command === undefined) return undefined;
  let text = "";
  command.configureOutput({ writeOut: (part) => void (text += part) });
  command.outputHelp();
  return text.trimEnd();
}

async function runCommand(
  spec: CommandSpec,
  operands: readonly string[],
  flags: Readonly<Record<string, unknown>>,
  environment: Environment,
  interrupt: AbortSignal,
): Promise<ExitCode> {
  const format: Format = flags["output"] === "json" ? "json" : "table";
  const terminal = processTerminal(format);
  try {
    if (flags["output"] !== "json" && flags["output"] !== "table") {
      throw fail("INVALID", {
        object: "--output",
        what: `${JSON.stringify(flags["output"])} is not an output format`,
        remedy: "Give table or json.",
      });
    }
    const timeoutMs = parseInteger("--timeout-ms", String(flags["timeoutMs"]), 1, DELAY_MAX_MS);
    const { requireUsed } = await import("../sdk/backend-options.ts");
    const context: Context = {
      terminal,
      // A getter, so that a missing URL is an error only for commands that open a connection.
      get url() {
        const { url } = flags;
        if (typeof url !== "string" || url === "")
          throw missingUrlError("Give --url or set QUORATE_URL");
        requireUsed(url, context);
        return url;
      },
      tls: tlsOf(flags),
      credentials: credentialsOf(flags["user"] ?? environment["QUORATE_USER"]),
      timeoutMs,
      namespace: (flags["namespace"] ?? []) as readonly string[],
      interrupt,
      environment,
    };
    return await (
      await spec.load()
    )(context, operands, new Flags(flags));
  } catch (error) {
    return await report({ terminal, interrupt }, error);
  }
}

/**
 * Returns the TLS options, or undefined if no TLS flag is set. In that case the URL determines
 * whether TLS is used.
 */
function tlsOf(flags: Readonly<Record<string, unknown>>): Context["tls"] {
  const [ca, cert, key] = ["cacert", "cert", "key"].map((name) => {
    const given = flags[name];
    return typeof given === "string" && given !== "" ? given : undefined;
  });
  return ca === undefined && cert === undefined && key === undefined
    ? undefined
    : { ca, cert, key };
}

/** Parses `name:password`. Without a colon, the password is empty. */
function credentialsOf(given: unknown): Context["credentials"] {
  if (typeof given !== "string" || given === "") return undefined;
  const [user = "", ...password] = given.split(":");
  return { user, password: password.join(":") };
}

function build(commands: readonly CommandSpec[], environment: Environment, run: Run): Command {
  const program = new Command("quorate");
  program
    .description(
      "Queues, locks, schedules, sagas and other coordination for programs on many machines. To start: quorate serve.",
    )
    .helpCommand(false)
    .addHelpText(
      "after",
      `\nExit codes:\n${exitCodes()}\n\nExamples:\n${EXAMPLES.map((each) => `  $ ${each}`).join("\n")}`,
    );
  for (const { usage, meaning, variable, defaultValue, secret } of GLOBAL_FLAGS) {
    const value = secret === true ? undefined : (environment[variable] ?? defaultValue);
    // The help shows the default, so remove any password from the URL.
    const shown = value && JSON.stringify(variable === "QUORATE_URL" ? redactUrl(value) : value);
    program.addOption(new Option(usage, meaning).default(value, shown));
  }
  prepare(program);
  for (const { title, specs } of inSections(commands)) {
    program.commandsGroup(`${title}:`);
    for (const spec of specs) add(program, spec, run);
  }
  return program.configureHelp({
    helpWidth: HELP_WIDTH,
    subcommandTerm: (command) => command.name(),
    formatHelp: commandsBeforeFlags,
  });
}

function commandsBeforeFlags(command: Command, help: Help): string {
  const blocks = Help.prototype.formatHelp.call(help, command, help).trimEnd().split("\n\n");
  const rank = (block: string): number => Number(block.startsWith("Options:"));
  return `${blocks.toSorted((a, b) => rank(a) - rank(b)).join("\n\n")}\n`;
}

const EXAMPLES = [
  `quorate queue emails add '{"to":"ann"}'`,
  "quorate explain",
  "quorate lock deploy -- echo deploying",
  "quorate help queue",
];

function exitCodes(): string {
  const names = Object.keys(EXIT) as (keyof typeof EXIT)[];
  return names.map((name) => `  ${String(EXIT[name]).padEnd(4)} ${EXIT_MEANING[name]}`).join("\n");
}

function add(program: Command, spec: CommandSpec, run: Run): void {
  const words = spec.path.split(" ");
  const name = words.pop() ?? spec.path;
  const parent = words.reduce((above, word) => groupOf(above, word), program);
  const command = parent.command(`${name} ${spec.operands}`.trim());
  prepare(command);
  const details =
    spec.details === undefined ? "" : `\n\n${spec.details.replace(/(?<!\n)\n(?![\n ])/g, " ")}`;
  command.summary(spec.summary).description(`${spec.summary}.${details}`);
  for (const flag of spec.flags) {
    if (flag.required === true) command.requiredOption(flag.usage, flag.meaning);
    else if (flag === NAMESPACE)
      command.option(flag.usage, flag.meaning, (name, outer?: string[]) => [
        ...(outer ?? []),
        name,
      ]);
    else if (flag.repeatable === true)
      command.option(flag.usage, flag.meaning, (value, before?: string) =>
        before === undefined ? value : `${before},${value}`,
      );
    else command.option(flag.usage, flag.meaning);
  }
  const examples = spec.examples.map((example) => `  $ ${example}`).join("\n");
  command.addHelpText("after", `\nExamples:\n${examples}`);
  command.action(async () => {
    await run(spec, command.args, command.optsWithGlobals());
  });
}

function groupOf(above: Command, word: string): Command {
  const present = above.commands.find((each) => each.name() === word);
  if (present !== undefined) return present;
  const group = above
    .command(word)
    .description(GROUPS[word] ?? word)
    .helpCommand(false);
  prepare(group);
  return group;
}

function prepare(command: Command): void {
  command
    .exitOverride()
    .showSuggestionAfterError(true)
    .configureHelp({ showGlobalOptions: true, helpWidth: HELP_WIDTH });
  command.configureOutput({ outputError: () => {} });
}
