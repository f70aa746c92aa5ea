/**
 * Clients read, write and delete a few keys while replicas are killed, paused and cut off, and their
 * storage fails. Each read is compared with a model. Seeds take turns at four further events: none,
 * a storage that is lost or restored, tombstones that expire early, and a new list of replicas.
 */
import { assert } from "../../../src/base/assert.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { QuorumRead } from "../../../src/sdk/mesh.ts";
import { CausalModel } from "./causal-model.ts";
import { Replicas, type PeersPatch } from "./replicas.ts";

const HOSTS = ["a", "b", "c", "d", "e"];
const KEYS = ["x", "y", "z"];
const N = 3;
const CLIENTS = 3;
const FAULTS = 10;
const TIMEOUT_MS = 1_500;
const EVENTS = ["none", "restore", "expiry", "new list"] as const;

export interface QuorumRun {
  acknowledged: number;
  failed: number;
  /** Writes that counted a fallback. */
  hinted: number;
  /** Reads that had to include an acknowledged write, and reads that returned siblings. */
  overlapping: number;
  withSiblings: number;
}

export async function simulateQuorum(seed: number, bug?: PeersPatch): Promise<QuorumRun> {
  return await new Simulation(seed, bug).run();
}

class Simulation {
  readonly #random: Prng;
  readonly #event: (typeof EVENTS)[number];
  readonly #replicas: Replicas;
  readonly #model = new CausalModel();
  readonly #counts = { acknowledged: 0, failed: 0, hinted: 0, overlapping: 0, withSiblings: 0 };
  #isLoading = true;

  constructor(seed: number, bug: PeersPatch | undefined) {
    this.#random = prng(seed);
    this.#event = EVENTS[seed % EVENTS.length] ?? "none";
    const replicas = this.#event === "new list" ? HOSTS.slice(0, -1) : HOSTS;
    const keepDeletedMs = this.#event === "expiry" ? 1_000 : undefined;
    this.#replicas = new Replicas({ replicas, keepDeletedMs, antiEntropyMs: 1_500 }, seed);
    this.#replicas.patch = bug;
  }

