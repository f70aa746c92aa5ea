/** Servers and remote clients on a simulated network, under virtual time. */
import assert from "node:assert/strict";
import { openRemote, REMOTE_GUARANTEE } from "../../src/backends/remote/remote.ts";
import type { Bytes } from "../../src/base/bytes.ts";
import { silentMeter } from "../../src/base/ports/meter.ts";
import type { Network } from "../../src/base/ports/network.ts";
import { prng } from "../../src/base/prng.ts";
import { SYSTEM, type AuthCommand } from "../../src/contract/auth.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { Reply } from "../../src/contract/requests.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import { Acceptor } from "../../src/store/service/acceptor.ts";
import { Authenticator } from "../../src/store/service/auth/authenticator.ts";
import { simpleTokens } from "../../src/store/service/auth/simple-tokens.ts";
import { virtualScheduler } from "../../src/testing/scheduler.ts";
import { EventQueue } from "../../src/testing/simulator/event-queue.ts";
import { Machine } from "../../src/testing/simulator/machine.ts";
import { CLIENT_PORT, SimNetwork } from "../../src/testing/simulator/network.ts";
import { Runner } from "../../src/testing/simulator/runner.ts";
import { Trace } from "../../src/testing/simulator/trace.ts";
import { VirtualClock } from "../../src/testing/virtual-time.ts";
import { SOME_HASH } from "../store/keyspace/auth-generators.ts";

export class VirtualServers {
  readonly clock: VirtualClock;
  readonly network: SimNetwork;
  /** The machine of the clients. Its clock also serves the drivers. */
  readonly machine: Machine;
  readonly servers: readonly Machine[];
  /** The start of each connection attempt of a client, in elapsed ms. */
  readonly dialledMs: number[] = [];

  constructor(count: number, seed = 1) {
    const [queue, trace] = [new EventQueue(), new Trace()];
    const thrown = (_machine: Machine, error: unknown): never => assert.ifError(error) as never;
    const runner = new Runner({ queue, trace, scheduler: virtualScheduler, thrown });
    this.machine = new Machine("client", 0, queue, prng(seed));
    this.clock = new VirtualClock(queue, runner, this.machine);
    this.network = new SimNetwork(queue, trace, prng(seed), { minMs: 1, maxMs: 1 });
    this.servers = Array.from(
      { length: count },
      (_, at) => new Machine(`server-${at + 1}`, at + 1, queue, prng(at)),
    );
  }

  /** Serves `driver` on `servers`. A password is right if the user has the hash `SOME_HASH`. */
  serve(driver: Driver, servers = this.servers): void {
    const passwords = {
      hash: async () => SOME_HASH,
      matches: async (_password: string, hash: string | undefined) => hash === SOME_HASH,
    };
    for (const server of servers) {
      const { clock, random } = server;
      const authenticator = new Authenticator(driver, passwords, simpleTokens(clock, random, 1));
      const context = { driver, clock, meter: silentMeter, authenticator };
      const acceptor = new Acceptor(context, server.name);
      this.network.listen(server, (stream) => acceptor.accept(stream));
    }
  }

  /** Resets all connections, and refuses new ones until the next `serve`. */
  stop(): void {
    for (const server of this.servers) {
      this.network.stopListening(server);
      this.network.cut(server);
    }
  }

  connect(user?: string): Promise<Keyspace> {
    const own = this.network.of(this.machine);
    const dial: Network["dial"] = (...args) => {
      this.dialledMs.push(this.clock.elapsedMs);
      return own.dial(...args);
    };
    const opening = openRemote({
      addresses: this.servers.map(({ name }) => ({ kind: "tcp", host: name, port: CLIENT_PORT })),
      network: { dial },
      clock: this.machine.clock,
      entropy: this.machine.random,
      label: "quorate://virtual",
      guarantee: REMOTE_GUARANTEE,
      program: "test",
      credentials: user === undefined ? undefined : { user, password: "secret" },
    });
    return this.clock.runUntil(opening);
  }

  async administer(driver: Driver, order: AuthCommand): Promise<void> {
    const sent = new Promise<Reply>((done) =>
      driver.submit({ kind: "auth", order }, undefined, done, SYSTEM),
    );
    assert.ok((await this.clock.runUntil(sent)).ok);
  }

  /** Enables authentication, and adds the user `ann`, who may use only the keys under `ns/a/`. */
  async addAnn(driver: Driver): Promise<void> {
    const [key, end] = ["ns/a/" as Bytes, "ns/a0" as Bytes];
    for (const order of [
      { kind: "addUser", name: "root", password: SOME_HASH },
      { kind: "grantRole", name: "root", role: "root" },
      { kind: "addUser", name: "ann", password: SOME_HASH },
      { kind: "addRole", name: "a" },
      { kind: "grantPermission", name: "a", permission: { access: "readwrite", key, end } },
      { kind: "grantRole", name: "ann", role: "a" },
      { kind: "enable" },
    ] as const)
      await this.administer(driver, order);
  }
}
