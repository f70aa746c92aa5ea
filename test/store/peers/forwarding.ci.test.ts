/**
 * Tests forwarding to the leader over real sockets. A forwarded request keeps the client's identity
 * and gets one reply. A command that may have been applied is never resent.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { failure } from "../../../src/base/errors.ts";
import type { Identity } from "../../../src/contract/auth.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import type { PeerAddress } from "../../../src/store/driver/peers.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { peerDialler } from "../../../src/server/cluster/peer-sockets.ts";
import { Forwarder } from "../../../src/store/service/peers/forwarder.ts";
import { wrapDriver } from "../../../src/store/driver/wrap.ts";
import { rootRequired, unauthenticated } from "../../../src/store/keyspace/auth/errors.ts";
import { withForwarding } from "../../../src/store/service/cluster/forwarding.ts";
import { memoryDriver } from "../../server/cut-network.ts";
import { CLUSTER, SocketMember } from "./socket-member.ts";
import { until } from "../../support/until.ts";

const TIMEOUT_MS = 7_000;
const PUT: Request = { kind: "put", key: utf8("k"), value: utf8("v") };
const GET: Request = { kind: "range", key: utf8("k") };
const OWN = { id: 9, identity: "9", name: "m9", peerUrls: [], clientUrls: [] };
const USER: Identity = { kind: "user", name: "ann", revision: 7 };

interface ReceivedRequest {
  readonly request: Request;
  readonly identity: Identity;
  readonly done: (reply: Reply) => void;
}

/**
 * A forwarder and two fake members. The members record each request, and the test supplies the
 * reply.
 */
class World {
  readonly received: ReceivedRequest[][] = [];
  readonly forwarder: Forwarder;
  /** The requests that the forwarding member ran as the leader. */
  readonly local: ((reply: Reply) => void)[] = [];
  leader = 0;
  /** Replaces the leader's recorded address. */
  leaderUrls: readonly string[] | undefined;
  readonly #members: readonly SocketMember[];
  readonly #timeouts: (() => void)[] = [];

  private constructor(members: readonly SocketMember[]) {
    this.#members = members;
    for (const { links } of members) {
      const taken: ReceivedRequest[] = [];
      this.received.push(taken);
      links.setRequestHandler({
        submit: (request, _caller, done, identity) => taken.push({ request, identity, done }),
        submitCommand: (_order, done) =>
          done({ ok: true, answer: { members: [], leader: 2, term: 1, added: 0 } }),
      });
    }
    this.forwarder = new Forwarder({
      dial: peerDialler({}),
      clock: {
        ...hostClock,
        after: (ms, fire, options) => {
          if (ms !== TIMEOUT_MS) return hostClock.after(ms, fire, options);
          this.#timeouts.push(fire);
          return () => {};
        },
      },
      entropy: hostEntropy,
      self: { ...OWN, cluster: CLUSTER },
      leader: () => {
        const address = this.addressOf(this.leader);
        return address && { ...address, peerUrls: this.leaderUrls ?? address.peerUrls };
      },
      runLocally: (_message, done) => this.local.push(done),
    });
  }

  static async open(): Promise<World> {
    return new World([await SocketMember.open(1, [1]), await SocketMember.open(2, [2])]);
  }

  addressOf(id: number): PeerAddress | undefined {
    if (id === OWN.id) return { ...OWN, learner: false };
    return this.#members.find((each) => each.id === id)?.address;
  }

  setLeader(id: number): void {
    this.leader = id;
    this.forwarder.leaderChanged();
  }

