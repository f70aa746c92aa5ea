/** A client for a thread of its own. In a test's thread, the load of the test would make it look busy. */
import type { Quorate } from "../../../src/sdk/index.ts";
import { ALWAYS, connectWith } from "./executor-mode.ts";

let q: Quorate | undefined;

/** Increments the counter `n`. The first call connects. */
export async function add(url: string, service: string): Promise<void> {
  q ??= await connectWith(ALWAYS, url, { service });
  await q.counter("n").add(1, { timeoutMs: 60_000 });
}

export async function close(): Promise<void> {
  await q?.close();
}
