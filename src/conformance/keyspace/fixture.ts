/**
 * Fixture for the Keyspace contract tests. The tests share one backend, and each test has its own
 * key prefix.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { utf8, type Bytes } from "../../base/bytes.ts";
import { QuorateError, type ErrorCode, type Outcome } from "../../base/errors.ts";
import type { Keyspace, WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import type { RangeRequest } from "../../contract/requests.ts";
import type { Variant, OpenVariant } from "../variant.ts";
import { prefixEnd } from "../../mechanisms/kit/values/name.ts";

/** Long enough for a busy machine. A missing event then fails one test, and the others still run. */
const EVENTS_MS = 60_000;

/**
 * Asserts that `promise` rejects with `code` and `outcome`, and that the error has an object and a
 * remedy.
 */
export async function failsWith(
  promise: Promise<unknown>,
  code: ErrorCode,
  outcome: Outcome = "definite",
): Promise<QuorateError> {
  const error: unknown = await promise.then(
    () => assert.fail(`expected ${code}, but the call succeeded`),
    (thrown: unknown) => thrown,
  );
  assert.ok(error instanceof QuorateError, String(error));
  assert.deepEqual([error.code, error.outcome], [code, outcome], error.message);
  assert.notEqual(error.failure.object, "");
  assert.notEqual(error.failure.remedy, "");
  return error;
}

/** Reads and writes keys under a prefix that no other test uses. */
export class Fixture {
  readonly keyspace: Keyspace;
  readonly prefix: Bytes;
  constructor(keyspace: Keyspace, name: string) {
    this.keyspace = keyspace;
    this.prefix = utf8(`conformance/${name}/`);
  }
  key(name: string): Bytes {
    return (this.prefix + utf8(name)) as Bytes;
  }
  get all(): { readonly key: Bytes; readonly end: Bytes } {
    return { key: this.prefix, end: prefixEnd(this.prefix) };
  }
  put(name: string, value: string, lease?: bigint): Promise<{ readonly revision: number }> {
    return this.keyspace.call({ kind: "put", key: this.key(name), value: utf8(value), lease });
  }
  delete(name: string): Promise<{ readonly revision: number; readonly deleted: number }> {
    return this.keyspace.call({ kind: "deleteRange", key: this.key(name) });
  }
  /** Reads a range and returns `name=value` strings in the order of the reply. */
  async list(options: Partial<RangeRequest> = {}): Promise<readonly string[]> {
    const { kvs } = await this.keyspace.call({ kind: "range", ...this.all, ...options });
    return kvs.map((kv) => `${kv.key.slice(this.prefix.length)}=${kv.value}`);
  }
}

/**
 * Watches until `count` events have arrived, for at most `EVENTS_MS`. Returns them as strings such
 * as `put a=1`.
 */
export async function collectEvents(
  fixture: Fixture,
  request: Partial<WatchRequest>,
  count: number,
): Promise<readonly string[]> {
  const seen: string[] = [];
  const signal = AbortSignal.timeout(EVENTS_MS);
  for await (const batch of fixture.keyspace.watch({ ...fixture.all, ...request }, { signal })) {
    seen.push(...batch.events.map((event) => formatEvent(fixture, event)));
    if (seen.length >= count) break;
  }
  return seen;
}

export function formatEvent(fixture: Fixture, { kind, kv }: WatchEvent): string {
  const name = kv.key.slice(fixture.prefix.length);
  return kind === "put" ? `put ${name}=${kv.value}` : `delete ${name}`;
}

interface CaseContext {
  readonly keyspace: Keyspace;
  /** For requests that concern the whole store. It is `keyspace`, unless that refuses them. */
  readonly operator: Keyspace;
  readonly c: Fixture;
  readonly open: OpenVariant;
}

export type Case = (title: string, body: (context: CaseContext) => Promise<void>) => void;

/** Declares a suite whose tests share one backend. */
export function describeKeyspace(variant: Variant, suite: (test: Case) => void): void {
  describe(
    `keyspace over ${variant.name}`,
    { timeout: 240_000, skip: variant.skip ?? false },
    () => {
      let open: OpenVariant;
      let keyspace: Keyspace;
      let fixtureCount = 0;
      // A watch does not keep the process alive.
      let alive: NodeJS.Timeout;
      before(async () => {
        alive = setInterval(() => {}, 1_000);
        open = await variant.open();
        keyspace = (await open.client("ann")).commitment.keyspace;
      });
      after(async () => {
        await open.close();
        clearInterval(alive);
      });
      const context = (): CaseContext => ({
        keyspace,
        open,
        operator: open.operator ?? keyspace,
        c: new Fixture(keyspace, `k${fixtureCount++}`),
      });
      suite((title, body) => void test(title, () => body(context())));
    },
  );
}
