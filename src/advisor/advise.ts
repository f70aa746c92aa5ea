/**
 * Applies the rules to a user's answers.
 *
 * Invariants:
 * - I1 A question is asked only if its answer can change the recipe or the backend.
 * - I2 Passing `advice.answers` to `advise` returns the same advice, and leaves no question open.
 */
import { must } from "../base/assert.ts";
import { fail, type QuorateError } from "../base/errors.ts";
import { type Backend, BACKEND_RULES, type BackendName, BACKENDS, WARNINGS } from "./backends.ts";
import {
  type AllAnswers,
  type Answers,
  type Mechanism,
  type Question,
  type QuestionId,
  QUESTIONS,
} from "./questions.ts";
import type { Recipe } from "./recipes/recipe.ts";
import { type RecipeName, RECIPES } from "./recipes/recipes.ts";
import { matches, RULES } from "./rules.ts";
import { type Run, runOf } from "./runs.ts";

export interface Advice extends Pick<
  Recipe,
  "use" | "why" | "layer" | "bridge" | "level" | "failure" | "code"
> {
  readonly recipe: RecipeName;
  readonly mechanism: Mechanism;
  readonly backend: Backend & { readonly name: BackendName; readonly why: string };
  readonly warnings: readonly string[];
  /**
   * Shell commands that install the packages and run `code` as `advice.mts`. If the program reads
   * QUORATE_URL, the first run uses `memory:`.
   */
  readonly setup: readonly string[];
  readonly run: Run;
  /** The path of a page, relative to `docs/`. */
  readonly guide: string;
  /** The given answers, and the assumed ones. */
  readonly answers: Answers;
  /** The questions that can change the advice, but had no answer. */
  readonly assumed: readonly QuestionId[];
  /** The command that prints this advice. */
  readonly command: string;
}

/** Returns the recipe, and the row of `BACKEND_RULES` that applies to it. */
export function decide(answers: AllAnswers): readonly [RecipeName, (typeof BACKEND_RULES)[number]] {
  const rule = RULES.find(([how, when]) => how === answers.how && matches(when, answers));
  const [, , name] = must(rule, "the last rule of each need has no condition");
  const facts = { state: RECIPES[name].state, ...answers };
  const backendRule = BACKEND_RULES.find(([when]) => matches(when, facts));
  return [name, must(backendRule, "the last rule has no condition")];
}

/** Returns every way to answer the questions that are still open. `how` must have an answer. */
export function completions(answers: Answers): readonly AllAnswers[] {
  const blank = Object.fromEntries(QUESTIONS.map(({ id }) => [id, answers[id]]));
  let all: readonly Answers[] = [blank];
  for (const { id, choices } of QUESTIONS.filter((each) => answers[each.id] === undefined))
    all = all.flatMap((some) => choices.map(({ value }) => ({ ...some, [id]: value })));
  return all as readonly AllAnswers[];
}

function canChangeAdvice({ id, choices }: Question, answers: Answers): boolean {
  return completions({ ...answers, [id]: choices[0]?.value }).some((all) => {
    const [recipe, [, backend]] = decide(all);
    return choices.slice(1).some(({ value }) => {
      const [otherRecipe, [, otherBackend]] = decide({ ...all, [id]: value });
      return otherRecipe !== recipe || otherBackend !== backend;
    });
  });
}

/** Returns the question with only the choices that fit the answer to `what`. */
function narrow(question: Question, { what }: Answers): Question {
  if (question.id !== "how" || what === undefined) return question;
  return { ...question, choices: question.choices.filter(({ mechanism }) => mechanism === what) };
}

function invalid({ id, choices }: Question, what: string): QuorateError {
  const remedy = `Give one of: ${choices.map(({ value }) => value).join(", ")}.`;
  return fail("INVALID", { object: `--${id}`, what, remedy });
}

/** Checks the answers, and derives `what` from `how`. Throws INVALID. */
function parse(given: Answers): Answers {
  const answers: Partial<Record<QuestionId, string>> = {};
  for (const question of QUESTIONS.map((each) => narrow(each, given))) {
    const value = given[question.id];
    if (value === undefined) continue;
    const choice = question.choices.find((each) => each.value === value);
    if (choice === undefined) throw invalid(question, `${JSON.stringify(value)} is not a choice`);
    if (choice.mechanism !== undefined) answers.what = choice.mechanism;
    answers[question.id] = value;
  }
  return answers;
}

