/**
 * Checks that docs/reference/primitives.md matches the descriptors. To regenerate the page, run
 * `node dist/tools/run-tests.js --match primitives-page --rewrite`.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { apis } from "../../../src/mechanisms/apis.ts";
import type { Api } from "../../../src/mechanisms/kit/method.ts";

const path = new URL("../../../../docs/reference/primitives.md", import.meta.url);

function cell(text: string): string {
  return text.replaceAll("|", "\\|");
}

function rows(heading: readonly string[], all: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.map(cell).join(" | ")} |`;
  return [line(heading), `|${"---|".repeat(heading.length)}`, ...all.map(line)].join("\n");
}

function sectionOf({ descriptor, methods, streams = {}, sdkOnly = {} }: Api): string {
  const { name, answers, failureModes, layout } = descriptor;
  const described = (where: string, all: Api["methods"] | typeof streams): string[][] =>
    Object.entries(all).map(([method, { summary, cost }]) => [
      `\`${method}\``,
      summary,
      cost,
      where,
    ]);
  const called = [
    ...Object.entries(sdkOnly).map(([method, facts]) => [`\`${method}\``, ...facts, "SDK"]),
    ...described("all", methods),
    ...described("SDK, CLI", streams),
  ];
  const list = (items: readonly string[]): string => items.map((each) => `- ${each}`).join("\n");
  return `## ${name}

Determines ${answers.what}. How: ${answers.how}. If a process fails: ${answers.failure}.

${rows(["method", "what it does", "cost", "offered by"], called)}

What can go wrong:

${list(failureModes)}

What is stored:

${list(layout.map((each) => `\`${each.replaceAll("`", "")}\``))}
`;
}

function page(): string {
  const descriptors = apis.map(({ descriptor }) => descriptor);
  const all = descriptors.map(({ name, mechanism, summary, guarantee, session }) => [
    `[${name}](#${name})`,
    mechanism,
    summary,
    guarantee,
    session === true ? "yes" : "no",
  ]);
  return `# Primitives

This page is generated from the descriptors in \`src/mechanisms\`. State that needs a session is removed when its process ends. All other state stays
until it is deleted or expires.

Every primitive also has \`explain\`. A method that is offered by "all" is in the SDK, the CLI and the HTTP protocol. \`quorate help KIND\`
shows its arguments. The other methods need a session, your code, or a stream.

${rows(["primitive", "mechanism", "what it is", "guarantee", "session"], all)}

${apis.map(sectionOf).join("\n")}`;
}

test("[API-7] docs/reference/primitives.md matches the descriptors", () => {
  if (process.env["QUORATE_REWRITE"] === "1") writeFileSync(path, page());
  assert.equal(readFileSync(path, "utf8"), page());
});
