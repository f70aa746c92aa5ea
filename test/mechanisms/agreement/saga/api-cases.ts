/** Conformance cases for step limits, job steps and the end hook. */
import assert from "node:assert/strict";
import { define, steps } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { eventually, type WorkerTest } from "../../assignment/queue/fixture.ts";

export function apiCases(test: WorkerTest): void {
  test("[SAG-71] [SAG-72] [SAG-74] limited items, a job and the end hook run in order", async ({
    a,
    b,
  }, working) => {
    const [Doc, Ocr] = [define.saga<number>("api-doc"), define.queue<number, number>("api-ocr")];
    const ends: string[] = [];
    let [running, peak] = [0, 0];
    const run = async (item: number): Promise<number> => {
      peak = Math.max(peak, ++running);
      await b.kv.get("api-doc");
      running--;
      return item;
    };
    const list = steps(Doc)
      .each("model", {
        items: ({ input }) => upTo(input),
        totalConcurrency: 2,
        rate: "8/s",
        run: ({ item }) => run(item),
      })
      .job("ocr", { queue: Ocr, payload: ({ results }) => results.model.length })
      .onEnd(({ id, state }) => ends.push(`${id} ${state}`));
    b.saga(Doc).work(list, working);
    await a.saga(Doc).start(5, { id: "cancelled" });
    await eventually("its job is added", async () => (await a.queue(Ocr).explain()).ready === 1);
    await a.saga(Doc).cancel("cancelled");
    b.queue(Ocr).work(({ payload }) => 2 * payload, working);
    const started = await a.saga(Doc).start(5, { id: "done", priority: 1 });
    assert.deepEqual(await started.result(), { ok: true, results: { model: upTo(5), ocr: 10 } });
    await eventually("both hooks have run", () => ends.length === 2);
    assert.deepEqual([ends.toSorted(), peak <= 2], [["cancelled compensated", "done done"], true]);
  });
}