  async run(): Promise<QuorumRun> {
    const [replicas, random] = [this.#replicas, this.#random];
    await replicas.start(...HOSTS);
    await replicas.until(replicas.isConnected);
    replicas.net.set({
      loss: random.pick([0, 0.02, 0.1]),
      delayMs: (next) => 1 + 20 * next() ** 3,
    });
    for (const host of HOSTS)
      replicas.storage(host).nextWrite = () => ({
        flushMs: random.below(30),
        ackMs: random.below(5),
        fails: this.#isLoading ? (["before", "after"] as const)[random.below(40)] : undefined,
      });

    const clients = Promise.all(Array.from({ length: CLIENTS }, () => this.#client()));
    clients.catch(() => {});
    await this.#disturb();
    this.#isLoading = false;
    await replicas.run(clients);
    await this.#checkEnd();
    return this.#counts;
  }

  async #disturb(): Promise<void> {
    const [replicas, random] = [this.#replicas, this.#random];
    const { net } = replicas;
    const victim = random.pick(HOSTS);
    let backup = new Map(replicas.storage(victim).kvs);
    for (let fault = 0; fault < FAULTS; fault++) {
      const [host, other] = [random.pick(HOSTS), random.pick(HOSTS)];
      const side = HOSTS.filter(() => random.chance(1, 2));
      random.pick([
        () => replicas.kill(host),
        () => net.pause(host, random.below(3_000)),
        () => net.cut(host, other),
        () =>
          net.partition(
            side,
            HOSTS.filter((each) => !side.includes(each)),
          ),
      ])();
      await net.clock.advance(random.below(3_000));

      if (fault === 2 && random.chance(2, 3)) backup = new Map(replicas.storage(victim).kvs);
      if (fault === 5 && this.#event === "restore") {
        replicas.kill(victim);
        replicas.storage(victim).kvs = backup;
      }
      if (fault >= FAULTS - HOSTS.length && this.#event === "new list") {
        replicas.options = { ...replicas.options, replicas: HOSTS.slice(1) };
        replicas.kill(HOSTS[FAULTS - 1 - fault] ?? host);
      }
      net.heal();
      await replicas.start(...HOSTS.filter((each) => !replicas.stores.has(each)));
      await net.clock.advance(random.below(1_000));
    }
    net.set({ loss: 0 });
  }

  async #client(): Promise<void> {
    const random = this.#random;
    const reads = new Map<string, QuorumRead<string>>();
    while (this.#isLoading) {
      await this.#replicas.net.clock.sleep(random.below(150));
      const key = random.pick(KEYS);
      // Some writes use an old context, and some use none.
      const read = random.chance(3, 4) ? await this.#read(key) : reads.get(key);
      if (read !== undefined) reads.set(key, read);
      await this.#write(key, random.chance(9, 10) ? read : undefined);
    }
  }

  async #read(key: string): Promise<QuorumRead<string> | undefined> {
    const r = this.#random.pick([1, 2, 2, 3]);
    const quorum = this.#random.pick(["strict", "strict", "sloppy"] as const);
    const overlaps = quorum === "strict" && (this.#event === "none" || this.#event === "expiry");
    const due = this.#model.acknowledged(key).filter(({ strictW }) => overlaps && r + strictW > N);
    const read = await this.#attempt((store) =>
      store.get(key, { r, quorum, timeoutMs: TIMEOUT_MS }),
    );
    if (read === undefined) return undefined;
    this.#model.check(key, read.values, due, this.#event === "expiry");
    this.#counts.overlapping += Number(due.length > 0);
    this.#counts.withSiblings += Number(read.values.length > 1);
    return read;
  }

  async #write(key: string, read: QuorumRead<string> | undefined): Promise<void> {
    const [random, { writes }] = [this.#random, this.#model];
    // A write with one copy does not survive the loss of that copy.
    const w = random.pick([this.#event === "restore" ? 2 : 1, 2, 2, 3]);
    const quorum = random.pick(["strict", "sloppy"] as const);
    const value = read !== undefined && random.chance(1, 4) ? undefined : `v${writes.length}`;
    const strictW = quorum === "strict" ? w : 0;
    const write = { key, value, replaces: read?.values ?? [], strictW, isAcknowledged: false };
    writes.push(write);
    const options = { w, quorum, timeoutMs: TIMEOUT_MS };
    const isHinted = await this.#attempt(async (store) => {
      const { storedAt } = await (value === undefined
        ? store.delete(key, { ...options, context: read?.context ?? "" })
        : store.put(key, value, { ...options, context: read?.context }));
      return storedAt.some((name) => !store.owners(key).includes(name));
    });
    write.isAcknowledged = isHinted !== undefined;
    assert(isHinted !== true || quorum === "sloppy", "a strict write has counted a fallback");
    this.#counts[write.isAcknowledged ? "acknowledged" : "failed"]++;
    this.#counts.hinted += Number(isHinted === true);
  }

  /** Makes a call on a random member. Returns undefined if it has no quorum, or its member dies. */
  async #attempt<T>(
    call: (store: ReturnType<Replicas["at"]>) => Promise<T>,
  ): Promise<T | undefined> {
    const { stores, net } = this.#replicas;
    const result = call(this.#random.pick([...stores.values()])).catch((error: unknown) => {
      if (QuorateError.is(error, "UNAVAILABLE")) return undefined;
      throw error;
    });
    return await Promise.race([result, net.clock.sleep(2 * TIMEOUT_MS).then(() => undefined)]);
  }

  /** Without further reads, the replicas must agree: a read of any one of them has every write. */
  async #checkEnd(): Promise<void> {
    const replicas = this.#replicas;
    assert(await replicas.until(replicas.isConnected), "the mesh does not heal");
    await replicas.net.clock.advance(2 * TIMEOUT_MS);
    assert(await replicas.until(() => replicas.total("hints") === 0), "hints remain");
    await replicas.net.clock.advance(15_000);
    for (const key of KEYS) {
      const owners = replicas.at("b").owners(key);
      const reads = owners.map((owner) => replicas.at(owner).get(key, { r: 1 }));
      const all = (await replicas.run(Promise.all(reads))).map(({ values }) => values);
      assert(new Set(all.map(String)).size === 1, `the owners of ${key} differ`);
      this.#model.check(key, all[0] ?? [], this.#model.acknowledged(key), this.#event === "expiry");
    }
  }
}
