/**
 * Tests the remote backend during leader changes. The client must follow redirects to the leader,
 * and a command whose reply was lost must be applied exactly once. Both servers share one replica,
 * and each test scripts their behaviour.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { failure, QuorateError } from "../../src/base/errors.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { wrapDriver } from "../../src/store/driver/wrap.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import { hostClock } from "../../src/host/clock.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import type { ByteStream, Network, StreamHandler } from "../../src/base/ports/network.ts";
import { FrameReader } from "../../src/wire/native/framing.ts";
import { clientCodec } from "../../src/wire/native/messages.ts";
import { until } from "../support/until.ts";
import { cutNetwork, flushNetwork, memoryDriver, openClient } from "./cut-network.ts";
import { settleBy, steppedClock } from "./stepped-clock.ts";

/**
 * How a server handles a request:
 *
 * - `leads` applies the request.
 * - `refuses` returns NOT_LEADER.
 * - `loses` applies the request but returns LEADER_CHANGED.
 * - `stopped` returns SHUTDOWN.
 * - `busy` returns OVERLOADED.
 */
type Behaviour = "leads" | "refuses" | "loses" | "stopped" | "busy";

const KEY = utf8("k");
const PUT = { kind: "put", key: KEY, value: KEY } as const;

/** Two servers, at ports 1 and 2. */
class Pair {
  readonly driver: Driver;
  readonly behaviour: [Behaviour, Behaviour] = ["leads", "leads"];
  /** The number of requests that each server received. */
  readonly requests: [number, number] = [0, 0];
  readonly dialled: number[] = [];
  leaderUrls = "";
  term = 0;
  /** Whether a follower forwards requests to the leader when the client asks it to. */
  forwards = true;
  /** The number of forwarded requests. */
  forwarded = 0;
  /** The cluster state that the servers push to clients when it changes. */
  readonly cluster = {
    urls: () => [],
    leaderUrls: () => this.leaderUrls.split(",").filter((url) => url !== ""),
    isLeader: true,
    submitCommand: () => assert.fail("unexpected member command"),
    observe: (changed: () => void) => {
      this.listeners.add(changed);
      return () => this.listeners.delete(changed);
    },
  };
  readonly listeners = new Set<() => void>();
  onDialled: (port: number) => void = () => {};
  onSubmit: () => void = () => {};
  readonly streams: ByteStream[] = [];
  /** Whether each server appears paused. The client receives nothing from a paused server. */
  readonly paused: [boolean, boolean] = [false, false];

  constructor(driver: Driver) {
    this.driver = driver;
  }

  network(): Network {
    const { cluster } = this;
    const servers = [0, 1].map((at) => {
      const server = this.#server(at as 0 | 1);
      const forwarding = wrapDriver(server, {
        submit: (...given) => {
          if (!this.forwards) return server.submit(...given);
          this.forwarded++;
          this.driver.submit(...given);
        },
      });
      return cutNetwork(server, () => Infinity, { cluster, forwarding });
    });
    return {
      dial: (address, attach, signal) => {
        const port = address.kind === "tcp" ? address.port : 0;
        this.dialled.push(port);
        this.onDialled(port);
        const server = servers[port - 1];
        if (server === undefined)
          return Promise.reject(new Error(`no server listens on port ${port}`));
        const attachClient = (stream: ByteStream): StreamHandler => {
          this.streams.push(stream);
          const handler = attach(stream);
          const received = (bytes: Uint8Array): void => {
            if (!(this.paused[port - 1] ?? true)) handler.received(bytes);
          };
          return {
            received,
            drained: () => handler.drained(),
            closed: (reason) => handler.closed(reason),
          };
        };
        return server.dial(address, attachClient, signal);
      },
    };
  }

  #server(at: 0 | 1): Driver {
    const submit: Driver["submit"] = (request, caller, done, identity) => {
      this.requests[at]++;
      this.onSubmit();
      const behaviour = this.behaviour[at];
      const about = { object: "test", what: "lost leadership", remedy: "" };
      const details = { leaderUrls: this.leaderUrls, term: this.term };
      if (behaviour === "refuses")
        return done({ ok: false, failure: failure("NOT_LEADER", { ...about, details }) });
      if (behaviour === "stopped") return done({ ok: false, failure: failure("SHUTDOWN", about) });
      if (behaviour === "busy") return done({ ok: false, failure: failure("OVERLOADED", about) });
      this.driver.submit(
        request,
        caller,
        (reply) => {
          if (behaviour === "loses") done({ ok: false, failure: failure("LEADER_CHANGED", about) });
          else done(reply);
        },
        identity,
      );
    };
    return wrapDriver(this.driver, { submit });
  }
}

