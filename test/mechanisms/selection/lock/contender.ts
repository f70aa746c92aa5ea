/**
 * A child process that contends for one lock. It reports each hold to its parent, which acts as the
 * guarded resource.
 *
 * Usage: `contender.js URL CONTENDERS TTL_MS MODE`.
 */
import { once } from "node:events";
import { connect } from "quorate";
import type { FromContender, ToContender } from "./messages.ts";

const [url = "", contenders = "1", ttlMs = "10000", mode = "loop"] = process.argv.slice(2);
const q = await connect(url, { service: `contender-${process.pid}`, sessionTtlMs: Number(ttlMs) });
const waiting = new Map<number, (reply: ToContender) => void>();
let nextId = 0;
process.on("message", (reply: ToContender) => {
  waiting.get(reply.id)?.(reply);
  waiting.delete(reply.id);
});

function askParent(message: Omit<FromContender, "id">): Promise<ToContender> {
  const id = nextId++;
  process.send?.({ ...message, id });
  return new Promise((resolve) => waiting.set(id, resolve));
}

async function contend(number: number): Promise<void> {
  const holder = `${process.pid}/${number}`;
  for (;;) {
    const held = await q.lock("contended").acquire();
    const { more } = await askParent({ kind: "enter", token: held.token, holder });
    await askParent({ kind: "leave", token: held.token, holder });
    await held.release();
    if (!more) return;
  }
}

/**
 * Acquires the lock. After the parent has paused and resumed this process, reports whether the
 * signal has aborted.
 */
async function hold(): Promise<void> {
  const resumed = once(process, "SIGUSR2");
  const held = await q.lock("contended").acquire();
  const holder = `${process.pid}/0`;
  await askParent({ kind: "enter", token: held.token, holder });
  await resumed;
  const aborted = held.signal.aborted;
  const code = aborted ? (held.signal.reason as { code: string }).code : "";
  await askParent({ kind: "late", token: held.token, holder, aborted, code });
}

if (mode === "hold") await hold();
else await Promise.all(Array.from({ length: Number(contenders) }, (_, number) => contend(number)));
await q.close();
process.disconnect?.();
