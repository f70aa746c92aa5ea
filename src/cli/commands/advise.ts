/**
 * `quorate advise`: asks about a problem, and prints the advice. It opens no connection.
 *
 * Invariants:
 * - I1 It asks questions only if both standard input and standard error are terminals.
 * - I2 Questions go to standard error, so standard output has only the advice.
 */
import { createInterface } from "node:readline";
import * as advisor from "../../advisor/index.ts";
import { fail } from "../../base/errors.ts";
import type { Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";

const WIDTH = 100;
const LABEL_WIDTH = 14;

export async function run(context: Context, _: readonly string[], flags: Flags): Promise<ExitCode> {
  const { terminal } = context;
  const given = Object.fromEntries(advisor.QUESTIONS.map(({ id }) => [id, flags.text(id)]));
  const answers = process.stdin.isTTY && process.stderr.isTTY ? await ask(context, given) : given;
  if (answers.how === undefined) {
    const next = advisor.nextQuestion(answers);
    const questions = advisor.QUESTIONS.map((each) => (each.id === next?.id ? next : each));
    if (terminal.format === "json") terminal.json({ questions });
    else terminal.line(`${questions.map(formatFlag).join("\n\n")}\n\nGive at least --how.`);
    return EXIT.ok;
  }
  const advice = advisor.advise(answers);
  if (terminal.format === "json") terminal.json(advice);
  else terminal.line(formatAdvice(advice));
  return EXIT.ok;
}

/** Asks until no question is open. Throws if the input ends first. */
async function ask(
  { terminal, interrupt }: Context,
  given: advisor.Answers,
): Promise<advisor.Answers> {
  let answers = given;
  let question = advisor.nextQuestion(answers);
  if (question === undefined) return answers;
  // The terminal itself edits the line, and turns Ctrl-C into the signal that aborts `interrupt`.
  const lines = createInterface({ input: process.stdin, terminal: false, signal: interrupt });
  try {
    process.stderr.write(formatPrompt(question));
    for await (const line of lines) {
      const choice = question.choices.find(({ value }, at) =>
        [value, `${at + 1}`].includes(line.trim()),
      );
      if (choice === undefined) {
        process.stderr.write(`Type a number from 1 to ${question.choices.length}: `);
        continue;
      }
      terminal.note("");
      answers = { ...answers, [question.id]: choice.value };
      question = advisor.nextQuestion(answers);
      if (question === undefined) return answers;
      process.stderr.write(formatPrompt(question));
    }
  } finally {
    lines.close();
  }
  terminal.note("");
  throw fail(interrupt.aborted ? "ABORTED" : "INVALID", {
    object: `--${question.id}`,
    what: "was not answered",
    remedy: "Answer the question, or give the flag.",
    outcome: "definite",
  });
}

function formatPrompt({ text, choices }: advisor.Question): string {
  const lines = choices.map((choice, at) => `${`${at + 1}`.padStart(4)}  ${choice.text}`);
  return [text, ...lines, "> "].join("\n");
}

function formatFlag({ id, text, choices }: advisor.Question): string {
  const lines = choices.map((choice) => `  ${choice.value.padEnd(16)}${choice.text}`);
  return [`--${id}: ${text}`, ...lines].join("\n");
}

function formatAdvice(advice: advisor.Advice): string {
  const assumed = advice.assumed.map((id) => `--${id} ${advice.answers[id]}`).join(" ");
  return [
    ...advisor.describe(advice).map(([label, text]) => labelled(label, text)),
    labelled("Guide", `node_modules/quorate/docs/${advice.guide}`),
    ...(assumed === "" ? [] : [labelled("Assumed", assumed)]),
    "",
    "// advice.mts",
    advice.code,
    "To run it:",
    ...advice.setup.map((command) => `  ${command}`),
    "",
    "To repeat this advice:",
    `  ${advice.command}`,
  ].join("\n");
}

/** Wraps the text in a column beside its label. */
function labelled(label: string, text: string): string {
  const lines = text.match(new RegExp(`\\S.{0,${WIDTH - LABEL_WIDTH - 1}}(?=\\s|$)`, "g")) ?? [];
  return label.padEnd(LABEL_WIDTH) + lines.join(`\n${" ".repeat(LABEL_WIDTH)}`);
}
