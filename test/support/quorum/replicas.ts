/** The members of one quorum store on a virtual network, each with a storage that outlasts kills. */
import { PEERS, type HasPeers, type Peers } from "../../../src/mesh/peers.ts";
import { quorumStore, type QuorumStore, type QuorumStoreOptions } from "../../../src/sdk/mesh.ts";
import { virtualNetwork, type VirtualNetwork } from "../../../src/testing/index.ts";
import { must } from "../../../src/base/assert.ts";
import { SimStorage } from "./sim-storage.ts";

/** Replaces a part of what the mesh offers to the store, to inject a bug. */
export type PeersPatch = (own: Peers) => Partial<Peers>;

/** `S` is the type of the store that the options give. */
export class Replicas<S extends Pick<QuorumStore, "explain" | "close"> = QuorumStore<string>> {
  readonly net: VirtualNetwork;
  readonly stores: Map<string, S> = new Map();
  readonly meshes: Map<string, HasPeers> = new Map();
  /** The options of the members that start from now on. */
  options: QuorumStoreOptions & Readonly<Record<string, unknown>>;
  patch: PeersPatch | undefined;
  readonly #storages = new Map<string, SimStorage>();

  constructor(options: Replicas["options"], seed = 1) {
    this.options = options;
    this.net = virtualNetwork({ seed });
  }

  at(host: string): S {
    return must(this.stores.get(host), `${host} runs`);
  }

  storage(host: string): SimStorage {
    const storage = this.#storages.get(host) ?? new SimStorage();
    this.#storages.set(host, storage);
    return storage;
  }

  /** Starts members, one after another. A host whose name begins with `client` has no storage. */
  async start(...hosts: readonly string[]): Promise<void> {
    for (const host of hosts) {
      const own = ((await this.net.start("test", host)) as HasPeers)[PEERS];
      const patched = this.patch?.(own);
      const peers = new Proxy(own, {
        get: (_, name: keyof Peers): unknown => {
          const field: unknown = patched?.[name] ?? own[name];
          return typeof field === "function" ? field.bind(own) : field;
        },
      });
      this.meshes.set(host, { [PEERS]: peers });
      await this.open(host);
    }
  }

  /** Opens the store on a member that runs. */
  async open(host: string): Promise<void> {
    const mesh = must(this.meshes.get(host), `${host} runs`);
    const { clock } = mesh[PEERS];
    const storage = host.startsWith("client") ? undefined : this.storage(host).connect(clock);
    const store = await this.run(quorumStore(mesh, "test", { ...this.options, storage }));
    this.stores.set(host, store as unknown as S);
  }

  kill(...hosts: readonly string[]): void {
    for (const host of hosts) {
      this.net.kill(host);
      this.stores.delete(host);
      this.meshes.delete(host);
    }
  }

  run<T>(work: Promise<T>): Promise<T> {
    return this.net.clock.runUntil(work);
  }

  /** Advances time until `condition` holds. Returns false if it does not within `withinMs`. */
  async until(condition: () => boolean, withinMs = 180_000): Promise<boolean> {
    for (let ms = 0; ms < withinMs && !condition(); ms += 250) await this.net.clock.advance(250);
    return condition();
  }

  /** Reports whether each member that runs has exactly those members in its view. */
  readonly isConnected = (): boolean =>
    [...this.meshes.values()].every(({ [PEERS]: peers }) => {
      const { members } = peers.view();
      const isUp = members.every(({ name, state }) => state === "alive" && this.meshes.has(name));
      return isUp && members.length === this.meshes.size;
    });

  total(field: "keys" | "hints" | "tombstones"): number {
    return [...this.stores.values()].reduce((sum, store) => sum + store.explain()[field], 0);
  }
}
