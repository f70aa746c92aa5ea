/** Members of a shard map in virtual time. Each is a process, and records what its callbacks saw. */
import assert from "node:assert/strict";
import type {
  OwnedShard,
  ShardInfo,
  ShardOwner,
  ShardsHandle,
  ShardsOptions,
  ShardWorkOptions,
} from "../../../../src/sdk/index.ts";
import { type Virtual, virtual, type VirtualProcess } from "../../../../src/testing/index.ts";

export const TTL_MS = 2_000;

export interface Tenure {
  readonly address: string;
  readonly owned: OwnedShard;
  readonly beganMs: number;
  endedMs?: number;
}

export interface Node extends VirtualProcess {
  readonly owner: ShardOwner;
  readonly stop: () => void;
}

export class Service implements AsyncDisposable {
  readonly world: Virtual;
  /** The handle of a process that is not a member. */
  readonly shards: ShardsHandle;
  readonly tenures: Tenure[] = [];
  /** How long a callback takes before and after `serve`. */
  loadMs = 0;
  releaseMs = 0;
  readonly #options: ShardsOptions;

  private constructor(world: Virtual, options: ShardsOptions) {
    this.world = world;
    this.shards = world.q.shards("s", options);
    this.#options = options;
  }

  static async open(options: ShardsOptions): Promise<Service> {
    return new Service(await virtual({ sessionTtlMs: TTL_MS }), options);
  }

  /** Starts a member, and lets a second pass. */
  async start(address: string, options?: Partial<ShardWorkOptions>): Promise<Node> {
    const { clock } = this.world;
    const [process, stop] = [await this.world.another(address), new AbortController()];
    const callback = async (owned: OwnedShard): Promise<void> => {
      const tenure: Tenure = { address, owned, beganMs: clock.elapsedMs };
      this.tenures.push(tenure);
      await clock.sleep(this.loadMs);
      await owned.serve();
      await clock.sleep(this.releaseMs);
      tenure.endedMs = clock.elapsedMs;
    };
    const shards = process.q.shards("s", this.#options);
    const owner = shards.work(callback, { address, signal: stop.signal, ...options });
    await clock.advance(1_000);
    return { ...process, owner, stop: () => stop.abort() };
  }

  async list(): Promise<ShardInfo[]> {
    const all = [];
    for await (const shard of this.shards.list()) all.push(shard);
    return all;
  }

  /** Lets a second pass, and returns the address of each shard. All must be serving. */
  async owners(): Promise<string[]> {
    await this.world.clock.advance(1_000);
    return (await this.list()).map(({ id, state, address = "" }) => {
      assert.equal(state, "serving", `shard ${id} is ${state}`);
      return address;
    });
  }

  /** Returns the tenures of `key`, oldest first. */
  tenuresOf(key: string): Tenure[] {
    return this.tenures.filter(({ owned }) => owned.contains(key));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.world.close();
  }
}