/** A clock that fires only timers with no delay. If the client backs off, the test hangs. */
const NO_DELAY_CLOCK: Clock = {
  ...hostClock,
  after: (ms, action, options) => (ms === 0 ? hostClock.after(0, action, options) : () => {}),
};

async function withPair(
  ports: readonly number[],
  use: (pair: Pair, keyspace: Keyspace) => Promise<void>,
  clock: Clock = hostClock,
): Promise<void> {
  const driver = await memoryDriver();
  const pair = new Pair(driver);
  const keyspace = await openClient(pair.network(), clock, ports);
  try {
    await use(pair, keyspace);
  } finally {
    await keyspace.close();
    await driver.close();
  }
}

async function version(keyspace: Keyspace): Promise<number> {
  const { kvs } = await keyspace.call({ kind: "range", key: KEY });
  return kvs[0]?.version ?? 0;
}

test("[REM-11] the client follows a redirect to a leader that is not among its endpoints", async () => {
  await withPair([1], async (pair, keyspace) => {
    pair.behaviour[0] = "refuses";
    pair.leaderUrls = "http://here:2";
    await keyspace.call(PUT);
    assert.equal(await version(keyspace), 1);
    assert.deepEqual(pair.dialled, [1, 2]);
  });
});

test("[REM-11] without a leader, the client retries on each endpoint, and every request is applied once", async () => {
  await withPair([1, 2], async (pair, keyspace) => {
    pair.behaviour.fill("refuses");
    const puts = Array.from({ length: 20 }, () => keyspace.call(PUT));
    await until(
      () => pair.dialled.includes(2) && pair.requests[1] > 0,
      () => `the servers received ${pair.requests.join(" and ")} requests`,
    );
    pair.behaviour.fill("leads");
    await Promise.all(puts);
    assert.equal(await version(keyspace), 20);
  });
});

test("[REM-15] a follower forwards requests when the client cannot reach the leader", async () => {
  await withPair([1], async (pair, keyspace) => {
    pair.behaviour[0] = "refuses";
    [pair.leaderUrls, pair.term] = ["http://internal:3", 4];
    await keyspace.call(PUT);
    assert.equal(await version(keyspace), 1);
    assert.deepEqual(pair.dialled, [1, 3], "the leader must be dialled only once");
    assert.ok(pair.forwarded >= 2);
  });
});

test("[REM-15] the client tries its other endpoints when a follower does not forward", async () => {
  await withPair([1, 2], async (pair, keyspace) => {
    pair.behaviour[0] = "refuses";
    pair.forwards = false;
    [pair.leaderUrls, pair.term] = ["http://internal:3", 4];
    await keyspace.call(PUT);
    assert.equal(await version(keyspace), 1);
    assert.equal(pair.dialled.at(-1), 2);
  });
});

test("[REM-15] the client stops using forwarding once it can reach a new leader directly", async () => {
  await withPair([1], async (pair, keyspace) => {
    pair.behaviour[0] = "refuses";
    [pair.leaderUrls, pair.term] = ["http://internal:3", 4];
    await keyspace.call(PUT);
    pair.leaderUrls = "http://here:2";
    for (const notify of pair.listeners) notify();
    await until(
      () => pair.dialled.includes(2),
      () => `dialled ${pair.dialled.join()}`,
    );
    assert.equal(await version(keyspace), 1);
  });
});

test("[REM-16] a timeout error names the server that could not be reached", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [1],
    async (pair, keyspace) => {
      pair.behaviour[0] = "refuses";
      pair.forwards = false;
      [pair.leaderUrls, pair.term] = ["http://internal:3", 4];
      const put = keyspace.call(PUT, { timeoutMs: 3_000 });
      await assert.rejects(settleBy(time, 3_000, put), (error: QuorateError) => {
        assert.equal(error.code, "TIMEOUT");
        assert.match(error.failure.what, /^got no reply within 3000 ms; server internal:3 /);
        return QuorateError.is(error.cause);
      });
    },
    clock,
  );
});

