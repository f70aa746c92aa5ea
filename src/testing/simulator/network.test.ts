/** Tests the simulated network: ordering, partitions, resets and power loss. */
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { test } from "node:test";
import { prng } from "../../base/prng.ts";
import type { ByteStream } from "../../base/ports/network.ts";
import { EventQueue } from "./event-queue.ts";
import { Machine } from "./machine.ts";
import { SimNetwork } from "./network.ts";
import { Runner } from "./runner.ts";
import { Trace } from "./trace.ts";

/** Two connected machines, with a log of the events that each side received. */
class Fixture {
  readonly queue: EventQueue = new EventQueue();
  readonly client: Machine = new Machine("client", 0, this.queue, prng(1));
  readonly server: Machine = new Machine("server", 1, this.queue, prng(2));
  readonly network: SimNetwork;
  readonly received: Record<"client" | "server", string[]> = { client: [], server: [] };
  readonly #runner: Runner;
  clientStream: ByteStream | undefined;
  serverStream: ByteStream | undefined;

  constructor(seed = 1) {
    const trace = new Trace();
    this.network = new SimNetwork(this.queue, trace, prng(seed), { minMs: 1, maxMs: 50 });
    const scheduler = {
      turn: (next: () => void) => void turn().then(next),
      rest: (next: () => void) => void turn().then(next),
      as: (_: unknown, act: () => void) => act(),
    };
    const thrown = (_: unknown, error: unknown): void => {
      throw error;
    };
    this.#runner = new Runner({ queue: this.queue, trace, scheduler, thrown });
    this.network.listen(this.server, (stream) => {
      this.serverStream = stream;
      return this.#handlerFor("server");
    });
  }

  #handlerFor(side: "client" | "server") {
    const received = this.received[side];
    return {
      received: (bytes: Uint8Array) => void received.push(String(bytes[0])),
      drained: () => void received.push("drained"),
      closed: () => void received.push("closed"),
    };
  }

  async connected(): Promise<this> {
    this.dial();
    await this.advance(200);
    assert.ok(this.clientStream !== undefined);
    return this;
  }
  dial(): void {
    const address = { kind: "tcp", host: "server", port: 2379 } as const;
    this.network
      .of(this.client)
      .dial(address, () => this.#handlerFor("client"))
      .then(
        (stream) => {
          this.clientStream = stream;
          this.received.client.push("connected");
        },
        (error: Error) => this.received.client.push(error.message),
      );
  }
  send(stream: ByteStream | undefined, ...bytes: number[]): void {
    for (const byte of bytes) stream?.write(Uint8Array.of(byte));
  }
  async advance(ms: number): Promise<void> {
    await this.#runner.run(this.queue.nowMs + ms);
  }
}

test("[SIM-NET-1] bytes arrive in order, and a one-way partition delays only that direction (40 seeds)", async () => {
  for (let seed = 0; seed < 40; seed++) {
    const fixture = await new Fixture(seed).connected();
    const { network, client, server, received } = fixture;
    fixture.send(fixture.clientStream, 1, 2, 3);
    network.block(client, server);
    fixture.send(fixture.clientStream, 4);
    network.block(client, server);
    fixture.send(fixture.serverStream, 9, 8);
    await fixture.advance(1_000);
    assert.deepEqual(received, { client: ["connected", "9", "8"], server: ["1", "2", "3"] });
    network.unblock(client, server);
    await fixture.advance(1_000);
    assert.deepEqual(received.server, ["1", "2", "3"], "the second partition still blocks");
    network.unblock(client, server);
    fixture.send(fixture.clientStream, 5);
    await fixture.advance(1_000);
    assert.deepEqual(received.server, ["1", "2", "3", "4", "5"], `seed ${seed}`);
  }
});

test("[SIM-NET-1] a graceful close delivers all bytes, and a reset drops the bytes in flight", async () => {
  const ended = await new Fixture().connected();
  ended.send(ended.clientStream, 1, 2);
  ended.clientStream?.end();
  await ended.advance(500);
  assert.deepEqual(ended.received, {
    client: ["connected", "closed"],
    server: ["1", "2", "closed"],
  });
  const broken = await new Fixture().connected();
  broken.send(broken.clientStream, 1, 2);
  assert.equal(broken.network.cut(broken.client), 1);
  await broken.advance(500);
  assert.deepEqual(broken.received, { client: ["connected", "closed"], server: ["closed"] });
});

test("[SIM-NET-1] a paused reader causes backpressure until it resumes", async () => {
  const fixture = await new Fixture().connected();
  fixture.serverStream?.pause();
  const large = new Uint8Array(300 << 10).fill(7);
  assert.equal(fixture.clientStream?.write(large), false);
  await fixture.advance(1_000);
  assert.deepEqual(fixture.received, { client: ["connected"], server: [] });
  fixture.serverStream?.resume();
  await fixture.advance(1_000);
  assert.deepEqual(fixture.received, { client: ["connected", "drained"], server: ["7"] });
});

test("[SIM-NET-2] a killed machine resets its connections at once, but a machine that lost power does so only at restart", async () => {
  const killed = await new Fixture().connected();
  killed.server.turnOff();
  killed.network.machineDown(killed.server, false);
  killed.dial();
  await killed.advance(500);
  assert.deepEqual(killed.received.client, ["connected", "connect ECONNREFUSED server", "closed"]);
  const unpowered = await new Fixture().connected();
  unpowered.server.turnOff();
  unpowered.network.machineDown(unpowered.server, true);
  unpowered.send(unpowered.clientStream, 1);
  unpowered.dial();
  await unpowered.advance(60_000);
  assert.deepEqual(unpowered.received.client, ["connected"]);
  unpowered.server.turnOn();
  unpowered.network.machineUp(unpowered.server);
  await unpowered.advance(500);
  assert.deepEqual(
    unpowered.received.client.toSorted(),
    ["closed", "connect ECONNREFUSED server", "connected"].toSorted(),
  );
  assert.deepEqual(unpowered.received.server, [], "bytes sent to a dead machine must be lost");
});

test("[SIM-LIFE-1] a killed machine's pending connection attempt does not complete after the machine restarts", async () => {
  const fixture = new Fixture();
  fixture.network.block(fixture.client, fixture.server);
  fixture.dial();
  await fixture.advance(100);
  fixture.client.turnOff();
  fixture.network.machineDown(fixture.client, false);
  fixture.client.turnOn();
  fixture.network.machineUp(fixture.client);
  fixture.network.unblock(fixture.client, fixture.server);
  await fixture.advance(1_000);
  assert.deepEqual(fixture.received.client, []);
});
