/**
 * A watch workload for a simulated cluster. A watch has random options and starts at a past,
 * current or future revision. The client sometimes reads slowly or requests progress. When a watch
 * ends, the client resumes it at a random member.
 */
import type { Failure } from "../../../src/base/errors.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import type { WatchBatch, WatchRequest } from "../../../src/contract/keyspace.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { HubHandle } from "../../../src/store/keyspace/watcher.ts";
import type { WatchSink } from "../../../src/contract/watch-stream.ts";
import type { RetryingClient } from "./retrying-client.ts";
import { SCOPE } from "./keyspace-client.ts";
import type { Node } from "./node.ts";
import type { Incarnation } from "./scheduler.ts";

const POLL_MS = 60;

/** One watch stream at one member. */
interface WatchStream {
  readonly name: string;
  readonly incarnation: Incarnation;
  handle: HubHandle | undefined;
  isOver: boolean;
}

export async function watchKeyspace(client: RetryingClient): Promise<void> {
  const watcher = new Watcher(client);
  while (!client.isStopped) {
    watcher.poll();
    await client.sleep(1 + client.random.below(POLL_MS));
  }
  await watcher.end();
}

class Watcher {
  readonly #client: RetryingClient;
  readonly #request: Omit<WatchRequest, "startRevision">;
  /**
   * The latest watch and its last fully delivered revision. If undefined, the next watch starts
   * afresh.
   */
  #last: { readonly name: string; readonly complete: number } | undefined;
  #stream: WatchStream | undefined;
  #isSlow = false;

  constructor(client: RetryingClient) {
    const { random } = client;
    this.#client = client;
    const without = random.chance(1, 6) ? random.pick(["put", "delete"] as const) : undefined;
    this.#request = {
      ...(random.chance(2, 3) ? SCOPE : { key: utf8("h/0") }),
      prevKv: random.chance(1, 2),
      fragment: random.chance(1, 4),
      without,
    };
    this.#isSlow = random.chance(1, 2);
  }

  /** Opens a watch if none is open. Otherwise sometimes requests progress or cancels the watch. */
  poll(): void {
    const { random } = this.#client;
    const stream = this.#stream;
    if (stream?.incarnation.isOver === true) this.#onEnded(stream, undefined);
    if (this.#stream === undefined) {
      const node = this.#client.randomNode();
      if (node?.incarnation !== undefined) this.#begin(node, node.incarnation);
    } else if (random.chance(1, 3)) this.#at(this.#stream, ({ handle }) => handle?.progress());
    else if (random.chance(1, 12)) this.#cancel(this.#stream);
  }

  /** Waits briefly for pending events, then cancels the watch. */
  async end(): Promise<void> {
    await this.#client.sleep(POLL_MS);
    if (this.#stream !== undefined) this.#cancel(this.#stream);
  }

  #at(stream: WatchStream, act: (stream: WatchStream) => void): void {
    const { scheduler } = this.#client.world;
    scheduler.at(
      scheduler.nowMs + 0.2,
      () => {
        if (!stream.isOver) act(stream);
      },
      stream.incarnation,
    );
  }

  #begin(node: Node, incarnation: Incarnation): void {
    const { recording, facts } = this.#client.world;
    const { random } = this.#client;
    const name = recording.watchName();
    const last = this.#last;
    const anew = random.pick([undefined, facts.revision - random.below(15), facts.revision + 4]);
    const from = last === undefined ? anew : last.complete + 1;
    const startRevision = from === undefined ? undefined : Math.max(1, from);
    const stream: WatchStream = { name, incarnation, handle: undefined, isOver: false };
    this.#stream = stream;
    recording.record({
      type: "watch",
      process: `c${this.#client.id}`,
      watch: name,
      ...this.#request,
      from: startRevision,
      resumes: last?.name,
    });
    this.#last = startRevision === undefined ? undefined : { name, complete: startRevision - 1 };
    this.#at(stream, () => {
      stream.handle = node.driver?.watch(
        { ...this.#request, startRevision },
        this.#sink(stream),
        SYSTEM,
      );
    });
  }

  #sink(stream: WatchStream): WatchSink {
    const { recording } = this.#client.world;
    return {
      started: (revision) => {
        if (stream.isOver) return;
        recording.record({ type: "watching", watch: stream.name, revision });
        this.#last ??= { name: stream.name, complete: revision };
      },
      batch: (batch) => !stream.isOver && this.#batch(stream, batch),
      ended: (failure) => this.#onEnded(stream, failure),
    };
  }

  #batch(stream: WatchStream, { revision, events, partial }: WatchBatch): boolean {
    const { random, world } = this.#client;
    world.recording.record({ type: "batch", watch: stream.name, revision, events, partial });
    if (!partial) this.#last = { name: stream.name, complete: revision };
    if (!this.#isSlow || random.chance(1, 2)) return true;
    world.scheduler.at(
      world.scheduler.nowMs + random.below(150),
      () => stream.handle?.resume(),
      stream.incarnation,
    );
    return false;
  }

  #cancel(stream: WatchStream): void {
    const { scheduler } = this.#client.world;
    this.#onEnded(stream, undefined);
    scheduler.at(scheduler.nowMs, () => stream.handle?.cancel(), stream.incarnation);
  }

  #onEnded(stream: WatchStream, failure: Failure | undefined): void {
    if (stream.isOver) return;
    stream.isOver = true;
    this.#stream = undefined;
    // A compacted watch cannot be resumed, so the next watch starts afresh.
    if (failure?.code === "COMPACTED") this.#last = undefined;
    const { recording } = this.#client.world;
    recording.record({ type: "watch-ended", watch: stream.name, code: failure?.code });
  }
}