test("[REM-13] the client follows a redirect from a later term without backoff", async () => {
  await withPair(
    [1],
    async (pair, keyspace) => {
      pair.behaviour[0] = "refuses";
      pair.forwards = false;
      [pair.leaderUrls, pair.term] = ["http://here:3", 4];
      // The client dials the old leader, which is down, and then retries on the first server.
      pair.onDialled = (port) => {
        if (port === 3) [pair.leaderUrls, pair.term] = ["http://here:2", 5];
      };
      await keyspace.call(PUT);
      assert.deepEqual(pair.dialled, [1, 3, 2]);
    },
    NO_DELAY_CLOCK,
  );
});

test("[REM-13] a client waiting for an election dials the new leader as soon as it is announced", async () => {
  await withPair(
    [1],
    async (pair, keyspace) => {
      pair.behaviour[0] = "refuses";
      const put = keyspace.call(PUT);
      // Keep announcing the new leader. The client ignores announcements until the server has
      // rejected its request.
      while (!pair.dialled.includes(2)) {
        for (const urls of ["", "http://here:2"]) {
          pair.leaderUrls = urls;
          for (const notify of pair.listeners) notify();
          pair.leaderUrls = "";
        }
        await new Promise((resolve) => setTimeout(resolve, 1));
      }
      await put;
      assert.deepEqual(pair.dialled, [1, 2]);
    },
    NO_DELAY_CLOCK,
  );
});

test("[REM-13] the client stays with a newly elected leader that is not ready yet", async () => {
  await withPair([1, 2], async (pair, keyspace) => {
    pair.behaviour.fill("refuses");
    [pair.leaderUrls, pair.term] = ["http://here:1", 4];
    const put = keyspace.call(PUT);
    await until(
      () => pair.requests[0] >= 4,
      () => `the server received ${pair.requests[0]} requests`,
    );
    pair.behaviour.fill("leads");
    await put;
    assert.deepEqual(pair.dialled, [1]);
  });
});

for (const open of ["request", "watch"])
  test(`[REM-7] with an open ${open}, the client pings its only server after 2 s of silence, and dials again after 3 s`, async () => {
    const [time, clock] = steppedClock();
    await withPair(
      [1],
      async (pair, keyspace) => {
        const seen: string[] = [];
        const stream = pair.streams[0] ?? assert.fail();
        const [write, reader] = [stream.write.bind(stream), new FrameReader(clientCodec, 1 << 20)];
        stream.write = (bytes) => {
          reader.push(bytes.slice());
          reader.take(({ kind }) => kind !== "ping" || seen.push(`ping ${time.monotonicMs()}`) > 0);
          return write(bytes);
        };
        pair.paused[0] = true;
        pair.onDialled = () => {
          seen.push(`dial ${time.monotonicMs()}`);
          pair.paused[0] = false;
        };
        const waiting = open === "watch" ? keyspace.watch({ key: KEY }).ready : keyspace.call(PUT);
        await settleBy<unknown>(time, 9_000, waiting);
        assert.deepEqual(seen, ["ping 2000", "dial 3000"]);
      },
      clock,
    );
  });

test("[REM-4] the client keeps the process alive only while somebody waits for a call", async () => {
  /** The sockets and timers that keep the process alive. */
  const holders = new Set<object>();
  const clock: Clock = {
    ...hostClock,
    after: (_ms, action, options) => {
      if (options?.idle !== true) holders.add(action);
      return () => void holders.delete(action);
    },
  };
  const driver = await memoryDriver();
  const pair = new Pair(driver);
  const network = pair.network();
  const dial: Network["dial"] = (address, attach, signal) => {
    const attachHeld = (stream: ByteStream): StreamHandler => {
      holders.add(stream);
      stream.keepAlive = (hold) => void (hold ? holders.add(stream) : holders.delete(stream));
      return attach(stream);
    };
    return network.dial(address, attachHeld, signal);
  };
  const keyspace = await openClient({ dial }, clock);
  assert.equal(holders.size, 0, "after connecting");
  await keyspace.call(PUT);
  assert.equal(holders.size, 0, "after a reply");
  pair.paused[0] = true;
  const stop = new AbortController();
  const put = keyspace.call(PUT, { signal: stop.signal, timeoutMs: Infinity });
  await flushNetwork();
  assert.equal(holders.size, 1, "during a call");
  stop.abort();
  await assert.rejects(put, { code: "ABORTED" });
  assert.equal(holders.size, 0, "after an abort, with the request still unanswered");
  await keyspace.close();
  await driver.close();
});