/**
 * Returns the first open question that can change the advice, or undefined if there is none.
 * Throws INVALID if an answer is not one of the choices.
 */
export function nextQuestion(given: Answers): Question | undefined {
  const answers = parse(given);
  const next = QUESTIONS.find(
    (question) =>
      answers[question.id] === undefined &&
      (question.assumed === undefined || canChangeAdvice(question, answers)),
  );
  return next && narrow(next, answers);
}

/**
 * Returns the advice. An open question gets its `assumed` value. Throws INVALID if `how` has no
 * answer, or an answer is not one of the choices.
 */
export function advise(given: Answers): Advice {
  let answers = parse(given);
  const assumed: QuestionId[] = [];
  for (let open = nextQuestion(answers); open !== undefined; open = nextQuestion(answers)) {
    if (open.assumed === undefined) throw invalid(open, "is missing");
    answers = { ...answers, [open.id]: open.assumed };
    assumed.push(open.id);
  }
  const all = Object.fromEntries(
    QUESTIONS.map((each) => [each.id, answers[each.id] ?? each.assumed]),
  );
  const [name, [, backendName, why]] = decide(all as unknown as AllAnswers);
  const { state, isLocal = false, run, guide, ...recipe } = RECIPES[name];
  const backend = { name: backendName, ...BACKENDS[backendName], why };
  // A store that can lose writes cannot hold a commitment, whatever the primitive.
  const { layer, bridge } = backendName === "redis" ? INTENT : recipe;
  const outcome = {
    ...(answers as AllAnswers),
    recipe: name,
    backend: backendName,
    state,
    layer: recipe.layer,
    isLocal,
  };
  const flags = QUESTIONS.flatMap(({ id }) => (id in answers ? [`--${id} ${answers[id]}`] : []));
  return {
    recipe: name,
    ...recipe,
    layer,
    bridge,
    mechanism: outcome.what,
    backend,
    warnings: WARNINGS.filter(([when]) => matches(when, outcome)).map(([, text]) => text),
    setup: setupOf(recipe.code, backend),
    run: runOf(run),
    guide,
    answers,
    assumed,
    command: ["quorate advise", ...flags].join(" "),
  };
}

const INTENT = { layer: "intent", bridge: undefined } as const;

/** The extension works only with Hocuspocus 4. */
const HOCUSPOCUS = "@hocuspocus/server@4 yjs y-protocols";

function setupOf(code: string, { url, driver }: Backend): readonly string[] {
  const imports = Array.from(code.matchAll(/ from "(@[a-z]+\/[a-z]+|[a-z]+)["/]/g), ([, name]) =>
    name === "@hocuspocus/server" ? HOCUSPOCUS : name,
  );
  const packages = new Set([...imports, driver].filter((name) => name && name !== "quorate"));
  const install = packages.size === 0 ? [] : [`npm install ${[...packages].join(" ")}`];
  const database = code.includes("DATABASE_URL") ? `DATABASE_URL=${BACKENDS.sql.url} ` : "";
  const start = `${database}node advice.mts`;
  if (!code.includes("QUORATE_URL")) return [...install, start];
  const urls = new Set(["memory:", url]);
  return [...install, ...Array.from(urls, (each) => `QUORATE_URL='${each}' ${start}`)];
}

const LAYERS = {
  none: "none: nothing needs to be coordinated",
  intent: "intent: fast, and possibly wrong for a moment",
  commitment: "commitment: consistent, and as durable as the backend",
  layered: "layered: first a step that can be undone, then a final one",
};

const LEVELS = {
  infrastructure: "infrastructure: the primitive or the database keeps the rule",
  application: "application: your code keeps the rule",
  layered: "both: Quorate decides, and your code or storage must do its part",
};

/** Returns the advice as labelled sentences, except for its program, guide and command. */
export function describe(advice: Advice): readonly (readonly [label: string, text: string])[] {
  const { use, why, layer, bridge, level, backend, warnings, run } = advice;
  return [
    ["Use", `${use}. ${why}`],
    ["Mechanism", advice.mechanism],
    ["Layer", `${LAYERS[layer]}${bridge === undefined ? "" : `. The bridge: ${bridge}`}`],
    ["Enforced by", LEVELS[level]],
    ["Backend", `${backend.title}. ${backend.why}`],
    ...warnings.map((warning) => ["Note", warning] as const),
    ["Failure mode", advice.failure],
    ["See it", `${run.command}\n${run.shows}`],
  ];
}
