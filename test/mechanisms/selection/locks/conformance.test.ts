/** Conformance tests for multi-name locks and deadlock detection. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { Held } from "../../../../src/sdk/index.ts";
import { locks } from "../../../../src/mechanisms/selection/locks/locks.ts";
import { keysOf } from "../../../support/shorthands.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { variants } from "../../../conformance/variants.ts";
import { definite, expectHeld, expectRefused, onVariant, untilWaiting } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("multi-name locks", variant, (test) => {
    test("[MUL-1] q.locks acquires all of its locks with one token, or acquires none", async ({
      a,
      b,
    }) => {
      const single = expectHeld(await b.lock("all/2").tryAcquire());
      const refusal = expectRefused(await a.locks(["all/1", "all/2", "all/3"]).tryAcquire());
      assert.match(refusal.why, /^all\/2: held by bob@.* \(token \d+\)$/);
      assert.equal(refusal.holderToken, single.token);
      for (const name of ["all/1", "all/3"])
        assert.equal(
          (await b.lock(name).explain()).holders.length,
          0,
          "the refused claim joined no queue",
        );
      await single.release();
      const held = expectHeld(await a.locks(["all/1", "all/2", "all/3"]).tryAcquire());
      for (const each of await a.locks(["all/1", "all/2", "all/3"]).explain()) {
        assert.equal(each.holders[0]?.service, "ann");
        assert.equal(each.holders[0]?.token, held.token);
      }
      expectRefused(await b.lock("all/3").tryAcquire());
      await held.release();
      for (const name of ["all/1", "all/2", "all/3"])
        await expectHeld(await b.lock(name).tryAcquire()).release();
    });

    test("[LEA-6] a lease on several locks waits for all, outlives its session, and ends for all", async ({
      a,
      b,
    }) => {
      const names = ["leased/x", "leased/y"];
      const single = await a.lock("leased/y").acquire();
      assert.equal((await b.locks(names).lease({ ttlMs: 60_000 })).ok, false);
      assert.equal((await a.lock("leased/x").explain()).holders.length, 0);
      const waiting = b.locks(names).lease({ ttlMs: 60_000, waitMs: 60_000 });
      await untilWaiting(a.lock("leased/y"), 1);
      await single.release();
      const lease = await waiting;
      assert.ok(lease.ok && lease.token > single.token);
      const extended = await a.locks(names).extendLease(lease.id, 120_000);
      assert.ok(extended.ok);
      for (const { holders } of await a.locks(names).explain())
        assert.deepEqual(
          [holders[0]?.token, holders[0]?.expiresAt],
          [lease.token, extended.expiresAt],
        );
      assert.deepEqual(await a.locks(names).releaseLease(lease.id), { ok: true });
      assert.ok((await a.locks(names).lease({ ttlMs: 50 })).ok);
      await (await b.locks(names).acquire()).release();
    });

    test("[LEA-6] an extension that names only some of the locks is refused", async ({ a }) => {
      const all = a.locks(["some/x", "some/é", "some/z"]);
      const lease = await all.lease({ ttlMs: 60_000 });
      assert.ok(lease.ok);
      for (const some of [a.lock("some/x"), a.locks(["some/z", "some/x"])])
        await assert.rejects(some.extendLease(lease.id, 120_000), { code: "INVALID" });
      for (const { holders } of await all.explain())
        assert.deepEqual(holders[0]?.expiresAt, lease.expiresAt);
      assert.ok((await a.locks(all.names.toReversed()).extendLease(lease.id, 120_000)).ok);
      await all.releaseLease(lease.id);
    });

    test("[LEA-6] after a release of some locks, the lease on the others can be extended", async ({
      a,
    }) => {
      const both = a.locks(["rest/1", "rest/2"]);
      await using lease = await both.lease({ ttlMs: 60_000 });
      assert.ok(lease.ok);
      assert.equal((await a.lock("rest/1").releaseLease(lease.id)).ok, true);
      assert.equal((await a.lock("rest/2").extendLease(lease.id, 60_000)).ok, true);
      const refused = await both.lease({ ttlMs: 60_000 });
      assert.match(refused.ok ? "" : refused.why, /^rest\/2: held by/);
    });

    test("[LEA-6] a lease that has lost one of its locks is not extended", async ({ a }) => {
      const names = ["partial/x", "partial/y"];
      const lease = await a.locks(names).lease({ ttlMs: 60_000 });
      assert.ok(lease.ok);
      await a.lock("partial/y").releaseLease(lease.id);
      assert.equal((await a.locks(names).extendLease(lease.id, 120_000)).ok, false);
      assert.deepEqual(
        (await a.lock("partial/x").explain()).holders[0]?.expiresAt,
        lease.expiresAt,
      );
      assert.deepEqual(await a.locks(names).releaseLease(lease.id), { ok: true });
    });

    test("[MUL-2] waiters for several locks and waiters for a single lock are served in arrival order", async ({
      a,
      b,
    }) => {
      const first = await a.lock("wait/x").acquire();
      const served: string[] = [];
      const both = b.locks(["wait/x", "wait/y"]).acquire();
      const seen = both.then(() => served.push("both"));
      await untilWaiting(a.lock("wait/x"), 1);
      expectRefused(await a.lock("wait/y").tryAcquire());
      const later = a.lock("wait/y").acquire();
      const seenLater = later.then(() => served.push("later"));
      await untilWaiting(a.lock("wait/y"), 1);
      await first.release();
      await seen;
      assert.deepEqual(served, ["both"]);
      const held = await both;
      assert.ok(held.token > first.token);
      await held.release();
      await seenLater;
      assert.ok((await later).token > held.token);
      await (await later).release();
    });

    test("[MUL-3] q.locks requests for overlapping sets of locks do not deadlock", async ({
      a,
      b,
    }) => {
      const names = ["c0", "c1", "c2", "c3", "c4"];
      const holders = new Map<string, number>();
      const claim = async (at: number): Promise<void> => {
        // Each request lists its locks in a different order. Acquiring them one by one would
        // deadlock.
        const wanted = names.filter((_, index) => (at * 7 + index * 3) % 5 < 3);
        const rotated = [
          ...wanted.slice(at % wanted.length),
          ...wanted.slice(0, at % wanted.length),
        ];
        await (at % 2 === 0 ? a : b).locks(rotated).run(async () => {
          for (const name of rotated) {
            assert.equal(holders.get(name), undefined, `${name} has two holders`);
            holders.set(name, at);
          }
          await new Promise((resolve) => setImmediate(resolve));
          for (const name of rotated) holders.delete(name);
        });
      };
      await Promise.all(Array.from({ length: 24 }, (_, at) => claim(at)));
      assert.equal(holders.size, 0);
    });

    test("[MUL-4] a q.locks request that times out or is aborted leaves the queue of every lock", async ({
      a,
      b,
    }) => {
      const held = await a.lock("leave/2").acquire();
      const refusal = expectRefused(
        await b.locks(["leave/1", "leave/2"]).tryAcquire({ waitMs: 30 }),
      );
      assert.equal(refusal.reason, "timeout");
      const stop = new AbortController();
      const waiting = b.locks(["leave/1", "leave/2"]).acquire({ signal: stop.signal });
      await untilWaiting(a.lock("leave/2"), 1);
      stop.abort();
      await assert.rejects(waiting, { code: "ABORTED", object: "locks leave/1, leave/2" });
      await untilWaiting(a.lock("leave/2"), 0);
      await expectHeld(await a.lock("leave/1").tryAcquire()).release();
      await held.release();
    });

    test("[MUL-5] q.locks can acquire 16 contended locks, and refuses 0 names, 17 names or duplicate names", async ({
      a,
      b,
    }) => {
      const sixteen = Array.from({ length: 16 }, (_, at) => `crowd/${at}`);
      const first = await a.locks(sixteen).acquire();
      const tokens: number[] = [];
      const serve = async (held: Held): Promise<void> => {
        tokens.push(held.token);
        await held.release();
      };
      const waiting = Array.from({ length: 80 }, async (_, at) => {
        const q = at % 2 === 0 ? a : b;
        if (at % 20 === 19) return serve(await q.locks(sixteen).acquire());
        return serve(await q.lock(`crowd/${at % 2}`).acquire());
      });
      await untilWaiting(a.lock("crowd/0"), 44);
      await first.release();
      await Promise.all(waiting);
      assert.equal(tokens.length, 80);
      for (const names of [[], [...sixteen, "more"], ["twice", "twice"], [""]])
        assert.throws(() => a.locks(names), { code: "INVALID" });
    });

    test("[MUL-6] when a session ends, its q.locks request is removed from the queue of every lock", async ({
      a,
      open,
    }) => {
      const c = await open.client("cat");
      await c.locks(["dead/1", "dead/2"]).acquire();
      const waiting = a.locks(["dead/2", "dead/1"]).acquire();
      await untilWaiting(a.lock("dead/1"), 1);
      await c.close();
      await (await waiting).release();
    });

    test("[MUL-7] a waiting q.locks call lets a nested call pass", async ({ a, b }) => {
      const outer = await a.lock("nested/x").acquire();
      const both = b.locks(["nested/x", "nested/y"]).run(({ token }) => token);
      await untilWaiting(a.lock("nested/x"), 1);
      const later = a.lock("nested/x").run(({ token }) => token);
      const inner = await a.lock("nested/y").run(({ token }) => token);
      await outer.release();
      assert.ok(inner < (await both) && (await both) < (await later));
    });

    test("[MUL-8] explain, a refusal and revoke name the other locks of a q.locks call", async ({
      a,
      b,
    }) => {
      const first = await a.lock("named/é").acquire();
      const waiting = b.locks(["named/é", "named/y"]).lease({ ttlMs: 60_000, waitMs: 60_000 });
      await untilWaiting(a.lock("named/é"), 1);
      const lock = a.lock("named/y");
      const messages = async (): Promise<readonly string[]> => {
        const revoked = await lock.revoke({ reason: "test" });
        const { why } = expectRefused(await lock.tryAcquire());
        return [(await lock.explain()).summary, why, revoked.ok ? "" : revoked.why];
      };
      const before = await messages();
      await first.release();
      await using lease = await waiting;
      assert.ok(lease.ok);
      for (const each of before) assert.match(each, /holds or waits for lock named\/é(?!,)/);
      for (const each of await messages()) assert.doesNotMatch(each, /waits for/);
    });

    test("[SEL-17] [SEL-31] q.locks refuses invalid input, and explain shows a multi-name holder", async ({
      a,
      b,
    }) => {
      assert.throws(() => a.locks("one" as never), definite("INVALID", "locks"));
      assert.throws(() => a.locks(["order", 7]), definite("INVALID", "locks"));
      const two = a.locks(["odd/1", ["odd", 2]]);
      assert.deepEqual(two.names, ["odd/1", "odd/2"]);
      await assert.rejects(
        two.tryAcquire({ waitMs: -1 }),
        definite("INVALID", "locks odd/1, odd/2"),
      );
      await assert.rejects(
        a.lock("odd/3").tryAcquire({ within: {} as never }),
        definite("INVALID", "lock odd/3"),
      );
      const held = await two.acquire();
      const [found, ...more] = await b.explain("odd/2");
      assert.ok(found !== undefined && "holders" in found && more.length === 0);
      assert.equal(found.kind === "lock" && found.holders[0]?.token, held.token);
      await held.release();
    });

    test("[MUL-4] an abort ends the wait even while the waiter is checking its queue position", async ({
      a,
      b,
    }) => {
      const stop = new AbortController();
      // Aborts the wait during the `check` procedure, which never gets a reply.
      const silent = wrapped(b, (inner) => ({
        run: (procedure, args, options) => {
          if (!procedure.name.includes("/check@")) return inner.run(procedure, args, options);
          assert.ok(options?.signal !== undefined, "the check must have an abort signal");
          stop.abort();
          return Promise.reject(options.signal.reason as Error);
        },
      }));
      const held = await a.lock("silent/1").acquire();
      const waiting = locks(silent, ["silent/0", "silent/1"]).acquire({ signal: stop.signal });
      await untilWaiting(a.lock("silent/1"), 1);
      // The waiter can fail before the release has its reply.
      const rejected = assert.rejects(waiting, definite("ABORTED", "locks silent/0, silent/1"));
      await Promise.all([held.release(), rejected]);
      for (const name of ["silent/0", "silent/1"]) await untilWaiting(a.lock(name), 0);
    });

    test("[DLK-1] [DLK-2] the newest waiter in a deadlock gets a DEADLOCK error that lists the cycle", async ({
      a,
      b,
    }) => {
      const x = await a.lock("circle/x").acquire();
      const y = await b.lock("circle/y").acquire();
      const older = b.lock("circle/x").acquire({ within: y });
      await untilWaiting(a.lock("circle/x"), 1);
      await assert.rejects(a.lock("circle/y").acquire({ within: [x] }), (error: unknown) => {
        assert.ok(QuorateError.is(error, "DEADLOCK"));
        assert.equal(error.outcome, "definite");
        assert.equal(error.object, "lock circle/y");
        const { cycle, length } = error.details;
        assert.match(
          String(cycle),
          new RegExp(
            `^lock circle/y of bob@.* \\(token ${y.token}\\), which waits for lock circle/x of ann@.* \\(token ${x.token}\\)$`,
          ),
        );
        assert.equal(length, 2);
        return true;
      });
      assert.equal(
        (await a.lock("circle/y").explain()).waiters.length,
        0,
        "the refused waiter has left the queue",
      );
      await x.release();
      await (await older).release();
      await y.release();
    });

    test("[DLK-1] a deadlock across a lock, an rwlock, a semaphore and a multi-name lock is detected", async ({
      a,
      b,
    }) => {
      const l = await a.lock("mixed/l").acquire();
      const w = expectHeld(await a.rwlock("mixed/w").tryAcquire());
      const s = expectHeld(await b.semaphore("mixed/s", { permits: 2 }).tryAcquire({ weight: 2 }));
      const m = await b.locks(["mixed/m1", "mixed/m2"]).acquire();
      const waiting = [
        b.rwlock("mixed/w").tryAcquire({ mode: "read", waitMs: 30_000, within: s }),
        a.lock("mixed/m2").tryAcquire({ waitMs: 30_000, within: w }),
        b.locks(["mixed/l", "mixed/free"]).tryAcquire({ waitMs: 30_000, within: m }),
      ];
      await untilWaiting(b.rwlock("mixed/w"), 1);
      await untilWaiting(a.lock("mixed/m2"), 1);
      await untilWaiting(a.lock("mixed/l"), 1);
      await assert.rejects(
        a.semaphore("mixed/s", { permits: 2 }).tryAcquire({ waitMs: 30_000, within: l }),
        (error: unknown) => {
          assert.ok(QuorateError.is(error, "DEADLOCK"), String(error));
          assert.equal(error.details["length"], 4);
          return true;
        },
      );
      await l.release();
      const got = expectHeld(await (waiting[2] as Promise<Held>));
      await got.release();
      await m.release();
      await expectHeld(await (waiting[1] as Promise<Held>)).release();
      await w.release();
      await expectHeld(await (waiting[0] as Promise<Held>)).release();
      await s.release();
    });

    test("[DLK-3] no deadlock is reported while a holder outside the cycle can release a permit", async ({
      a,
      b,
    }) => {
      const pool = a.semaphore("free/s", { permits: 2 });
      const one = expectHeld(await pool.tryAcquire());
      const two = expectHeld(await pool.tryAcquire());
      const l = await a.lock("free/l").acquire();
      const held = a.lock("free/l").acquire({ within: one });
      await untilWaiting(a.lock("free/l"), 1);
      // The holder of permit `one` waits for `l`, but permit `two` can still be released.
      const third = b.semaphore("free/s", { permits: 2 }).tryAcquire({ waitMs: 30_000, within: l });
      // `within` must name the caller's own lock. `l` belongs to `a`, so the call from `b` is
      // invalid.
      await assert.rejects(third, { code: "INVALID" });
      const here = a.semaphore("free/s", { permits: 2 }).tryAcquire({ waitMs: 30_000, within: l });
      await untilWaiting(pool, 1);
      await two.release();
      await expectHeld(await here).release();
      await l.release();
      await (await held).release();
      await one.release();
    });

    test("[DLK-4] tasks that nest locks in any order all finish if they retry after DEADLOCK", async ({
      a,
      b,
    }) => {
      const names = ["n0", "n1", "n2", "n3"];
      let deadlocks = 0;
      const task = async (at: number): Promise<void> => {
        const q = at % 2 === 0 ? a : b;
        for (let tries = 0; ; tries++) {
          const held: Held[] = [];
          try {
            for (let step = 0; step < 3; step++) {
              const name = names[(at * 3 + step * (1 + (at % 3))) % 4] as string;
              if (held.some((each) => each.key.startsWith(`lock/${name}/`))) continue;
              held.push(await q.lock(name).acquire({ within: [...held] }));
            }
            return;
          } catch (error) {
            if (!QuorateError.is(error, "DEADLOCK")) throw error;
            deadlocks++;
          } finally {
            for (const each of held) await each.release();
          }
          // Back off, because immediate retries could repeat the same deadlock forever.
          const pauseMs = ((at * 7 + tries * 3) % 11) * 2 ** Math.min(tries, 6);
          await new Promise((resolve) => setTimeout(resolve, pauseMs));
        }
      };
      await Promise.all(Array.from({ length: 8 }, (_, at) => task(at)));
      assert.ok(deadlocks > 0, "no deadlock occurred");
      const ordered = async (at: number): Promise<void> => {
        const q = at % 2 === 0 ? a : b;
        const held: Held[] = [];
        for (const name of names) held.push(await q.lock(name).acquire({ within: [...held] }));
        for (const each of held) await each.release();
      };
      // Tasks that lock in the same order cannot deadlock. A false DEADLOCK error would fail the
      // test here.
      await Promise.all(Array.from({ length: 6 }, (_, at) => ordered(at)));
      assert.deepEqual(await keysOf(a, "selection/waits/"), [], "no record is left");
    });
  });
}
