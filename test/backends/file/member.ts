/**
 * A child process of the kill test. Usage: `member.js DIRECTORY NAME TTL_MS`.
 *
 * The process holds a private lock and competes for a shared lock. It also writes numbered keys, so
 * the test can check that each command is executed once.
 */
import { writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { text, utf8 } from "../../../src/base/bytes.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { END, listKey } from "./layout.ts";
import type { FromMember, ToMember } from "./messages.ts";

const IN_FLIGHT = 4;
/**
 * The session TTL for the shared lock. It must be shorter than the time between kills, because the
 * process that takes over the directory resets the TTL of every lease.
 */
const SHARED_TTL_MS = 1_000;
/**
 * The delay between commands. It keeps the store small, because each process that takes over the
 * directory must load the whole store.
 */
const PACE_MS = 40;
/** A long timeout, so that calls keep waiting while another process takes over the directory. */
const LONG_TIMEOUT = { timeoutMs: 60_000 };
const [directory = "", name = "", ttlMs = "10000"] = process.argv.slice(2);

let ending = false;
const waiting = new Map<number, () => void>();
process.on("message", (message: ToMember) => {
  if (message.kind === "go") waiting.get(message.id)?.();
  else ending = true;
});
process.on("uncaughtException", (error) => {
  writeSync(2, `${name}: ${error.stack ?? error.message}\n`);
  process.exit(1);
});

function report(message: FromMember): void {
  if (process.connected) process.send?.(message);
}

type Held = { readonly token: number; readonly signal: AbortSignal };
let lastId = 0;
function reportAndWait(kind: "enter" | "leave", { token, signal }: Held): Promise<void> {
  const id = ++lastId;
  report({ kind, id, token, lost: signal.aborted });
  return new Promise((resolve) => waiting.set(id, resolve));
}

const q = await connect(`file:${directory}`, { service: name, sessionTtlMs: Number(ttlMs) });
const { keyspace } = q.commitment;
const own = await q.lock(`own/${name}`).acquire(LONG_TIMEOUT);
report({ kind: "held", token: own.token });

let sent = 0;
async function command(): Promise<void> {
  const number = ++sent;
  const from = performance.now();
  await keyspace.call({ kind: "put", key: listKey(name, number), value: utf8(name) }, LONG_TIMEOUT);
  report({ kind: "done", number, tookMs: performance.now() - from });
}

async function work(): Promise<void> {
  while (!ending) {
    await command();
    await setTimeout(PACE_MS);
  }
}

/**
 * Repeatedly acquires the shared lock. Uses a separate session with a short TTL, so that a killed
 * holder soon loses the lock. That session may expire during a takeover.
 */
async function contendForLock(): Promise<void> {
  const quick = await connect(`file:${directory}`, { service: name, sessionTtlMs: SHARED_TTL_MS });
  while (!ending) {
    try {
      const held = await quick.lock("shared").tryAcquire({ waitMs: 500, ...LONG_TIMEOUT });
      if (!held.ok) continue;
      await reportAndWait("enter", held);
      await reportAndWait("leave", held);
      await held.release();
    } catch (error) {
      if (!QuorateError.is(error, "LOST") && !QuorateError.is(error, "EXPIRED")) throw error;
    }
    await setTimeout(PACE_MS);
  }
  await quick.close();
}

const seen: number[] = [];
let last = Infinity;
async function watchOwnKeys(): Promise<void> {
  const range = { key: listKey(name, ""), end: listKey(name, END) };
  for await (const { events } of keyspace.watch({ ...range, startRevision: 1 }))
    for (const { kv } of events) {
      seen.push(Number(text(kv.key).split("/").at(-1)));
      if (seen.at(-1) === last) return;
    }
}

const watching = watchOwnKeys();
await Promise.all([contendForLock(), ...Array.from({ length: IN_FLIGHT }, work)]);
last = sent + 1;
await command();
await watching;
report({ kind: "ended", sent, seen, lost: own.signal.aborted });
await q.close();
process.disconnect?.();
