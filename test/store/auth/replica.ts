/** An in-memory replica with authentication enabled, and helpers that send requests to it. */
import assert from "node:assert/strict";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Failure } from "../../../src/base/errors.ts";
import {
  SYSTEM,
  type AuthCommand,
  type Identity,
  type KeyRange,
  type Permission,
} from "../../../src/contract/auth.ts";
import { procedureSet, type Procedure } from "../../../src/contract/procedure.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";

export class Replica {
  readonly driver: Driver;
  #leases = 1n;
  #users = 0;

  private constructor(driver: Driver) {
    this.driver = driver;
  }
  static async open(procedures: readonly Procedure<never, unknown>[] = []): Promise<Replica> {
    const driver = await openDriver({
      clock: hostClock,
      entropy: hostEntropy,
      procedures: procedureSet(procedures),
      label: "matrix",
    });
    const replica = new Replica(driver);
    await replica.runAuthCommand({ kind: "addUser", name: "root", password: SOME_HASH });
    await replica.runAuthCommand({ kind: "grantRole", name: "root", role: "root" });
    await replica.runAuthCommand({ kind: "enable" });
    return replica;
  }
  send(request: Request, identity: Identity = SYSTEM): Promise<Reply> {
    return new Promise((done) => this.driver.submit(request, undefined, done, identity));
  }
  async runAuthCommand(order: AuthCommand): Promise<void> {
    const reply = await this.send({ kind: "auth", order });
    assert.ok(reply.ok, reply.ok ? "" : reply.failure.what);
  }
  as(name: string): Identity {
    return { kind: "user", name, revision: this.driver.users.state.revision };
  }

  async addUser(
    roles: readonly (readonly Permission[])[],
    name = `user ${this.#users++}`,
  ): Promise<string> {
    await this.runAuthCommand({ kind: "addUser", name });
    for (const [at, permissions] of roles.entries()) {
      const role = `${name}, role ${at}`;
      await this.runAuthCommand({ kind: "addRole", name: role });
      for (const permission of permissions)
        await this.runAuthCommand({ kind: "grantPermission", name: role, permission });
      await this.runAuthCommand({ kind: "grantRole", name, role });
    }
    return name;
  }

  /** Grants a new lease and attaches `keys` to it. */
  async grantLease(keys: readonly Bytes[]): Promise<bigint> {
    const id = this.#leases++;
    await this.send({ kind: "leaseGrant", id, ttlMs: 60_000 });
    const puts = keys.map((key) => this.send({ kind: "put", key, value: "" as Bytes, lease: id }));
    await Promise.all(puts);
    return id;
  }

  /** Tries to start a watch. Returns the error, or `undefined` if the watch started. */
  watch(range: KeyRange, identity: Identity): Promise<Failure | undefined> {
    return new Promise((resolve) => {
      const handle = this.driver.watch(
        { ...range, startRevision: 1, prevKv: true },
        {
          started: () => {
            handle.cancel();
            resolve(undefined);
          },
          batch: () => assert.fail("a batch arrived before the watch started"),
          ended: resolve,
        },
        identity,
      );
    });
  }
}
