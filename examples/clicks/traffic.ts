/** The clicks of a run: generated, or read from a recording. */
import { readFileSync } from "node:fs";
import { exitWithError } from "../../tools/command-line.ts";
import type { Click } from "./protocol.ts";

/** The clicks of each web server, in the order in which they arrive there. */
export type Traffic = readonly (readonly Click[])[];

const SERVERS = 4;
const PAGES = 20;
const CLICKS_PER_SECOND = 400;
/** Most clicks take up to 0.5 s to arrive. One in 50 comes from a phone with bad reception. */
const travelMs = (): number => Math.random() * (Math.random() < 0.02 ? 5_000 : 500);

export function generateTraffic(seconds: number): Traffic {
  const [count, beginMs] = [(seconds * CLICKS_PER_SECOND) / SERVERS, Date.now()];
  return Array.from({ length: SERVERS }, (_, server) =>
    Array.from({ length: count }, (_, at) => ({
      id: server * count + at,
      page: `/page/${Math.floor(Math.random() ** 2 * PAGES)}`,
      atMs: Math.floor(beginMs + (at / count) * seconds * 1_000 - travelMs()),
    })),
  );
}

/** Reads the column `eventMs` of a CSV file. All its events are clicks on one page of one server. */
export function readTraffic(file: string): Traffic {
  const [head = "", ...lines] = readFileSync(file, "utf8").trim().split(/\r?\n/);
  const column = head.split(",").indexOf("eventMs");
  if (column < 0 || lines.length === 0) exitWithError(`${file} has no events in a column eventMs`);
  const clicks = lines.map((line, id) => {
    const time = line.split(",")[column] ?? "";
    if (!/^\d+$/.test(time)) exitWithError(`${file}, line ${id + 2}: eventMs is "${time}"`);
    return { id, page: "/", atMs: Number(time) };
  });
  return [clicks];
}