test("[REM-12] the client switches servers after 1 s without a reply", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [1, 2],
    async (pair, keyspace) => {
      pair.paused[0] = true;
      const put = keyspace.call(PUT);
      // The client checks for silence every 200 ms.
      while (!pair.dialled.includes(2)) {
        assert.ok(time.step(1_200), "the client did not switch in time");
        await new Promise((resolve) => setImmediate(resolve));
      }
      assert.ok(time.monotonicMs() >= 1_000);
      await put;
    },
    clock,
  );
});

test("[REM-12] the client stays with a server that is slowly receiving its request", async (t) => {
  const [time, clock] = steppedClock();
  const driver = await memoryDriver();
  let [connections, arrivalMs] = [0, 0];
  const limitTo10KBps = (connection: StreamHandler): void => {
    connections++;
    const receive = connection.received.bind(connection);
    connection.received = (bytes) => {
      for (let at = 0; at < bytes.length; at += 1_000) {
        arrivalMs = Math.max(arrivalMs, time.monotonicMs()) + 100;
        time.after(arrivalMs - time.monotonicMs(), () => receive(bytes.subarray(at, at + 1_000)));
      }
    };
  };
  const network = cutNetwork(driver, () => Infinity, { clock }, limitTo10KBps);
  const keyspace = await settleBy(time, 1_000, openClient(network, clock, [1, 2]));
  t.after(() => keyspace.close().then(() => driver.close()));
  await settleBy(time, 9_000, keyspace.call({ ...PUT, value: utf8("v".repeat(50_000)) }));
  assert.equal(connections, 1);
});

test("[REM-13] the client abandons its handshake with a paused leader when a new leader is announced", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [2],
    async (pair, keyspace) => {
      pair.paused[0] = true;
      pair.behaviour[1] = "refuses";
      [pair.leaderUrls, pair.term] = ["http://here:1", 4];
      let isDone = false;
      const put = keyspace.call(PUT).then(() => (isDone = true));
      // Stop time at 500 ms, before the handshake timeout can fire.
      while (!isDone) {
        const isLate: boolean =
          !time.step(500) && pair.dialled.includes(1) && pair.behaviour[1] === "leads";
        if (pair.dialled.includes(1)) {
          pair.behaviour[1] = "leads";
          pair.leaderUrls = "http://here:2";
          for (const notify of pair.listeners) notify();
        }
        await flushNetwork();
        assert.ok(isDone || !isLate, "the client is still waiting for the paused leader");
      }
      await put;
      assert.deepEqual(pair.dialled, [2, 1]);
    },
    clock,
  );
});

test("[REM-13] after abandoning a redirect, the client still switches away from an unresponsive server", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [2, 1],
    async (pair, keyspace) => {
      const put = (): Promise<unknown> => settleBy(time, 10_000, keyspace.call(PUT));
      pair.paused[0] = true;
      pair.behaviour[1] = "refuses";
      [pair.leaderUrls, pair.term] = ["http://here:1", 4];
      pair.onDialled = (port) => {
        if (port !== 1) return;
        pair.behaviour[1] = "leads";
        pair.leaderUrls = "http://here:2";
        for (const notify of pair.listeners) notify();
      };
      await put();
      assert.deepEqual(pair.dialled, [2, 1]);
      pair.paused.reverse();
      await put();
      assert.deepEqual(pair.dialled, [2, 1, 1]);
    },
    clock,
  );
});

test("[REM-11] a command whose reply is lost in a leader change is applied exactly once", async () => {
  await withPair([1, 2], async (pair, keyspace) => {
    await keyspace.call(PUT);
    pair.behaviour[0] = "loses";
    const puts = Array.from({ length: 20 }, () => keyspace.call(PUT));
    await Promise.all(puts);
    assert.equal(await version(keyspace), 21);
    assert.ok(pair.dialled.includes(2));
  });
});

