/**
 * Checks that the reference of the primitives matches the package. To renew the pages, run
 * `npm test -- --match api/reference --rewrite`.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { apis } from "../../../../src/mechanisms/apis.ts";
import { define } from "../../../../src/sdk/define.ts";
import { Primitives } from "../../../../src/sdk/quorate.ts";
import { INTRODUCTIONS } from "../../../mechanisms/tables.ts";
import { connectionPage } from "./connection.ts";
import { Declarations, type Member } from "./declarations.ts";
import { listPage } from "./list.ts";
import { Page, type Subject } from "./page.ts";

const root = join(import.meta.dirname, "../../../../..");
const folder = join(root, "docs", "reference");
const read = (name: string): string => readFileSync(join(folder, name), "utf8");
const camel = (name: string): string => name.replace(/-./, (pair) => pair.charAt(1).toUpperCase());

/** Returns a page's last section, which is written by hand, or "" if it has none. */
function detailsOf(name: string): string {
  return existsSync(join(folder, name)) ? (/\n## Details\n[^]*/.exec(read(name))?.[0] ?? "") : "";
}

/** Returns a function and the methods of what it returns, such as `steps` and `steps.pivot`. */
function withMembers(builder: Member): Member[] {
  const members = builder.results.length === 0 ? builder.members() : [];
  return [builder, ...members.map((each) => ({ ...each, name: `${builder.name}.${each.name}` }))];
}

function subjectsOf(declarations: Declarations): Subject[] {
  const connection = declarations.exported("index", "connect").members();
  return Object.entries(INTRODUCTIONS).map(([name, introduction]) => {
    const { entry, functions = [], facts } = introduction;
    const api = apis.find(({ descriptor }) => descriptor.name === name);
    return {
      ...introduction,
      ...{
        name,
        api,
        facts: must(facts ?? api?.descriptor, name),
        hasDefinition: camel(name) in define,
      },
      factory:
        entry === undefined
          ? must(
              connection.find((member) => member.name === camel(name)),
              name,
            )
          : declarations.exported(entry, camel(name)),
      others: functions.flatMap((each) =>
        withMembers(declarations.exported(entry ?? "index", each)),
      ),
    };
  });
}

test("[API-7] each primitive of a connection has a page", () => {
  const others = ["constructor", "explain", "find", "list", "namespace"];
  const pages = [...Object.keys(INTRODUCTIONS).map(camel), ...others];
  const methods = Object.getOwnPropertyNames(Primitives.prototype);
  assert.deepEqual(
    methods.filter((name) => !pages.includes(name)),
    [],
  );
});

test("[API-7] the pages of the primitives have no gaps, and match the package", () => {
  using declarations = new Declarations(root, ["index", "mesh", "structures"]);
  const subjects = subjectsOf(declarations);
  const pages = subjects.map(
    (each) => [`${each.name}.md`, new Page(each, read("backends.md"))] as const,
  );
  const texts = new Map(
    pages.map(([name, { text }]) => [`primitives/${name}`, text + detailsOf(`primitives/${name}`)]),
  );
  texts.set("primitives.md", listPage(subjects));
  texts.set("connect.md", connectionPage(declarations.exported("index", "connect")));
  if (process.env["QUORATE_REWRITE"] === "1") {
    rmSync(join(folder, "primitives"), { recursive: true, force: true });
    mkdirSync(join(folder, "primitives"));
    for (const [name, text] of texts) writeFileSync(join(folder, name), text);
  }
  assert.deepEqual(
    pages.flatMap(([, { gaps }]) => gaps),
    [],
  );
  assert.deepEqual(
    readdirSync(join(folder, "primitives")).sort(),
    pages.map(([name]) => name).sort(),
  );
  for (const [name, text] of texts)
    assert.equal(read(name), text, `${name} is stale: use --rewrite`);
});
