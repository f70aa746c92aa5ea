/** A view of a connection that records its requests, and can hold back the events of its watches. */
import { ConnectionState } from "../../src/contract/connection-state.ts";
import type { Keyspace, WatchBatch } from "../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { wrapped } from "./wrapped.ts";

export interface Observed extends OnCommitment {
  /** The verb of each procedure, the kind of each other request, and `watch` for each watch. */
  readonly requests: string[];
  /** The number of watches that have received events. Tests may reset it. */
  woken: number;
  /** Watches start only when this promise has resolved. */
  delay: Promise<void> | undefined;
}

export function observed({ commitment }: OnCommitment): Observed {
  const inner = commitment.keyspace;
  const keyspace: Keyspace = {
    ...wrapped({ commitment }).commitment.keyspace,
    call: (request, options) => {
      view.requests.push(request.kind);
      return inner.call(request, options);
    },
    run: (procedure, args, options) => {
      view.requests.push(procedure.name.replace(/^.*\/|@.*$/g, ""));
      return inner.run(procedure, args, options);
    },
    watch: (request, options) => ({
      ready: Promise.resolve(0),
      async *[Symbol.asyncIterator](): AsyncGenerator<WatchBatch, void> {
        view.requests.push("watch");
        await view.delay;
        let isWoken = false;
        for await (const batch of inner.watch(request, options)) {
          if (!isWoken) view.woken++;
          isWoken = true;
          yield batch;
        }
      },
    }),
  };
  const view: Observed = {
    commitment: { ...commitment, keyspace, state: new ConnectionState() },
    requests: [],
    woken: 0,
    delay: undefined,
  };
  return view;
}
