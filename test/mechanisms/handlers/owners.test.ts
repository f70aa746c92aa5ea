/**
 * The fault table for every primitive whose members own a unit, under virtual time. An owner has no
 * attempts. Where a worker runs its work once, an owner runs its code once for each ownership.
 *
 * The long tier runs all rows. The other tiers run each outage at one length.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../src/testing/index.ts";
import { isLong } from "../../support/effort.ts";
import { type FaultyConnection, faultyConnection } from "../faulty-connection.ts";
import { OWNERS } from "../tables.ts";
import type { Code, Member, Owner } from "./owners.ts";
import {
  type Fault,
  FAULTS,
  LENGTHS,
  MOMENTS,
  NON_ERRORS,
  type RowKind,
  UNSTORABLE,
} from "./rows.ts";

const TTL_MS = 10_000;
/** The default `drainMs`, and the 2 s after it. */
const GIVE_UP_MS = 27_000;
/** Enough for a pause between two calls, and for a window to close. */
const SOON_MS = 3_000;
const never = new Promise<never>(() => {});

/** One row's members, and what their code did. */
class Row {
  readonly calls: Parameters<Code>[0][] = [];
  readonly errors: unknown[] = [];
  readonly world: Virtual;
  readonly owner: Owner;
  readonly #holding = new AbortController();
  readonly #holder: Member;
  #overlaps = 0;

  constructor(world: Virtual, owner: Owner) {
    [this.world, this.owner] = [world, owner];
    this.#holder = owner.join(world.q, () => {}, { signal: this.#holding.signal, onError() {} });
  }

  /** Starts a member in a process of its own. It gets the unit only after `offer`. */
  async join(code: Code = () => {}) {
    const process = await this.world.another("member");
    const [connection, stop] = [faultyConnection(process.q, { warn() {} }), new AbortController()];
    let running = 0;
    const recorded: Code = async (owned) => {
      this.calls.push(owned);
      if (running++ > 0 && !this.owner.isPure) this.#overlaps++;
      try {
        return await code(owned);
      } finally {
        running--;
      }
    };
    const onError = (error: unknown): void => void this.errors.push(error);
    const joined = this.owner.join(connection.q, recorded, { signal: stop.signal, onError });
    const member = { ...joined, process, connection, stop, isRunning: true };
    void joined.done.finally(() => (member.isRunning = false));
    await this.world.clock.advance(100);
    return member;
  }

