/** Families of runs whose clients and workers may each use only some of the sagas. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { prefixRange } from "../../../../src/contract/range.ts";
import { openReplica } from "../../../../src/sdk/embedded.ts";
import { define, steps } from "../../../../src/sdk/index.ts";
import { Quorate } from "../../../../src/sdk/quorate.ts";
import { VirtualServers } from "../../../server/virtual-servers.ts";
import { SOME_HASH } from "../../../store/keyspace/auth-generators.ts";
import { take } from "../../../support/shorthands.ts";
import { rejects } from "./fixture.ts";

const Parent = define.saga("parent", { runTimeoutMs: 10_000 });
const [A, B] = [define.saga("a", { keepMs: 1_000 }), define.saga("b")];
const [PARENT, OF_A, OF_B] = ["saga/parent/", "saga/a/", "saga/b/"];
const step = { run: () => 1, compensate: () => {} };
const parentOfA = steps(Parent).child("a", { saga: A, input: () => 1 });
const quiet = { onError: () => {} };

async function secured() {
  const servers = new VirtualServers(1);
  const { clock, machine } = servers;
  const time = { clock: machine.clock, entropy: machine.random };
  const options = { label: "test", program: "test", strict: false, ...time };
  const { driver } = await openReplica(undefined, options);
  servers.serve(driver);
  await servers.addAnn(driver);
  let users = 0;
  async function user(...prefixes: readonly string[]): Promise<Quorate> {
    const name = `user-${++users}`;
    await servers.administer(driver, { kind: "addUser", name, password: SOME_HASH });
    await servers.administer(driver, { kind: "addRole", name });
    await servers.administer(driver, { kind: "grantRole", name, role: name });
    for (const prefix of prefixes) {
      const permission = { access: "readwrite", ...prefixRange(utf8(prefix)) } as const;
      await servers.administer(driver, { kind: "grantPermission", name, permission });
    }
    const identity = { service: name, host: "virtual", pid: users };
    return new Quorate(await servers.connect(name), { identity, sessionTtlMs: 10_000, ...time });
  }
  const runs = (await user(PARENT)).saga(Parent);
  await clock.runUntil(runs.start(null, { id: "1" }));
  async function stateAfter(ms: number) {
    await clock.advance(ms);
    return (await clock.runUntil(runs.get("1")))?.state;
  }
  return { clock, user, runs, stateAfter };
}

for (const event of ["cancellation", "time limit", "signal"])
  test(`[SAG-65] the ${event} of a client with access to one saga reaches the other`, async () => {
    const { clock, user, runs, stateAfter } = await secured();
    const [workers, children] = [await user(PARENT, OF_A), (await user(OF_A)).saga(A)];
    workers.saga(Parent).work(parentOfA, quiet);
    workers.saga(A).work(steps(A).step("first", step).signal("go"));
    assert.equal(await stateAfter(500), "waiting");
    const [child] = await clock.runUntil(take(children.list()));
    if (event === "signal") await clock.runUntil(children.signal(child?.id ?? "", "go", true));
    else if (event === "cancellation") await clock.runUntil(runs.cancel("1"));
    else await clock.advance(10_000);
    assert.equal(await stateAfter(500), event === "signal" ? "done" : "compensated");
    await clock.advance(2_000);
    await clock.runUntil(runs.delete("1"));
    await clock.advance(10_000);
    assert.deepEqual(await clock.runUntil(take(children.list())), []);
  });

test("[SAG-65] workers need no access to a sibling's saga, or to the locks of a child", async () => {
  const { user, stateAfter } = await secured();
  const parent = parentOfA.child("b", { saga: B, input: () => 1 });
  const locking = steps(A).lock("lock", { names: () => ["account"] });
  (await user(PARENT, OF_A, OF_B)).saga(Parent).work(parent, quiet);
  (await user("saga/", "saga-lock/")).saga(A).work(locking.step("first", step));
  (await user(PARENT, OF_B)).saga(B).work(steps(B).step("first", { run: rejects }), quiet);
  assert.equal(await stateAfter(2_000), "compensated");
});

test("[SAG-65] explain names the access that workers lack, and a worker that has it goes on", async () => {
  const { clock, user, stateAfter } = await secured();
  const [both, narrow] = [await user(PARENT, OF_A), await user(OF_A)];
  const [child, stop] = [steps(A).step("first", step), new AbortController()];
  both.saga(Parent).work(parentOfA);
  narrow.saga(A).work(child, { signal: stop.signal });
  assert.equal(await stateAfter(500), "waiting");
  const { trouble = "" } = await clock.runUntil(both.saga(A).explain());
  assert.match(trouble, /may not write saga\/parent\//);
  stop.abort();
  both.saga(A).work(child);
  assert.equal(await stateAfter(8_000), "done");
});