for (const [behaviour, code] of [
  ["stopped", "SHUTDOWN"],
  ["busy", "OVERLOADED"],
] as const)
  test(`[REM-11] ${code} is indefinite only if an earlier attempt of the request may have been applied`, async () => {
    const [time, clock] = steppedClock();
    await withPair(
      [1, 2],
      async (pair, keyspace) => {
        const outcomeOf = async (call: Promise<unknown>): Promise<string> => {
          const error: unknown = await settleBy(time, 10_000, call).catch(
            (thrown: unknown) => thrown,
          );
          assert.ok(QuorateError.is(error, code), String(error));
          return error.outcome;
        };
        pair.paused[0] = true;
        pair.behaviour[1] = behaviour;
        assert.equal(await outcomeOf(keyspace.call(PUT)), "indefinite");
        assert.deepEqual(pair.dialled, [1, 2]);
        assert.equal(await outcomeOf(keyspace.call(PUT)), "definite");
        pair.behaviour[1] = "leads";
        assert.equal(await version(keyspace), 1);
      },
      clock,
    );
  });

test("[REM-2] a watch that cannot be encoded ends, and does not disturb a reconnect", async () => {
  await withPair([1], async (pair, keyspace) => {
    const watch = keyspace.watch({ key: KEY, startRevision: Infinity });
    await assert.rejects(watch.ready, { code: "INVALID" });
    for (const stream of pair.streams) stream.destroy();
    await keyspace.call(PUT);
    assert.equal(await version(keyspace), 1);
  });
});

test("[REM-11] a compaction interrupted by a leader change is indefinite and is not retried", async () => {
  await withPair([1, 2], async (pair, keyspace) => {
    await keyspace.call(PUT);
    pair.behaviour[0] = "loses";
    const [before] = pair.requests;
    await assert.rejects(
      keyspace.call({ kind: "compact", revision: 2 }),
      (error) => QuorateError.is(error, "LEADER_CHANGED") && error.outcome === "indefinite",
    );
    assert.deepEqual([pair.requests[0] - before, pair.requests[1]], [1, 0]);
  });
});

test("[REM-11] COMPACTED is indefinite for a retried compaction, as the first attempt may have succeeded", async () => {
  await withPair([1], async (pair, keyspace) => {
    for (let puts = 0; puts < 4; puts++) await keyspace.call(PUT);
    pair.onSubmit = () => {
      pair.onSubmit = () => {};
      // The server applies the compaction, but the connection closes before the reply.
      pair.streams[0]?.destroy();
    };
    await assert.rejects(
      keyspace.call({ kind: "compact", revision: 3 }),
      (error) => QuorateError.is(error, "COMPACTED") && error.outcome === "indefinite",
    );
    assert.equal(pair.driver.status().compactRevision, 3);
    assert.deepEqual(pair.dialled, [1, 1]);
  });
});

test("[REM-11] a timeout is definite if every attempt was rejected", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [1, 2],
    async (pair, keyspace) => {
      pair.behaviour.fill("refuses");
      // No reply is in flight at the deadline. A rejection still in flight would make the timeout
      // indefinite.
      await assert.rejects(
        settleBy(time, 300, keyspace.call(PUT, { timeoutMs: 300 })),
        (error) => QuorateError.is(error, "TIMEOUT") && error.outcome === "definite",
      );
      assert.ok(
        pair.requests[0] > 0 && pair.requests[1] > 0,
        "both servers must receive the request",
      );
      pair.behaviour.fill("leads");
      assert.equal(await version(keyspace), 0);
    },
    clock,
  );
});

test("[REM-11] a timeout is indefinite if the server's rejection has not arrived", async () => {
  const [time, clock] = steppedClock();
  await withPair(
    [1],
    async (pair, keyspace) => {
      pair.behaviour[0] = "refuses";
      pair.paused[0] = true;
      const call = keyspace.call(PUT, { timeoutMs: 300 });
      await assert.rejects(
        settleBy(time, 300, call),
        (error) => QuorateError.is(error, "TIMEOUT") && error.outcome === "indefinite",
      );
    },
    clock,
  );
});
