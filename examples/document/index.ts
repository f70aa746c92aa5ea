/**
 * Five people write one text through two servers. Three of them are killed with their server and at
 * random, and come back with nothing, so they cannot send an edit again. One keeps her copy and
 * reconnects. One keeps going offline, and types on.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { exitWithError } from "../../tools/command-line.ts";
import type { Context, Example, Outside } from "../runner.ts";
import { Ledger, type WordEdit } from "./ledger.ts";
import { computeEdits, readTrace, replay } from "./trace.ts";
import { readAsNewClient, Writer } from "./writer.ts";

const NAME = "notes";
const PEOPLE = ["killed", "killed", "killed", "reconnects", "travels"] as const;
const TYPING_MS = 20;
/** The traveller is offline for the second half of each such number of edits. */
const JOURNEY_EDITS = 160;
/** The audit gives a server this long to save an edit. Only `--unsafe` needs any time. */
const SAVING_MS = 2_000;

const rotated = (ports: readonly number[], by: number): number[] =>
  ports.map((_, at) => ports[(at + by) % ports.length] ?? 0);

/** Inserts a word between two others, or now and then deletes one. */
function type({ text }: Writer, newWord: string, ledger: Ledger): WordEdit {
  const before = text.toJSON();
  const at = before.lastIndexOf(" ", Math.random() * (before.length + 1) - 1) + 1;
  const oldWord = before.slice(at, before.indexOf(" ", at) + 1).trim();
  const isDeletion = oldWord !== "" && Math.random() < 0.2;
  const edit: WordEdit = isDeletion
    ? { kind: "delete", word: oldWord }
    : { kind: "insert", word: newWord };
  ledger.attempt(edit);
  if (isDeletion) text.delete(at, oldWord.length + 1);
  else text.insert(at, `${newWord} `);
  return edit;
}

/** Downloads the stored text from any server. */
async function download(ports: readonly number[]): Promise<string> {
  for (let attempt = 0; ; attempt++) {
    const url = `http://127.0.0.1:${ports[attempt % ports.length]}/${NAME}.txt`;
    const text = await fetch(url, { signal: AbortSignal.timeout(3_000) })
      .then((response) => (response.ok ? response.text() : undefined))
      .catch(() => undefined);
    if (text !== undefined) return text;
    await sleep(100);
  }
}

function writeTogether({ ports, restartAll }: Context): Outside {
  const ledger = new Ledger();
  const violations = new Set<string>();
  const counts = { killedWriters: 0, offlineEdits: 0 };

  /** Returns the person's last copy, in which every edit is confirmed. */
  const write = async (person: number, stop: AbortSignal): Promise<Writer> => {
    const habit = PEOPLE[person];
    let [writer, unconfirmed, connections] = [new Writer(NAME), [] as WordEdit[], person];
    for (let edits = 0; ; edits++) {
      const isAway = habit === "travels" && edits % JOURNEY_EDITS >= JOURNEY_EDITS / 2;
      if (isAway && !stop.aborted) {
        writer.disconnect();
        counts.offlineEdits++;
      } else {
        if (habit === "killed" && edits > 0 && (!writer.isOnline || Math.random() < 0.01)) {
          writer.disconnect();
          [writer, unconfirmed] = [new Writer(NAME), []];
          counts.killedWriters++;
        }
        if (!writer.isOnline) await writer.connect(rotated(ports, connections++));
        if (!(await writer.confirmed())) continue;
        ledger.confirm(unconfirmed.splice(0));
        if (stop.aborted) return writer;
      }
      await sleep(TYPING_MS);
      unconfirmed.push(type(writer, `${"abcde"[person]}${edits}`, ledger));
    }
  };
  const audit = async (stop: AbortSignal): Promise<void> => {
    for (; !stop.aborted; await sleep(500)) {
      const untilMs = performance.now() - SAVING_MS;
      for (const each of ledger.problemsOf(await download(ports), untilMs)) violations.add(each);
    }
  };

  return {
    environment: {},
    async load(stop) {
      const writing = Promise.all(PEOPLE.map((_, person) => write(person, stop)));
      const [writers] = await Promise.all([writing, audit(stop)]);
      // If the copies never become equal, the runner reports that the run did not finish.
      for (; new Set(writers.map(({ text }) => text.toJSON())).size > 1; await sleep(50))
        await Promise.all(writers.map((writer) => writer.connect(ports)));
      for (const writer of writers) writer.disconnect();
      await restartAll();
      const text = await readAsNewClient(NAME, ports);
      for (const each of ledger.problemsOf(text)) violations.add(each);
      if (text !== writers[0]?.text.toJSON())
        violations.add("a new client on a new server has another text than the writers");
    },
    operations: () => ledger.confirmed.length,
    violations: () => [...violations],
    counts: () => counts,
    end: async () => {},
  };
}

function replayTrace(file: string, { ports, restartAll }: Context): Outside {
  const trace = readTrace(file);
  const writers = computeEdits(trace);
  const violations: string[] = [];
  let [sent, characters] = [0, 0];
  return {
    environment: {},
    async load() {
      const count = (): unknown => sent++;
      await Promise.all(writers.map((edits, at) => replay(NAME, edits, rotated(ports, at), count)));
      await restartAll();
      const text = await readAsNewClient(NAME, ports);
      characters = text.length;
      if (text === trace.endContent) return;
      const offset = `${text}\0`.split("").findIndex((unit, at) => unit !== trace.endContent[at]);
      violations.push(`a new client's text differs from endContent at offset ${offset}`);
    },
    operations: () => sent,
    violations: () => violations,
    counts: () => ({ writers: writers.length, characters }),
    end: async () => {},
  };
}

const example: Example = {
  invariant: "no confirmed edit is lost, and all copies end equal",
  processes: 2,
  hasEditor: true,
  async begin(context) {
    if (context.trace === undefined) return writeTogether(context);
    try {
      return replayTrace(context.trace, context);
    } catch (error) {
      return exitWithError(`--trace ${context.trace} is not an editing trace: ${String(error)}`);
    }
  },
};

export default example;
