/** Small set-ups for the tests of single rules of the executor. */
import assert from "node:assert/strict";
import { sleep } from "../../../src/base/ports/clock.ts";
import type { RolePolicy } from "../../../src/backends/executor/role.ts";
import type { Client } from "../../support/executor/client.ts";
import { History, type Call } from "../../support/executor/history.ts";
import type { Step } from "../../support/executor/scripts.ts";
import type { StoreOptions } from "../../support/executor/store.ts";
import { World } from "../../support/executor/world.ts";

/** The client takes the role with its first request, and keeps it. */
export const ALWAYS: RolePolicy = { periodMs: 1_000, claimsAt: 0, resignsBelow: 0 };
export const UPDATE: readonly Step[] = [{ verb: "update", key: "a/1" }];

export class Scene extends World {
  readonly history = new History(this);

  constructor(options: Partial<StoreOptions> = {}) {
    super(1, options);
  }

  /** Advances time until `work` has ended. Fails if that takes longer than `withinMs`. */
  async finish<R>(work: Promise<R>, withinMs = 5_000): Promise<R> {
    let isOver = false;
    const result = work.finally(() => (isOver = true));
    await this.until(() => isOver, withinMs);
    return await result;
  }

  /** Advances time until `condition` holds. Fails if that takes longer than `withinMs`. */
  async until(condition: () => boolean, withinMs: number): Promise<void> {
    await this.run(withinMs, condition);
    assert.ok(condition(), `not within ${withinMs} ms: ${String(condition)}`);
  }

  /** Makes one call, and adds the requests that its client sent meanwhile. */
  async call(...args: Parameters<History["call"]>): Promise<Call & { requests: string[] }> {
    const [{ requests }] = args;
    const before = requests.length;
    const call = await this.finish(this.history.call(...args));
    return { ...call, requests: requests.slice(before) };
  }

  /** Adds a client and makes it the executor. */
  async addExecutor(...[policy = ALWAYS, procedures]: Parameters<World["addClient"]>) {
    const client = this.addClient(policy, procedures);
    await this.call(client, UPDATE);
    assert.deepEqual(this.store.holders, [client.caller]);
    return client;
  }

  /** Adds a client that has heard of the present executor. */
  async addCaller(...args: Parameters<World["addClient"]>): Promise<Client> {
    const client = this.addClient(...args);
    await this.call(client, [{ verb: "get", key: "n" }]);
    return client;
  }

  /** Lets each client update one key again and again. Returns a function that stops them. */
  load(clients: readonly Client[], thinkMs: number): () => void {
    const stopping = new AbortController();
    const repeat = async (client: Client): Promise<void> => {
      while (!stopping.signal.aborted) {
        await this.history.call(client, UPDATE);
        await sleep(client.machine.clock, thinkMs);
      }
    };
    for (const client of clients) void repeat(client);
    return () => stopping.abort();
  }
}
