/** Bugs of windows. Each changes the commits of a correct worker, and does no harm without faults. */
import { utf8 } from "../../../../src/base/bytes.ts";
import { pageKey } from "../../../../src/mechanisms/aggregation/windows/layout.ts";
import {
  commit,
  type CommitArgs,
} from "../../../../src/mechanisms/aggregation/windows/procedures.ts";
import { publish } from "../../../../src/mechanisms/ordering/topic/procedures.ts";
import type { Wrap } from "../../../support/wrapped.ts";

export const publishesBeforeCommit: Wrap = (inner) => ({
  run: async (procedure, args, options) => {
    if (procedure.name !== commit.name) return await inner.run(procedure, args, options);
    for (const { topic, lines } of (args as CommitArgs).outputs)
      await inner.run(publish, { topic, events: [{ lines }], spread: 0 }, options);
    return await inner.run(procedure, { ...args, outputs: [] }, options);
  },
});

/** The positions and the results are stored first, and the page follows in a request of its own. */
export const storesStateAfterCommit: Wrap = (inner) => ({
  run: async (procedure, args, options) => {
    const { prefix, page, checkpoint } = args as CommitArgs;
    if (procedure.name !== commit.name || page === undefined)
      return await inner.run(procedure, args, options);
    const reply = await inner.run(procedure, { ...args, page: '"no such slice"' }, options);
    const key = pageKey(prefix, checkpoint.pages.next - 1);
    await inner.call({ kind: "put", key, value: utf8(page) }, options);
    return reply;
  },
});
