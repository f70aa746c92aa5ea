/** The servers and clients of one test on Redis. They end with the test. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { Backend } from "../../../src/sdk/backend.ts";
import {
  connect,
  QuorateError,
  type ConnectOptions,
  type Quorate,
} from "../../../src/sdk/index.ts";
import { DURABLE, startRedis, type RedisProcess } from "./redis-process.ts";

export const ACCEPT = { accept: "best-effort" } as const;

export class Scene {
  /** What the clients have logged. */
  readonly warnings: string[] = [];
  readonly #endings: (() => unknown)[] = [];

  constructor(t: TestContext) {
    t.after(async () => {
      for (const end of this.#endings.toReversed()) await end();
    });
  }

  /** Calls `end` after the test. The last to be added runs first. */
  atEnd<T>(resource: T, end: (resource: T) => unknown): T {
    this.#endings.push(() => end(resource));
    return resource;
  }

  adopt(server: RedisProcess): RedisProcess {
    return this.atEnd(server, () => server.stop());
  }

  async server(config: readonly string[] = DURABLE): Promise<RedisProcess> {
    return this.adopt(await startRedis({ config }));
  }

  async client(target: string | Backend, options: ConnectOptions = {}): Promise<Quorate> {
    const logger = { warn: (message: string): void => void this.warnings.push(message) };
    return this.atEnd(await connect(target, { logger, ...options }), (q) => q.close());
  }
}

/** Returns the message of the definite error with `code` that `action` must throw. */
export async function refusal(code: QuorateError["code"], action: () => unknown): Promise<string> {
  try {
    await action();
  } catch (error) {
    assert.ok(QuorateError.is(error, code), String(error));
    assert.equal(error.outcome, "definite");
    return error.message;
  }
  return assert.fail(`expected ${code}`);
}
