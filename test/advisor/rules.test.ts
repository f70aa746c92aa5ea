/** Tests the advisor's rules on all combinations of answers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { completions, decide } from "../../src/advisor/advise.ts";
import { BACKEND_RULES } from "../../src/advisor/backends.ts";
import { advise, type Answers, nextQuestion, QUESTIONS } from "../../src/advisor/index.ts";
import { RECIPES } from "../../src/advisor/recipes/recipes.ts";
import { matches, RULES } from "../../src/advisor/rules.ts";
import { descriptors } from "../../src/mechanisms/descriptors.ts";

const needs = QUESTIONS.find(({ id }) => id === "how")?.choices ?? [];

/** Answers each question that is asked from `known`, and returns the ids of those questions. */
function asked(known: Answers): string {
  let answers: Answers = { how: known.how };
  for (let next = nextQuestion(answers); next !== undefined; next = nextQuestion(answers))
    answers = { ...answers, [next.id]: known[next.id] ?? next.assumed };
  return Object.keys(answers).slice(1).join(" ");
}

test("[ADV-1] [ADV-2] every combination has a safe advice, and every rule applies to one", () => {
  const unused = new Set<unknown>([...RULES, ...BACKEND_RULES, ...Object.keys(RECIPES)]);
  for (const { value: how, mechanism: what } of needs) {
    const rules = RULES.filter(([need]) => need === how);
    for (const answers of completions({ what, how })) {
      const [name, backendRule] = decide(answers);
      for (const used of [name, backendRule, rules.find(([, when]) => matches(when, answers))])
        unused.delete(used);
      const [, backend] = backendRule;
      const { state } = RECIPES[name];
      const { who, undo, runs, failure } = answers;
      const isWrong =
        (undo === "no" && (backend === "redis" || backend === "memory")) ||
        (who === "machines" && (backend === "file" || backend === "memory")) ||
        (who === "process" && backend === "mesh") ||
        (failure === "failover" && (backend === "server" || backend === "durable-redis")) ||
        (state === "stream" && backend === "etcd") ||
        (state === "postgres" && backend !== "postgres") ||
        // A user with several PostgreSQL databases runs PostgreSQL.
        (/postgres|redis|etcd/.test(backend) && !runs.includes(backend) && how !== "databases");
      if (isWrong) assert.fail(`${name} on ${backend} for ${JSON.stringify(answers)}`);
    }
  }
  assert.deepEqual([...unused], []);
});

test("[ADV-1] every primitive is in a program, and each recipe with a bridge is layered", () => {
  const recipes = Object.values(RECIPES);
  const code = recipes.map((recipe) => recipe.code).join("");
  const methods = descriptors.map(({ name }) =>
    name.replace(/-(.)/, (_, letter: string) => letter.toUpperCase()),
  );
  for (const method of [...methods, "inbox", "sagaGuard", "transact"])
    assert.match(code, new RegExp(`\\bq\\.${method}[<(]`));
  for (const { use, layer, bridge } of recipes)
    assert.equal(layer === "layered", bridge !== undefined, use);
});

test("[ADV-2] no program repeats work of unknown outcome, or forgets a key without saying so", () => {
  for (const { use, code, failure } of Object.values(RECIPES)) {
    assert.doesNotMatch(code, /onUnknown: "rerun"/, use);
    if (code.includes("keepMs")) assert.match(failure, /After keepMs/, use);
  }
});

test("[ADV-2] each program shows the steps that make its pattern safe", () => {
  assert.match(RECIPES["fenced-lock"].code, /admit\(held\); \/\/ before you read/);
  assert.match(RECIPES.dispatch.code, /await offer\.complete\(\)/);
  assert.match(RECIPES.outbox.code, /Return the response of fetch, or throw/);
  assert.match(RECIPES.once.code, /if \(!paid\.ok\) throw/);
  for (const { use, code } of Object.values(RECIPES)) {
    assert.equal(code.includes('"begin"'), code.includes('"rollback"'), use);
    assert.equal(code.includes("create temp"), code.includes("create a real table"), use);
  }
});

