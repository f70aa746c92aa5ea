/** Groups the commands by task, for the help and the reference. */
import type { CommandSpec } from "./catalogue.ts";

/**
 * The commands of each section. A mechanism's name stands for all primitives of that mechanism that
 * are not listed by name.
 */
const SECTIONS: Readonly<Record<string, string>> = {
  "Everyday primitives": "queue schedule once saga limit lock",
  "See what is happening": "explain find console status top",
  "Distribute work and events": "outbox topic assignment suppression dispatch two-phase",
  "Take turns": "semaphore elect selection",
  "Count and share": "aggregation inventory waiting-room agreement convergence",
  "Find services, make ids": "mesh membership ordering",
  "Read and write keys": "put get range watch del lease",
  "Run a server": "serve up etcd cluster auth postgres redis",
  "Maintain a store": "snapshot migrate export import compact alarm log raise-tokens doctor",
  "Test and learn": "advise conformance check sim lab",
  "About this program": "help completion version",
};

const WORDS = Object.values(SECTIONS).join(" ").split(" ");

interface Section {
  readonly title: string;
  readonly specs: readonly CommandSpec[];
}

/** Returns the non-empty sections in order. Unlisted commands go into a final section, "Other". */
export function inSections(commands: readonly CommandSpec[]): readonly Section[] {
  const sorted = commands.toSorted((a, b) => WORDS.indexOf(wordOf(a)) - WORDS.indexOf(wordOf(b)));
  return Object.entries({ ...SECTIONS, Other: "" })
    .map(([title, words]) => ({
      title,
      specs: sorted.filter((spec) => words.split(" ").includes(wordOf(spec))),
    }))
    .filter(({ specs }) => specs.length > 0);
}

function wordOf({ path, mechanism = "" }: CommandSpec): string {
  return [path.split(" ")[0] ?? "", mechanism].find((word) => WORDS.includes(word)) ?? "";
}
