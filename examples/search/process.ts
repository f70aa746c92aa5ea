/** One search node. It stores eight shards, and searches all twenty for its own clients. */
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { policy, scatter } from "quorate/structures";
import { joinMesh } from "../member.ts";
import { DOCUMENTS, type Found, processesOf, SHARDS } from "./corpus.ts";

interface Query {
  readonly shard: number;
  readonly word: string;
}

const DEADLINE_MS = 400;
const STALL = { share: 0.01, ms: 200 };

const { PROCESS, PORT, UNSAFE } = process.env;
const m = await joinMesh("search");

const stored = DOCUMENTS.filter(({ shard }) => processesOf(shard).includes(Number(PROCESS)));
m.handle("search", async ({ shard, word }: Query, { signal }) => {
  // This stands for a garbage collection or a slow disk. A hedge that wins cancels the wait.
  if (Math.random() < STALL.share) await sleep(STALL.ms, undefined, { signal });
  return stored
    .filter((each) => each.shard === shard && each.words.includes(word))
    .map(({ id }) => id);
});

const plain = policy({ name: "shards" });
// Each process is the first choice for a fifth of the shards. The budget covers one that has stopped.
const hedged = policy({
  name: "shards",
  idempotent: true,
  hedge: { afterMs: 30 },
  budget: { ratio: 0.25, burst: 40 },
});

async function search(word: string, hedges: boolean): Promise<Found> {
  // A request to a process that is not a member fails at once, and the part moves to the other one.
  const parts = SHARDS.map((shard) =>
    processesOf(shard).map(
      (number) =>
        ({ signal }: { readonly signal: AbortSignal }) =>
          m.request<Query, number[]>(`p${number}`, "search", { shard, word }, { signal }),
    ),
  );
  const { results, missing } = await scatter(parts, {
    timeoutMs: DEADLINE_MS,
    policy: hedges ? hedged : plain,
  });
  return {
    hits: results.flatMap(({ value }) => value).toSorted((a, b) => a - b),
    // Without this list, a client cannot tell a shard without hits from one that did not respond.
    missing: UNSAFE === undefined ? missing.map(({ part }) => part) : [],
  };
}

createServer(({ url = "" }, response) => {
  const [, mode, word = ""] = url.split("/");
  void search(word, mode === "hedged").then((found) => response.end(JSON.stringify(found)));
}).listen(Number(PORT), "127.0.0.1", () => console.log("ready"));