test("[ADV-6] a program touches no object of the user, because its names begin with advice-", () => {
  const name = /(?:\b(?:q|define)\.[\w.]+(?:<.*>)?\(\[?|\(q, )"([^"]*)"/g;
  for (const { use, code } of Object.values(RECIPES))
    for (const [, each = ""] of code.matchAll(name)) assert.match(each, /^advice-/, use);
  const { warnings } = advise({ how: "exclusive", who: "machine" });
  assert.match(warnings.join(), /same absolute path/);
});

test("[ADV-2] an advice names the defaults that limit its guarantee", () => {
  for (const [name, limit] of [
    ["schedule", /misfire: "all".*overlap: "wait"/],
    ["queue", /last attempt.*14 days/],
    ["queue-in-transaction", /last attempt.*14 days/],
    ["saga", /After keepMs/],
    ["saga-guard", /compensation can run twice/],
    ["strict-limit", /1,000.*sliding-counter/],
    ["shards", /paused owner/],
    ["transact", /indefinite/],
  ] as const)
    assert.match(RECIPES[name].failure, limit);
});

test("[ADV-3] only questions that can change the advice are asked", () => {
  assert.equal(nextQuestion({})?.id, "what");
  assert.deepEqual(
    nextQuestion({ what: "suppression" })?.choices.map(({ value }) => value),
    ["request", "send", "receive", "seen"],
  );
  assert.equal(asked({ how: "ids" }), "");
  assert.equal(asked({ how: "request", work: "sql" }), "work");
  assert.equal(asked({ how: "leader", who: "process" }), "who");
  assert.equal(asked({ how: "instances", undo: "yes", shape: "mesh" }), "who undo shape");
  assert.equal(asked({ how: "reserve" }), "work who undo failure speed runs");
});

test("[ADV-4] an advice names what it assumed, and its answers repeat it", () => {
  const advice = advise({ how: "cron", undo: "yes", runs: "redis" });
  assert.deepEqual(advice.assumed, ["who"]);
  assert.equal(
    advice.command,
    "quorate advise --what assignment --how cron --who machines --undo yes --runs redis",
  );
  assert.deepEqual(advise(advice.answers), { ...advice, assumed: [] });
});

test("[ADV-4] a missing need, an unknown choice and a need of another mechanism are refused", () => {
  assert.throws(() => advise({ what: "ordering" }), /--how.*is missing.*events, gapless/s);
  assert.throws(() => advise({ how: "cron", undo: "maybe" }), /--undo.*yes, no/s);
  assert.throws(() => advise({ what: "ordering", how: "cron" }), /--how.*not a choice/s);
});

test("[ADV-5] an advice says what it cannot give, and where another library is faster", () => {
  const notes = (answers: Answers): string => advise(answers).warnings.join("\n");
  assert.match(notes({ how: "reserve", runs: "redis" }), /Do not use your Redis/);
  assert.match(notes({ how: "request", runs: "redis" }), /Redis is enough if .* appendfsync/);
  assert.match(notes({ how: "reserve", failure: "continue" }), /cut off .* can change nothing/);
  assert.match(notes({ how: "jobs", undo: "yes", failure: "continue", runs: "redis" }), /cut off/);
  assert.match(notes({ how: "reserve", speed: "local" }), /still takes a round trip/);
  assert.match(notes({ how: "estimate", undo: "no" }), /can be wrong for a moment/);
  assert.match(notes({ how: "send", runs: "redis" }), /only on PostgreSQL/);
  assert.match(notes({ how: "jobs", runs: "postgres" }), /pg-boss/);
  assert.match(notes({ how: "reserve", who: "machine", failure: "failover" }), /No other machine/);
  assert.match(notes({ how: "reserve", work: "sql" }), /synchronous standby/);
  assert.match(notes({ how: "reserve", runs: "etcd" }), /clocks.*compact/);
  const lock = advise({ how: "exclusive", undo: "yes", runs: "redis" });
  assert.match(lock.warnings.join("\n"), /two holders.*\nredlock is two to three times as fast/);
  assert.equal(lock.layer, "intent");
});

test("[ADV-6] the setup installs what the program needs, and gives each variable its own URL", () => {
  assert.deepEqual(
    advise({ how: "exclusive", work: "both", runs: "postgres", speed: "high" }).setup,
    [
      "npm install pg",
      "QUORATE_URL='memory:' DATABASE_URL=postgres://user@host/db node advice.mts",
      "QUORATE_URL='quorate://host:2379' DATABASE_URL=postgres://user@host/db node advice.mts",
    ],
  );
  assert.equal(
    advise({ how: "editor", undo: "yes", runs: "redis" }).setup[0],
    "npm install @hocuspocus/server@4 yjs y-protocols ioredis",
  );
  assert.deepEqual(advise({ how: "ids" }).setup, ["node advice.mts"]);
});
