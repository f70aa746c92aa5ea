/** Checks histories one at a time in a worker thread, so that recording can continue. */
import { isMainThread, parentPort, Worker } from "node:worker_threads";
import { check, type Report } from "../../../../src/testing/checker/check.ts";
import { readLines } from "../../../../src/testing/checker/history/lines.ts";

export class HistoryChecker {
  readonly #worker = new Worker(new URL(import.meta.url));
  readonly #waiting: ((answer: Report | { readonly error: string }) => void)[] = [];

  constructor() {
    this.#worker.on("message", (answer: Report) => this.#waiting.shift()?.(answer));
  }

  async check(lines: string): Promise<Report> {
    const answered = new Promise<Report | { readonly error: string }>((resolve) =>
      this.#waiting.push(resolve),
    );
    this.#worker.postMessage(lines);
    const answer = await answered;
    if ("error" in answer) throw new Error(answer.error);
    return answer;
  }

  async close(): Promise<void> {
    await this.#worker.terminate();
  }
}

function answer(lines: string): void {
  try {
    parentPort?.postMessage(check(readLines(lines)));
  } catch (error) {
    parentPort?.postMessage({ error: String(error) });
  }
}

if (!isMainThread) parentPort?.on("message", answer);
