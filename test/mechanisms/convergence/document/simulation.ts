/** Simulates servers that append to one document, follow it and compact it, under faults. */
import assert from "node:assert/strict";
import { fail, QuorateError } from "../../../../src/base/errors.ts";
import { append, UPLOAD_MS } from "../../../../src/mechanisms/convergence/document/procedures.ts";
import { document } from "../../../../src/mechanisms/convergence/document/document.ts";
import type { DocumentHandle } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { applyChange, assertNoLeak, bytesOf, join, storedKeys, textOf } from "./documents.ts";

const NAMES = ["p", "q", "r"];
const chance = (probability: number): boolean => Math.random() < probability;

/** An update is the number of its call, padding and a semicolon. */
const callsIn = (text: string): number[] => (text.match(/\d+/g) ?? []).map(Number);

export interface Tally {
  confirmed: number;
  unknown: number;
  compactions: number;
  conflicts: number;
  overtaken: number;
  abandonedUploads: number;
}

interface Ledger {
  readonly tally: Tally;
  /** For each call: the position that it returned, or the outcome of its error. */
  readonly calls: (number | "definite" | "indefinite")[];
  /** Each state that a load, a follower or a version showed, with its position. */
  readonly seen: (readonly [position: number, calls: number[]])[];
  /** The position of each follower that has outlived the faults. */
  readonly followed: Map<string, number>;
}

/** The backend's own deduplication would hide most repetitions, so this loses replies above it. */
const losingReplies: Wrap = (inner) => ({
  run: async (procedure, args, options) => {
    const reply = await inner.run(procedure, args, options);
    if (procedure.name !== append.name || chance(0.9)) return reply;
    throw fail("TIMEOUT", { object: "test", what: "lost", remedy: "", outcome: "indefinite" });
  },
});

function tolerate(error: unknown): void {
  assert.ok(QuorateError.is(error) && error.code !== "DAMAGED", String(error));
}

async function appendOne(notes: DocumentHandle, { calls }: Ledger): Promise<void> {
  const call = calls.push("indefinite") - 1;
  const update = bytesOf(`${call}${" ".repeat(chance(0.04) ? 17_000 : 0)};`);
  try {
    const timeoutMs = chance(0.2) ? 1 + Math.random() * 50 : 3_000;
    calls[call] = (await notes.append(update, { timeoutMs })).position;
  } catch (error) {
    tolerate(error);
    calls[call] = (error as QuorateError).outcome;
  }
}

function serve(world: World, name: string, ledger: Ledger, wrap: Wrap | undefined): void {
  const { tally, seen, followed } = ledger;
  world.process(name, async ({ q, calm }) => {
    const notes = document(wrapped(wrapped(q, losingReplies), wrap), "notes");
    const see = (position: number, text: string): unknown => seen.push([position, callsIn(text)]);
    const repeat = async (pauseMs: number, step: () => Promise<unknown>): Promise<void> => {
      for (; !calm.aborted; await world.sleep(Math.random() * pauseMs))
        await step().catch(tolerate);
    };
    const build: Parameters<DocumentHandle["compact"]>[0] = async (stored) => {
      see(stored.position, textOf(join(stored)));
      await world.sleep(Math.random() * 400);
      return bytesOf(textOf(join(stored)).replaceAll(" ", ""));
    };
    const follow = async (): Promise<void> => {
      let text = "";
      for await (const change of notes.follow({ from: { generation: 1, position: 0 } })) {
        assert.ok("position" in change, "a follower was told of a deletion or a loss");
        if (change.kind === "snapshot" && text !== "") tally.overtaken++;
        see(change.position, (text = applyChange(text, change).replaceAll(" ", "")));
        followed.set(name, change.position);
      }
    };
    follow().catch((error: unknown) =>
      world.expect(calm.aborted || !QuorateError.is(error, "DAMAGED"), String(error)),
    );
    await Promise.all([
      repeat(300, () => appendOne(notes, ledger)),
      repeat(300, () => appendOne(notes, ledger)),
      repeat(800, async () => {
        tally[(await notes.compact(build)).ok ? "compactions" : "conflicts"]++;
      }),
      repeat(2_000, async () => {
        await (chance(0.6) ? notes.saveVersion("v", build) : notes.deleteVersion("v"));
        const version = await notes.loadVersion("v");
        if (version !== undefined) see(version.position, textOf(version.bytes));
      }),
    ]);
    // The run fails if this follower never gets what has been stored.
    const end = await notes.explain();
    while ((followed.get(name) ?? 0) < end.position) await world.sleep(100);
    followed.set(`${name} is done`, 0);
  });
}

function check(log: readonly number[], { calls, seen, tally }: Ledger): void {
  assert.equal(new Set(log).size, log.length, "an update is stored twice");
  for (const [call, outcome] of calls.entries()) {
    if (outcome === "indefinite") tally.unknown++;
    else if (outcome === "definite") assert.ok(!log.includes(call), "a refused update is stored");
    else assert.equal(log[outcome - 1], call, "a confirmed update is not at its position");
  }
  tally.confirmed += calls.filter((outcome) => typeof outcome === "number").length;
  for (const [position, state] of seen)
    assert.equal(state.join(), log.slice(0, position).join(), "a reader saw another log");
}

export function emptyTally(): Tally {
  return {
    confirmed: 0,
    unknown: 0,
    compactions: 0,
    conflicts: 0,
    overtaken: 0,
    abandonedUploads: 0,
  };
}

export async function simulateDocument(
  seed: number,
  wrap?: Wrap,
  tally: Tally = emptyTally(),
): Promise<void> {
  const limits = { faultsMs: 5_000, calmMs: 2 * UPLOAD_MS, commitBytesMax: 200_000 };
  await simulate({ seed, ...limits, smallerRuns: 0 }, (world) => {
    const ledger: Ledger = { tally, calls: [], seen: [], followed: new Map() };
    for (const name of NAMES) serve(world, name, ledger, wrap);
    disturb(world, NAMES);
    world.process("trimmer", async ({ calm }) => {
      for (; !calm.aborted; await world.sleep(700)) world.fault.compact({ left: 2 });
    });
    world.process("auditor", async ({ q }) => {
      while (!NAMES.every((name) => ledger.followed.has(`${name} is done`))) await world.sleep(500);
      await world.sleep(1_000);
      const uploads = [...(await storedKeys(q, "notes")).keys()].filter((key) => key[0] === "u");
      tally.abandonedUploads += uploads.length;
      if (uploads.length > 0) await world.sleep(UPLOAD_MS + 1_000);
      const stored = await q.document("notes").load().catch(tolerate);
      check(callsIn(textOf(join(stored ?? assert.fail("the last load failed")))), ledger);
      await assertNoLeak(q, "notes");
    });
  });
}
