/**
 * Compares the procedures with a reference model that keeps one entry for each key. Members take
 * steps, load, release and die in any order, while an operator changes the map.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { memberKey } from "../../../../src/mechanisms/assignment/group/members.ts";
import { holdsOf } from "../../../../src/mechanisms/assignment/group/step.ts";
import type { Change } from "../../../../src/mechanisms/assignment/shards/changes.ts";
import { mapKey, mapRecord, shardsOf } from "../../../../src/mechanisms/assignment/shards/map.ts";
import * as procedures from "../../../../src/mechanisms/assignment/shards/procedures.ts";
import type { ShardRange } from "../../../../src/sdk/index.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";

const prefix = "shards/s/";
/** Every boundary is one of these keys, so each stands for all keys up to the next. */
const KEYS = ["", "b", "c", "d", "e", "f"];
const ADDRESSES = ["x", "y", "z"];
const keysIn = ({ start, end }: ShardRange): string[] =>
  KEYS.filter((key) => key >= start && (end === undefined || key < end));

interface Tenure {
  readonly address: string;
  readonly shard: number;
  readonly token: number;
  readonly keys: readonly string[];
  isRevoked: boolean;
  state: "held" | "released" | "lost";
}

class Model {
  readonly store = new ProcedureStore();
  /** The id of each key's shard. */
  readonly shardOf = new Map(KEYS.map((key) => [key, key < "d" ? 1 : 2]));
  readonly lastOwner = new Map<string, Tenure>();
  readonly lastServed = new Map<string, { tenure: Tenure; epoch: number }>();
  readonly tenures: Tenure[] = [];
  lastId = 2;

  constructor() {
    this.store.run(procedures.create, { prefix, layout: { by: "key", boundaries: ["d"] } });
  }

  heldBy(address: string): Tenure[] {
    return this.tenures.filter((each) => each.address === address && each.state === "held");
  }

  step(address: string, ended: readonly Tenure[], intent: "join" | "leave" = "join"): void {
    const stepped = this.store.run(procedures.step, {
      ...{ prefix, id: address, lease: "1", intent },
      profile: { who: address, weight: 1, drainMs: 0, meta: address },
      ended: ended.map(({ shard, token }) => [String(shard), token] as const),
    });
    for (const tenure of ended) tenure.state = "released";
    for (const { unit, token, revokedAt } of holdsOf(stepped)) {
      const known = this.heldBy(address).find((each) => String(each.shard) === unit);
      if (known !== undefined) known.isRevoked = revokedAt !== undefined;
      else
        this.#begin(
          address,
          token,
          must(
            stepped.claims.find(({ id }) => `${id}` === unit),
            unit,
          ),
        );
    }
    assert.equal(stepped.holds.length, this.heldBy(address).length);
  }

  #begin(address: string, token: number, claim: procedures.SteppedShards["claims"][number]): void {
    const [shard, keys] = [claim.id, keysIn(claim)];
    const tenure: Tenure = { address, shard, token, keys, isRevoked: false, state: "held" };
    assert.deepEqual(
      keys,
      KEYS.filter((key) => this.shardOf.get(key) === shard),
    );
    for (const key of keys) {
      const last = this.lastOwner.get(key);
      assert.ok(last === undefined || (last.state !== "held" && last.token < token), key);
      this.lastOwner.set(key, tenure);
      const served = this.lastServed.get(key)?.tenure;
      assert.deepEqual(
        claim.previous
          .filter((part) => keysIn(part).includes(key))
          .map((part) => [part.address, part.token, part.released]),
        served === undefined ? [] : [[served.address, served.token, served.state === "released"]],
      );
    }
    this.tenures.push(tenure);
  }

  /** The call may be a repeated or a delayed one. */
  serve(tenure: Tenure): void {
    const { shard, token, keys, state } = tenure;
    const [epoch = 0] = this.store.run(procedures.serve, { prefix, ready: [[shard, token]] });
    assert.equal(epoch > 0, state === "held" && this.shardOf.get(keys[0] ?? "") === shard);
    for (const key of epoch > 0 ? keys : []) {
      const last = this.lastServed.get(key);
      assert.ok(last?.tenure === tenure ? epoch === last.epoch : epoch > (last?.epoch ?? 0));
      this.lastServed.set(key, { tenure, epoch });
    }
  }

  kill(address: string): void {
    this.store.kvs.delete(memberKey(prefix, address));
    for (const tenure of this.heldBy(address)) tenure.state = "lost";
  }

  change(change: Change): void {
    const { ok } = this.store.run(procedures.change, { prefix, change });
    const keysOf = (id: number): string[] => KEYS.filter((key) => this.shardOf.get(key) === id);
    let children: string[][] = [];
    if (change.do === "split") {
      const [keys, at] = [keysOf(change.id), change.boundary ?? ""];
      assert.equal(ok, keys.indexOf(at) > 0);
      children = [keys.filter((key) => key < at), keys.filter((key) => key >= at)];
    } else if (change.do === "merge") {
      const [a, b] = [keysOf(change.id), keysOf(change.other)];
      const touches = a.some((x) =>
        b.some((y) => Math.abs(KEYS.indexOf(x) - KEYS.indexOf(y)) === 1),
      );
      assert.equal(ok, change.id !== change.other && touches);
      children = [[...a, ...b]];
    }
    for (const keys of ok ? children : []) {
      this.lastId++;
      for (const key of keys) this.shardOf.set(key, this.lastId);
    }
  }

  assertCovers(): void {
    const map = mapRecord.decode(must(this.store.kvs.get(mapKey(prefix)), "the map"));
    const found = shardsOf(map).flatMap((shard) => keysIn(shard).map((key) => [key, shard.id]));
    assert.deepEqual(found, [...this.shardOf]);
  }
}

const VERBS =
  "step step step release release serve serve end kill leave split split merge merge move unpin drain undrain";
const action = fc.record({
  verb: fc.constantFrom(...VERBS.split(" ")),
  address: fc.constantFrom(...ADDRESSES),
  key: fc.constantFrom(...KEYS),
  at: fc.constantFrom(...KEYS),
  back: fc.nat(3),
});

test("[SHA-1] [SHA-2] [SHA-3] shards cover the keys exactly, and each key has one owner at a time, with a growing token", async () => {
  const matchesModel = fc.property(fc.array(action, { maxLength: 60, size: "max" }), (actions) => {
    const model = new Model();
    const release = (address: string): void =>
      model.step(
        address,
        model.heldBy(address).filter(({ isRevoked }) => isRevoked),
      );
    for (const { verb, address, key, at, back } of actions) {
      const [id = 0, other = 0] = [model.shardOf.get(key), model.shardOf.get(at)];
      const tenure = model.tenures.at(-1 - back);
      if (verb === "step") model.step(address, []);
      else if (verb === "release") release(address);
      else if (verb === "end") model.step(address, model.heldBy(address).slice(0, 1));
      else if (verb === "leave") model.step(address, model.heldBy(address), "leave");
      else if (verb === "kill") model.kill(address);
      else if (verb !== "serve")
        model.change({ do: verb, id, other, boundary: at, to: address, address } as Change);
      else if (tenure !== undefined) model.serve(tenure);
      model.assertCovers();
    }
    for (let round = 0; round < 4; round++) for (const address of ADDRESSES) release(address);
    for (const key of KEYS) {
      const { state, isRevoked, shard } = must(model.lastOwner.get(key), `an owner of ${key}`);
      assert.deepEqual([state, isRevoked, shard], ["held", false, model.shardOf.get(key)]);
    }
  });
  await fc.assert(matchesModel, { numRuns: 300 });
});
