/** Decides which Markdown files are pages of the site, and builds the menus from the index. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { DefaultTheme } from "vitepress";

type Item = DefaultTheme.SidebarItem;

/** The root of the repository. The paths of all pages are relative to it. */
export const ROOT = join(import.meta.dirname, "..", "..");
export const HOME = "README.md";
export const INDEX = "docs/README.md";
export const LAB = "site/lab.md";
export const ADVISOR = "docs/guide/advisor.md";

const MOVED: Readonly<Record<string, string>> = {
  [HOME]: "index.md",
  [INDEX]: "contents.md",
  [LAB]: "lab/run.md",
  "docs/lab/README.md": "lab/index.md",
  "CHANGELOG.md": "changelog.md",
  "SECURITY.md": "security.md",
  "CONTRIBUTING.md": "internals/contributing.md",
  "docs/mission.md": "internals/mission.md",
};

export function isPage(path: string): boolean {
  return Object.hasOwn(MOVED, path) || /^docs\/.*\.md$/.test(path);
}

/** Returns the path of a page within the site. */
export function routeOf(page: string): string {
  return MOVED[page] ?? page.replace(/^docs\/(?=decisions)/, "internals/").replace(/^docs\//, "");
}

export function linkTo(page: string): string {
  return `/${routeOf(page).replace(/(index)?\.md$/, "")}`;
}

/** Lists the pages directly in a folder. A folder that does not exist has none. */
export function pagesIn(folder: string): string[] {
  const names = existsSync(join(ROOT, folder)) ? readdirSync(join(ROOT, folder)) : [];
  return names
    .map((name) => `${folder}/${name}`)
    .filter(isPage)
    .sort();
}

export function read(page: string): string {
  return readFileSync(join(ROOT, page), "utf8");
}

/** Converts a line of Markdown to the HTML of a menu entry or a tagline. */
export function toHtml(line: string): string {
  return line
    .replaceAll(/\[([^\]]*)\]\([^)]*\)|\*\*/g, "$1")
    .replaceAll("<", "&lt;")
    .replaceAll(/`([^`]*)`/g, "<code>$1</code>");
}

/** The entry of the page `NAME.md` contains the pages of the folder `NAME`. */
function itemOf(page: string, title = /^# (.*)/m.exec(read(page))?.[1] ?? page): Item {
  const items = pagesIn(page.replace(/\.md$/, "")).map((each) => itemOf(each));
  return {
    text: toHtml(title),
    link: linkTo(page),
    ...(items.length > 0 && { items, collapsed: true }),
  };
}

/** Returns a section for each `##` of the index, and a group within it for each `###`. */
function readIndex(): Item[] {
  const sections: Item[] = [];
  let items: Item[] = [];
  for (const line of read(INDEX).split("\n")) {
    const [, level, text] = /^(###?) (.*)/.exec(line) ?? [];
    const [, title, path] = /^- \[(.*?)\]\(([^)#]*\.md)\)/.exec(line) ?? [];
    if (text !== undefined) {
      const parent = level === "##" ? sections : sections.at(-1)?.items;
      items = [];
      parent?.push({
        text: toHtml(text),
        items,
        collapsed: parent !== sections || sections.length > 2,
      });
    } else if (path !== undefined) {
      const page = path.startsWith("../") ? path.slice("../".length) : `docs/${path}`;
      if (isPage(page)) items.push(itemOf(page, title));
    }
  }
  return sections.filter((section) => firstLinkOf(section) !== "");
}

function firstLinkOf({ link, items: [first] = [] }: Item): string {
  return link ?? (first === undefined ? "" : firstLinkOf(first));
}

const sections = readIndex();
const itemsIn = (folder: string): Item[] => pagesIn(folder).map((page) => itemOf(page));

export const sidebar: DefaultTheme.Sidebar = {
  "/": sections,
  "/internals/": [
    {
      text: "Internals",
      items: [itemOf("CONTRIBUTING.md"), ...itemsIn("docs/internals"), itemOf("docs/mission.md")],
    },
    { text: "Rules", items: itemsIn("docs/internals/spec"), collapsed: true },
    { text: "Decisions", items: itemsIn("docs/decisions"), collapsed: true },
  ],
};

export const nav: DefaultTheme.NavItem[] = [
  {
    text: "Documentation",
    items: [
      ...sections.map((section) => ({ text: section.text ?? "", link: firstLinkOf(section) })),
      { items: [itemOf(INDEX, "All pages"), itemOf("CHANGELOG.md"), itemOf("SECURITY.md")] },
    ],
  },
  { text: "Advisor", link: linkTo(ADVISOR) },
  { text: "Lab", link: linkTo(LAB) },
  {
    text: "Internals",
    link: linkTo("docs/internals/architecture.md"),
    activeMatch: "^/internals/",
  },
];
