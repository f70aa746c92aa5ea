/**
 * Checks that docs/reference/primitives.md matches the descriptors. To regenerate the page, run
 * `node dist/tools/run-tests.js --match primitives-page --rewrite`.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import type { Descriptor } from "../../../src/mechanisms/kit/descriptor.ts";

const path = new URL("../../../../docs/reference/primitives.md", import.meta.url);

function cell(text: string): string {
  return text.replaceAll("|", "\\|");
}

function rows(heading: readonly string[], all: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.map(cell).join(" | ")} |`;
  return [line(heading), `|${"---|".repeat(heading.length)}`, ...all.map(line)].join("\n");
}

function sectionOf({ name, answers, failureModes, layout, methods }: Descriptor): string {
  const called = Object.entries(methods).map(([method, { summary, cost }]) => [
    `\`${method}\``,
    summary,
    cost,
  ]);
  const list = (items: readonly string[]): string => items.map((each) => `- ${each}`).join("\n");
  return `## ${name}

Determines ${answers.what}. How: ${answers.how}. If a process fails: ${answers.failure}.

${rows(["method", "what it does", "cost"], called)}

What can go wrong:

${list(failureModes)}

What is stored:

${list(layout.map((each) => `\`${each.replaceAll("`", "")}\``))}
`;
}

function page(): string {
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

${rows(["primitive", "mechanism", "what it is", "guarantee", "session"], all)}

${descriptors.map(sectionOf).join("\n")}`;
}

test("[API-7] docs/reference/primitives.md matches the descriptors", () => {
  if (process.env["QUORATE_REWRITE"] === "1") writeFileSync(path, page());
  assert.equal(readFileSync(path, "utf8"), page());
});