  /** Stops the member that has held the unit from the start. */
  async offer(): Promise<void> {
    this.#holding.abort();
    await this.world.clock.runUntil(this.#holder.done);
    await this.owner.feed?.(this.world.q);
  }

  /** Begins a fault. Resolves when the backend works again. */
  async begin(fault: Fault, connection: FaultyConnection, forMs: number): Promise<void> {
    const code = fault === "is away" ? "UNAVAILABLE" : "UNAUTHENTICATED";
    if (fault === "hangs") connection.hang();
    else {
      connection.refuse(code);
      connection.endWatches(code);
    }
    await this.world.clock.sleep(forMs);
    connection.heal();
  }

  /** Checks the outcome after `ms`, and the rules that hold in every row. */
  async expect(member: Member & { isRunning: boolean }, ms: number, outcome = "served") {
    await this.world.clock.advance(ms);
    assert.equal(await member.outcome(this.world.q), outcome);
    assert.ok(member.isRunning, "the member has ended");
    assert.equal(this.#overlaps, 0, "a member ran two callbacks for one unit");
    const tokens = this.calls.flatMap((owned) => owned?.token ?? []);
    assert.deepEqual(
      tokens,
      [...new Set(tokens)].toSorted((a, b) => a - b),
    );
  }

  /** Checks that only the loss of a session has made the code run again, and at most once. */
  expectCalls(maySessionEnd: boolean): void {
    assert.ok(this.calls.length <= (maySessionEnd ? 2 : 1), `${this.calls.length} calls`);
    for (const { signal } of this.calls.slice(0, -1).filter((owned) => owned !== undefined))
      assert.ok(QuorateError.is(signal.reason) && /^(LOST|EXPIRED)$/.test(signal.reason.code));
    assert.deepEqual(this.errors, []);
  }
}

type RowTest = (title: string, body: (row: Row) => Promise<void>) => void;

function outageRows(test: RowTest): void {
  for (const fault of FAULTS)
    for (const length of isLong ? LENGTHS : [1.5])
      for (const moment of MOMENTS)
        test(`[GRP-9] the unit is served if the backend ${fault} for ${length} TTLs, ${moment} the code`, async (row) => {
          let over: Promise<void> | undefined;
          const begin = () => void (over ??= row.begin(fault, member.connection, length * TTL_MS));
          const member = await row.join(async () => {
            begin();
            if (moment === "during") await over;
          });
          if (moment === "before") begin();
          await row.offer();
          await row.expect(member, (length + 1) * TTL_MS);
          row.expectCalls(length > 1 && moment !== "before");
        });
}

function blockingRows(test: RowTest): void {
  for (const length of LENGTHS)
    test(`[GRP-9] the unit is served after code has blocked the process for ${length} TTLs`, async (row) => {
      const member = await row.join(() => {
        if (row.calls.length === 1) member.process.pause(length * TTL_MS);
      });
      await row.offer();
      await row.expect(member, length * TTL_MS + SOON_MS);
      row.expectCalls(length > 1);
    });
}

function hangingRows(test: RowTest): void {
  test("[GRP-7] code that hangs delays a stop by drainMs at most, and pure code not at all", async (row) => {
    const first = await row.join(() => never);
    await row.offer();
    const second = await row.join();
    first.stop.abort();
    await row.world.clock.advance(row.owner.isPure ? 0 : GIVE_UP_MS);
    assert.equal(first.isRunning, false);
    if (!row.owner.isPure) {
      assert.equal(row.calls.length, 1, "the unit has moved while its callback ran");
      await row.world.clock.runUntil(first.connection.q.close());
    }
    await row.expect(second, SOON_MS);
  });

  test("[GRP-9] code that hangs in a lost session delays the next session by drainMs at most", async (row) => {
    const member = await row.join(() => (row.calls.length === 1 ? never : undefined));
    await row.offer();
    await row.world.clock.advance(100);
    member.process.pause(2 * TTL_MS);
    await row.world.clock.advance(2 * TTL_MS + (row.owner.isPure ? SOON_MS : GIVE_UP_MS));
    assert.equal(await member.outcome(row.world.q), "served");
    row.expectCalls(true);
  });
}

function throwingRows(test: RowTest): void {
  for (const thrown of NON_ERRORS)
    test(`[GRP-8] the member reports code that throws a plain ${typeof thrown}, and goes on`, async (row) => {
      const member = await row.join(() => (row.calls.length > 1 ? "" : Promise.reject(thrown)));
      await row.offer();
      await row.expect(member, SOON_MS, row.owner.isPure ? "failed" : "served");
      assert.deepEqual([row.calls.length, row.errors.length], [row.owner.isPure ? 1 : 2, 1]);
    });
}

function resultRows(test: RowTest): void {
  for (const [what, result] of UNSTORABLE)
    test(`[WRK-3] code whose result ${what} is not repeated`, async (row) => {
      const member = await row.join(() => result);
      await row.offer();
      await row.expect(member, SOON_MS, "failed");
      assert.deepEqual([row.calls.length, row.errors.length], [1, 1]);
    });
}

function dyingRows(test: RowTest): void {
  test("[GRP-5] another member serves the unit of a process that its code has killed", async (row) => {
    const dying = await row.join(() => (dying.process.kill(), never));
    await row.offer();
    await row.world.clock.advance(100);
    await row.expect(await row.join(), TTL_MS + SOON_MS);
    assert.equal(row.calls.length, 2);
  });
}

function shutdownRows(test: RowTest): void {
  for (const how of ["is stopped", "closes its connection"])
    for (const moment of MOMENTS)
      test(`[GRP-7] the unit moves at once if its member ${how} ${moment} the code`, async (row) => {
        const end = () => (how === "is stopped" ? first.stop.abort() : first.connection.q.close());
        const first = await row.join(async (owned) => {
          void end();
          if (moment !== "during") return;
          await row.world.clock.sleep(50);
          owned?.signal.throwIfAborted();
        });
        if (moment === "before") void end();
        await row.offer();
        await row.world.clock.advance(100);
        await row.expect(await row.join(), SOON_MS);
        assert.deepEqual([first.isRunning, row.errors], [false, []]);
        assert.equal(row.calls.length, moment === "before" ? 1 : 2);
      });

  for (const fault of FAULTS)
    test(`[GRP-7] a stopped member does not wait for a backend that ${fault}`, async (row) => {
      const first = await row.join();
      await row.offer();
      await row.world.clock.advance(SOON_MS);
      void row.begin(fault, first.connection, 3 * TTL_MS);
      first.stop.abort();
      await row.world.clock.advance(TTL_MS / 2);
      assert.equal(first.isRunning, false);
      await row.expect(await row.join(), TTL_MS);
    });
}

const ROWS: Record<RowKind, ((test: RowTest) => void) | undefined> = {
  outage: outageRows,
  blocks: blockingRows,
  hangs: hangingRows,
  throws: throwingRows,
  result: resultRows,
  dies: dyingRows,
  shutdown: shutdownRows,
  cancel: undefined,
};

for (const [name, owner] of Object.entries(OWNERS))
  for (const [kind, rows] of Object.entries(ROWS)) {
    if (kind in owner.without) continue;
    assert.ok(rows, `${name} needs rows of the kind ${kind}, or a reason to go without`);
    rows((title, body) => {
      void test(title.replace("] ", `] ${name}: `), async () => {
        await using world = await virtual();
        const row = new Row(world, owner);
        await world.clock.advance(100);
        await body(row);
      });
    });
  }
