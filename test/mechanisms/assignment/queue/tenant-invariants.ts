/** Checks the stored tenants and the backlog of a queue or a saga against its state entries. */
import assert from "node:assert/strict";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { jobAt, jobRecord, triesOf } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import type { DefinedPolicy } from "../../../../src/mechanisms/assignment/queue/policy.ts";
import { tenantOf } from "../../../../src/mechanisms/assignment/queue/tenants.ts";

/** `all` has the values by their keys, without the prefix. `isReviewed`: no change of policy is under way. */
export function checkTenants(all: ReadonlyMap<string, Bytes>, isReviewed: boolean): void {
  const under = (start: RegExp): [string, Bytes][] => [...all].filter(([key]) => start.test(key));
  const namesUnder = (start: RegExp): string[] =>
    under(start)
      .map(([key]) => key.replace(start, ""))
      .sort();
  const { policy = {}, override } = JSON.parse(all.get("P") ?? "{}") as Record<
    string,
    DefinedPolicy
  >;
  const index = new Map<string, string>();
  const letters = new Map(namesUnder(/^g/).map((name) => [name, ""]));
  for (const [key, value] of under(/^[rpcdefh]/)) {
    const name = jobAt(key.charAt(0), key.slice(1));
    const { tenant = "" } = jobRecord.read({ value: all.get(`j${name}`) as Bytes }) ?? {};
    assert.equal(triesOf(value).tenant ?? "", tenant, `the tenant in ${key}`);
    const entry = `Tj${tenant}/${name}`;
    const letter = key.startsWith("d") && all.get(entry) === "D" ? "D" : key.charAt(0);
    if (tenant !== "") index.set(entry, letter);
    letters.set(tenant, (letters.get(tenant) ?? "") + letter);
  }
  assert.deepEqual(new Map(under(/^Tj/)), index, "the index of the tenants' jobs");
  const tenants = [...letters].map(([name, own]) => {
    const count = (wanted: RegExp): number => (name && own.match(wanted)?.length) || 0;
    const tenant = tenantOf(all.get(`g${name}`));
    const { hasReady, waiting, running, reserved, isHeld, isPaused, checkAt } = tenant;
    const counts = [Number(own.includes("r")), count(/[rpdDh]/g), count(/c/g), count(/D/g)];
    assert.deepEqual([hasReady, waiting, running, reserved], counts, `the counts of ${name}`);
    const isInUse = hasReady + waiting + running + isPaused + checkAt > 0;
    assert.equal(all.has(`g${name}`), isInUse || tenant.own !== undefined);
    const { concurrency = Infinity, rate } = {
      ...policy.perTenant,
      ...override?.perTenant,
      ...tenant.own,
    };
    const mustHold = isPaused > 0 || running + reserved >= concurrency;
    const mayHold =
      mustHold || (rate !== undefined && (checkAt + reserved > 0 || rate.startsWith("0")));
    if (hasReady && isReviewed) assert.ok(isHeld ? mayHold : !mustHold, `whether ${name} is held`);
    return { name, ...tenant };
  });
  const check = (start: RegExp, has: (tenant: (typeof tenants)[number]) => unknown): void =>
    assert.deepEqual(
      namesUnder(start),
      tenants
        .filter(has)
        .map(({ name }) => name)
        .sort(),
      `the tenants under ${start}`,
    );
  check(/^t\w+\//, (each) => each.hasReady && !each.isHeld);
  check(/^Ts\d+\//, (each) => each.waiting + each.running);
  check(/^Tt.{9}/, (each) => each.checkAt);
  check(/^Tp\d\//, (each) => each.isPaused === 1);
  check(/^To/, (each) => each.own);
  check(/^Tr/, (each) => each.isPaused && each.running);
  const [, count = "0", cursor = ""] = /^(\S+) (.*)$/s.exec(all.get("nw") ?? "") ?? [];
  assert.equal(
    Number(count),
    under(/^[rpdh]/).filter(([key]) => key <= cursor).length,
    "the backlog",
  );
  if (policy.maxWaiting === undefined) assert.ok(!all.has("nw"), "a counter without maxWaiting");
}