  /** Fires the timeouts of all requests. They never fire by themselves. */
  timeOut(): void {
    assert.ok(this.#timeouts.length > 0, `no timeout of ${TIMEOUT_MS} ms is set`);
    for (const fire of this.#timeouts.splice(0)) fire();
  }

  submit(request: Request): Promise<Reply> {
    return new Promise((resolve) =>
      this.forwarder.submit({ request, identity: USER, caller: undefined }, resolve),
    );
  }

  /**
   * Waits until the member at index `at` has received `count` requests, and returns the last of
   * them.
   */
  async waitForRequest(at: number, count = 1): Promise<ReceivedRequest> {
    await until(
      () => (this.received[at]?.length ?? 0) >= count,
      () => `member ${at + 1} received ${this.received[at]?.length} requests`,
    );
    return this.received[at]?.[count - 1] ?? assert.fail("the request is missing");
  }

  async close(): Promise<void> {
    this.forwarder.close();
    await Promise.all(this.#members.map((member) => member.close()));
  }
}

async function inWorld(use: (world: World) => Promise<void>): Promise<void> {
  const world = await World.open();
  try {
    await use(world);
  } finally {
    await world.close();
  }
}

const ok: Reply = { ok: true, response: { revision: 5 } };
const notLeader: Reply = {
  ok: false,
  failure: failure("NOT_LEADER", { object: "o", what: "w", remedy: "r" }),
};

test("[FWD-1] a request reaches the leader with the client's identity, and the reply comes back", async () => {
  await inWorld(async (world) => {
    const reply = world.submit(PUT);
    world.setLeader(1);
    const { request, identity, done } = await world.waitForRequest(0);
    assert.deepEqual([request.kind, identity], ["put", USER]);
    done(ok);
    assert.deepEqual(await reply, ok);
    const ordered = await new Promise((resolve) =>
      world.forwarder.submitCommand({ kind: "list" }, resolve),
    );
    assert.deepEqual(ordered, { ok: true, answer: { members: [], leader: 2, term: 1, added: 0 } });
  });
});

test("[FWD-5] a request that cannot be encoded fails alone, with and without an open connection", async () => {
  await inWorld(async (world) => {
    world.setLeader(1);
    for (const count of [1, 2]) {
      const bad: Promise<Reply> = world.submit({ ...GET, limit: Infinity });
      const good: Promise<Reply> = world.submit(PUT);
      const refused: Reply = await bad;
      assert.ok(!refused.ok);
      assert.deepEqual([refused.failure.code, refused.failure.outcome], ["INVALID", "definite"]);
      (await world.waitForRequest(0, count)).done(ok);
      assert.deepEqual(await good, ok);
    }
  });
});

const STRANGERS: readonly Identity[] = [
  { kind: "nobody" },
  { kind: "refused", reason: "badToken" },
  { kind: "user", name: "unknown", revision: 1 },
];
for (const identity of STRANGERS)
  test(`[FWD-6] a request without valid credentials is forwarded only if the leader accepts them (${identity.kind})`, async (t) => {
    const driver = await memoryDriver();
    t.after(() => driver.close());
    const denied = { ok: false, failure: unauthenticated("noUser") } as const;
    const follower = wrapDriver(driver, {
      submit: (_request, _caller, done) => done(notLeader),
      authorize: () => denied.failure,
    });
    await inWorld(async (world) => {
      world.setLeader(1);
      const forwarding = withForwarding(follower, world.forwarder);
      const put = () => new Promise((done) => forwarding.submit(PUT, undefined, done, identity));
      const refused = put();
      (await world.waitForRequest(0, 1)).done(denied);
      assert.deepEqual(await refused, denied);
      assert.ok(world.received[0]?.every(({ request }) => request.kind !== "put"));

      const state = { revision: 4, authRevision: 2, enabled: false, names: [], permissions: [] };
      const served = put();
      (await world.waitForRequest(0, 2)).done(
        identity.kind === "user"
          ? { ok: false, failure: rootRequired(identity.name, "authShow") }
          : { ok: true, response: state },
      );
      (await world.waitForRequest(0, 3)).done(ok);
      assert.deepEqual(await served, ok);
    });
  });

test("[CLS-16] a request reaches a leader whose recorded address changes while it leads", async () => {
  await inWorld(async (world) => {
    world.leaderUrls = ["http://127.0.0.1:1"];
    world.setLeader(1);
    const reply = world.submit(PUT);
    world.leaderUrls = undefined;
    world.forwarder.leaderChanged();
    (await world.waitForRequest(0)).done(ok);
    assert.deepEqual(await reply, ok);
  });
});

test("[FWD-2] a write that runs on the member that became the leader gets its own reply", async () => {
  await inWorld(async (world) => {
    const reply = world.submit(PUT);
    world.setLeader(OWN.id);
    world.forwarder.leaderChanged();
    for (const done of world.local) done(ok);
    assert.deepEqual([await reply, world.local.length], [ok, 1]);
  });
});

test("[FWD-2] a request rejected with NOT_LEADER is retried at the next leader", async () => {
  await inWorld(async (world) => {
    world.setLeader(1);
    const reply = world.submit(PUT);
    const first = await world.waitForRequest(0);
    world.setLeader(1);
    first.done(notLeader);
    const again = await world.waitForRequest(0, 2);
    world.leader = 2;
    again.done(notLeader);
    const { done } = await world.waitForRequest(1);
    done(ok);
    assert.deepEqual(await reply, ok);
  });
});

test("[FWD-3] on a leader change, a pending command fails with an indefinite error and a read is retried", async () => {
  await inWorld(async (world) => {
    world.setLeader(1);
    const [put, get] = [world.submit(PUT), world.submit(GET)];
    await world.waitForRequest(0, 2);
    world.setLeader(2);
    const reply = await put;
    assert.ok(!reply.ok);
    assert.deepEqual([reply.failure.code, reply.failure.outcome], ["LEADER_CHANGED", "indefinite"]);
    const read = await world.waitForRequest(1);
    assert.equal(read.request.kind, "range");
    const found: Reply = { ok: true, response: { revision: 5, kvs: [], more: false, count: 0 } };
    read.done(found);
    assert.deepEqual(await get, found);
    assert.equal(world.received[1]?.length, 1, "the command was not sent again");
  });
});

test("[FWD-3] when the forwarder closes, the error is indefinite for a pending command and definite for a read", async () => {
  await inWorld(async (world) => {
    world.setLeader(1);
    const sent = [world.submit(PUT), world.submit(GET)];
    await world.waitForRequest(0, 2);
    world.forwarder.close();
    const errors = (await Promise.all(sent)).map((reply) => {
      assert.ok(!reply.ok);
      return `${reply.failure.code} ${reply.failure.outcome}`;
    });
    assert.deepEqual(errors, ["SHUTDOWN indefinite", "SHUTDOWN definite"]);
  });
});

test("[FWD-4] a command fails with a definite NOT_LEADER if no leader appears in time", async () => {
  await inWorld(async (world) => {
    const sent = world.submit(PUT);

    world.timeOut();
    const reply = await sent;
    assert.ok(!reply.ok);
    assert.deepEqual([reply.failure.code, reply.failure.outcome], ["NOT_LEADER", "definite"]);
  });
});

test("[FWD-4] a command fails with an indefinite TIMEOUT if the leader does not reply", async () => {
  await inWorld(async (world) => {
    world.setLeader(1);
    const sent = world.submit(PUT);
    await world.waitForRequest(0);
    world.timeOut();
    const reply = await sent;
    assert.ok(!reply.ok);
    assert.deepEqual([reply.failure.code, reply.failure.outcome], ["TIMEOUT", "indefinite"]);
    assert.equal(world.received[0]?.length, 1);
  });
});
