/** Runs sagas in virtual time, and records the calls of their steps. */
import assert from "node:assert/strict";
import {
  define,
  type SagaOptions,
  type StepContext,
  steps,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take } from "../../../support/shorthands.ts";

export async function virtualSagas() {
  const world = await virtual();
  const [{ q, clock }, log, errors] = [world, new Array<string>(), new Array<string>()];
  const note = ({ action, step, index, round }: StepContext<unknown, object>): void =>
    void log.push(`${action === "compensate" ? "undo " : ""}${step}${index ?? round ?? ""}`);
  /** Lets all work happen that needs no time. */
  const settle = () => clock.advance(500);

  function make(name: string, options?: SagaOptions<unknown> & Record<string, unknown>) {
    const definition = define.saga(name, { retry: { attempts: 1 }, ...options });
    const runs = q.saga(definition);
    const get = async (id = "1") => (
      await settle(),
      (await runs.get(id)) ?? assert.fail(`there is no run ${id}`)
    );
    return {
      runs,
      steps: steps(definition),
      /** The options of a step that starts a run of this saga. */
      asChild: {
        saga: definition,
        input: ({ index }: StepContext<unknown, object>) => index ?? null,
      },
      /** Starts a worker, and returns a function that stops it. */
      work(list: Steps<unknown>, concurrency = 16): () => Promise<void> {
        const stop = new AbortController();
        const onError = (error: unknown): void => void errors.push(String(error));
        const { done } = runs.work(list, { concurrency, signal: stop.signal, onError });
        return () => (stop.abort(), clock.runUntil(done));
      },
      start: async (id = "1", input: unknown = null) => (
        await runs.start(input, { id }),
        await get(id)
      ),
      get,
      state: async (id?: string) => (await get(id)).state,
      /** Returns the id of a run, or of the child of the item with this index. */
      id: async (index?: number) =>
        (await take(runs.list())).find(({ parent }) => parent?.index === index)?.id ??
        assert.fail("no run"),
    };
  }
  const logged = { run: note, compensate: note };
  return { q, clock, log, errors, note, logged, make, [Symbol.asyncDispose]: () => world.close() };
}
