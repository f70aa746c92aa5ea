/**
 * Runs the authorisation matrix over gRPC: every RPC × every field that names a key or a lease ×
 * every range × several permission sets. Each call is made by a user with that permission set.
 *
 * The list of RPCs comes from the server and the list of fields from the schema, so the test
 * notices new ones.
 */
import assert from "node:assert/strict";
import { scryptSync } from "node:crypto";
import { after, before, describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { SYSTEM, type AuthCommand, type KeyRange } from "../../../src/contract/auth.ts";
import { OPEN_END, type Reply, type Request } from "../../../src/contract/requests.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostSha256 } from "../../../src/host/digest.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { hostPasswords } from "../../../src/host/passwords.ts";
import { tokensFor } from "../../../src/server/auth-tokens.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { Authenticator } from "../../../src/store/service/auth/authenticator.ts";
import { Cluster } from "../../../src/store/service/cluster/cluster.ts";
import { EtcdContext } from "../../../src/server/etcd/context.ts";
import { etcdMethods } from "../../../src/server/etcd/services.ts";
import { AUTH } from "../../../src/wire/etcd/auth.ts";
import { MAINTENANCE } from "../../../src/wire/etcd/cluster.ts";
import { METHODS, type WatchResponse } from "../../../src/wire/etcd/messages.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { GrpcClient } from "../../server/etcd/grpc-client.ts";
import { keyFields, usedFields } from "./fields.ts";
import { GRANTS, KEYS, keysOf, isPermitted, RANGES } from "./matrix-inputs.ts";
import { EXEMPT_FIELDS, KEYLESS, RPC_KEY_PATHS, type RpcKeyPath } from "./rpc-key-paths.ts";

/** A varied sample of the permission sets. matrix.test.ts covers all of them. */
const SAMPLE = GRANTS.filter(({ name }) =>
  [
    "no role",
    "read of a key and the range above it",
    "read of every key",
    "write of a prefix",
    "write of every key",
    "readwrite of a prefix",
    "readwrite of a key and a range with a gap",
    "readwrite of two prefixes of two roles",
    "readwrite of all from a key on",
    "readwrite of all but one key",
    "readwrite of every key",
    "read of a prefix, write of the next",
  ].includes(name),
);
const DENIED = "etcdserver: permission denied";
const PASSWORD = "p";

/** Returns a hash of `PASSWORD` that is fast to verify. */
function cheapHash(): string {
  const salt = Buffer.alloc(16, 7);
  const hash = scryptSync(PASSWORD, salt, 32, { N: 2, r: 8, p: 1 });
  const text = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
  return `$scrypt$ln=1,r=8,p=1$${text(salt)}$${text(hash)}`;
}

class Fixture {
  readonly server: RunningServer;
  readonly #clients = new Map<string, GrpcClient>();
  #leases = 0x10n;

  constructor(server: RunningServer) {
    this.server = server;
  }
  send(request: Request): Promise<Reply> {
    return new Promise((done) => this.server.driver.submit(request, undefined, done, SYSTEM));
  }
  async runAuthCommand(order: AuthCommand): Promise<void> {
    const reply = await this.send({ kind: "auth", order });
    assert.ok(reply.ok, reply.ok ? "" : reply.failure.what);
  }
  async addUser(name: string, roles: (typeof GRANTS)[number]["roles"]): Promise<void> {
    await this.runAuthCommand({ kind: "addUser", name, password: cheapHash() });
    for (const [at, permissions] of roles.entries()) {
      const role = `${name}, role ${at}`;
      await this.runAuthCommand({ kind: "addRole", name: role });
      for (const permission of permissions)
        await this.runAuthCommand({ kind: "grantPermission", name: role, permission });
      await this.runAuthCommand({ kind: "grantRole", name, role });
    }
  }
  async login(name: string): Promise<void> {
    const client = this.anonymous();
    const { token } = await client.call(AUTH.authenticate, { name, password: PASSWORD });
    client.setToken(token);
    this.#clients.set(name, client);
  }
  anonymous(): GrpcClient {
    const client = new GrpcClient(this.server.url.replace("quorate://", ""));
    this.#clients.set(`anonymous ${this.#clients.size}`, client);
    return client;
  }
  as(name: string): GrpcClient {
    return this.#clients.get(name) as GrpcClient;
  }
  async grantLease(keys: readonly Bytes[]): Promise<bigint> {
    const id = this.#leases++;
    await this.send({ kind: "leaseGrant", id, ttlMs: 60_000 });
    for (const key of keys) await this.send({ kind: "put", key, value: "" as Bytes, lease: id });
    return id;
  }
  async close(): Promise<void> {
    for (const client of this.#clients.values()) client.close();
    await this.server.close();
  }
}

/**
 * Makes the call. Returns the error text if permission was denied, and `undefined` for any other
 * outcome.
 */
async function denialOf(
  client: GrpcClient,
  keyPath: RpcKeyPath,
  request: object,
): Promise<string | undefined> {
  const { method } = keyPath;
  if (!keyPath.streams) {
    try {
      await client.call(method, request);
      return undefined;
    } catch (error) {
      const { details = "" } = error as { readonly details?: string };
      return details === DENIED ? details : undefined;
    }
  }
  const stream = client.openStream(method);
  stream.send(request);
  try {
    const { cancelReason = "" } = (await stream.next()) as Partial<WatchResponse>;
    return cancelReason.endsWith(DENIED) ? DENIED : undefined;
  } catch {
    const { details = "" } = (await stream.end()) ?? {};
    return details === DENIED ? details : undefined;
  } finally {
    stream.cancel();
  }
}

describe("authorisation over gRPC", { timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => {
    fixture = new Fixture(await startServer({ listen: "127.0.0.1:0", etcdApi: true }));
    await fixture.runAuthCommand({ kind: "addUser", name: "root", password: cheapHash() });
    await fixture.runAuthCommand({ kind: "grantRole", name: "root", role: "root" });
    for (const { name, roles } of SAMPLE) await fixture.addUser(name, roles);
    await fixture.runAuthCommand({ kind: "enable" });
    for (const { name } of SAMPLE) await fixture.login(name);
    for (const key of KEYS) await fixture.send({ kind: "put", key, value: "secret" as Bytes });
    await fixture.send({ kind: "compact", revision: 2 });
  });
  after(async () => {
    await fixture.close();
  });

  test("[AUTH-3] the authorisation tests cover every RPC and every field that names a key or a lease", async () => {
    const settings = { version: "", watchProgressMs: 1 };
    const { driver } = fixture.server;
    const authenticator = new Authenticator(driver, hostPasswords, await tokensFor("simple"));
    const own = { name: "", clientUrls: [], peerUrls: [] };
    const clock = hostClock;
    const cluster = new Cluster({ driver, clock, entropy: hostEntropy, own });
    const sha256 = hostSha256;
    const context = new EtcdContext({ driver, clock, settings, sha256, authenticator, cluster });
    const methods = etcdMethods(context, () => true);
    const used = new Map<string, Set<string>>();
    for (const { method, request, leased } of RPC_KEY_PATHS) {
      const fields = used.get(method.path) ?? new Set();
      used.set(method.path, fields);
      const each = request({ key: "k" as Bytes, end: "l" as Bytes }, 1n);
      for (const field of usedFields(method.request, each)) {
        // A lease field counts as covered only if the lease has keys to check.
        if (leased || !/(^|\.)lease$/.test(field)) fields.add(field);
      }
    }
    for (const [path, method] of methods) {
      const covered = used.get(path);
      const keyless = KEYLESS.some(([each]) => each.path === path);
      assert.ok(covered !== undefined || keyless, `${path} is not in the matrix`);
      const exempt = EXEMPT_FIELDS[path] ?? [];
      const known = [...(covered ?? []), ...exempt];
      const missing = keyFields(method.request).filter((field) => !known.includes(field));
      assert.deepEqual(missing, [], `${path}: fields that are not in the matrix`);
    }
  });

  async function checkCell(
    keyPath: RpcKeyPath,
    grant: (typeof GRANTS)[number],
    range: KeyRange,
  ): Promise<"allowed" | "denied"> {
    const lease = await fixture.grantLease(keyPath.leased ? keysOf(range) : []);
    const allowed = keyPath
      .needs(range, lease)
      .every(({ access, keys }) => isPermitted(grant, access, keys));
    const refused = await denialOf(fixture.as(grant.name), keyPath, keyPath.request(range, lease));
    const place = `${keyPath.name}, ${JSON.stringify(range)}, ${grant.name}`;
    if (allowed) assert.equal(refused, undefined, `a permitted request was denied: ${place}`);
    else assert.equal(refused, DENIED, `a forbidden request was allowed: ${place}`);
    if (allowed && keyPath.createdKeys !== undefined)
      await fixture.send({ kind: "deleteRange", ...keyPath.createdKeys(range) });
    return allowed ? "allowed" : "denied";
  }

  /**
   * Reports whether this is a watch of an empty range, which etcd rejects before it checks
   * permissions.
   */
  const isEmptyWatch = ({ method }: RpcKeyPath, { key, end }: KeyRange): boolean =>
    method.path === METHODS.watch.path && end !== undefined && end !== OPEN_END && end <= key;

  for (const keyPath of RPC_KEY_PATHS) {
    test(`[AUTH-3] ${keyPath.name} requires permission (${RANGES.length} ranges, ${SAMPLE.length} permission sets)`, async () => {
      const ranges = RANGES.filter(
        (range) => !(keyPath.single && range.end !== undefined) && !isEmptyWatch(keyPath, range),
      );
      if (keyPath.needsLeader === true)
        for (const { key } of ranges)
          await fixture.send({ kind: "put", key: `${key}/0` as Bytes, value: "secret" as Bytes });
      const cells = ranges.flatMap(({ key, end }) =>
        SAMPLE.map(
          (grant) => (): ReturnType<typeof checkCell> => checkCell(keyPath, grant, { key, end }),
        ),
      );
      const seen = { allowed: 0, denied: 0 };
      // Cases with a lease or a lock run one at a time. A key can have only one lease, and a lock
      // can have only one holder.
      if (keyPath.createdKeys === undefined && !keyPath.leased)
        for (const one of await Promise.all(cells.map((each) => each()))) seen[one]++;
      else for (const each of cells) seen[await each()]++;
      assert.ok(seen.allowed > 3 && seen.denied > 3, JSON.stringify(seen));
    });
  }

  test(`[AUTH-4] each RPC that names no key requires the permission listed for it (${SAMPLE.length} permission sets)`, async () => {
    const anonymous = fixture.anonymous();
    for (const [method, needs, request] of KEYLESS) {
      if (method === (HEALTH.watch as unknown)) continue;
      for (const grant of SAMPLE) {
        const every = isPermitted(grant, "read", keysOf({ key: "\0" as Bytes, end: OPEN_END }));
        const allowed = needs === "every key" ? every : needs !== "root";
        const keyPath = {
          method,
          streams: method === (MAINTENANCE.snapshot as unknown),
        } as RpcKeyPath;
        const refused = await denialOf(fixture.as(grant.name), keyPath, request);
        assert.equal(refused, allowed ? undefined : DENIED, `${method.path}, ${grant.name}`);
      }
      // Now call without credentials. The next test does this for the snapshot stream.
      if (needs === "nothing" || method === (MAINTENANCE.snapshot as unknown)) continue;
      const { details } = await anonymous.expectError(method, request);
      assert.equal(details, "etcdserver: user name is empty", method.path);
    }
  });

  test("[AUTH-4] an anonymous client cannot access a key through any RPC", async () => {
    const anonymous = fixture.anonymous();
    const copying = anonymous.openStream(MAINTENANCE.snapshot);
    copying.send({});
    assert.match((await copying.end())?.details ?? "", /user name is empty$/);
    for (const keyPath of RPC_KEY_PATHS) {
      const request = keyPath.request({ key: "a" as Bytes, end: "b" as Bytes }, 1n);
      const nobody = /user name is empty$/;
      if (!keyPath.streams) {
        const { details } = await anonymous.expectError(keyPath.method, request);
        assert.match(details, nobody, keyPath.name);
        continue;
      }
      const stream = anonymous.openStream(keyPath.method);
      stream.send(request);
      const reason = await stream.next().then(
        (message) => (message as Partial<WatchResponse>).cancelReason ?? "answered",
        async () => (await stream.end())?.details ?? "",
      );
      assert.match(reason, nobody, keyPath.name);
      stream.cancel();
    }
  });
});
