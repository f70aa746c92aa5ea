/**
 * Builds the views of a registry from its keys.
 *
 * Invariants:
 * - I1 A view is the state of the keys at one revision, and its epoch is a function of that state.
 * - I2 The epochs that one loop yields grow. If the store has gone back, the loop raises the mark.
 * - I3 An unreadable member is set aside, and changes nothing else in the view.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { retry } from "../../../base/ports/backoff.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { warn } from "../../kit/object/warn.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import { followRange } from "../../kit/object/follow.ts";
import { readPages } from "../../kit/object/pages.ts";
import { isTransient } from "../../kit/object/transient.ts";
import { MARK, markRecord, MEMBERS, VIEW } from "./procedures.ts";
import type { Member, MemberInfo, StoredRegistry, UnreadableMember } from "./stored-registry.ts";

/** The members at one instant. Each list is sorted by address. */
export interface View<T = unknown> {
  /**
   * Grows with every change, and only then. Processes that have the same epoch and the same schema
   * have the same view. It is 0 if nobody has joined since the registry was last deleted.
   */
  readonly epoch: number;
  /** The healthy members. Send requests to these. */
  readonly members: readonly Member<T>[];
  readonly unhealthy: readonly Member<T>[];
  readonly unreadable: readonly UnreadableMember[];
}

export interface RegistryExplanation extends Explanation<"registry"> {
  readonly epoch: number;
  /** The number of members in each state. */
  readonly healthy: number;
  readonly unhealthy: number;
  readonly unreadable: number;
}

/** Reads the current view. Cost: one round trip per 1,000 members. */
export async function readView<T>(on: StoredRegistry<T>, call: CallOptions): Promise<View<T>> {
  const keys = new ViewKeys(on);
  for await (const { kvs } of readPages(on, VIEW, call)) for (const kv of kvs) await keys.put(kv);
  return keys.view();
}

/** Yields the current view and then each later one, until `signal` aborts. */
export async function* followViews<T>(
  on: StoredRegistry<T>,
  call: CallOptions,
): AsyncGenerator<View<T>, void> {
  let keys = new ViewKeys(on);
  let last: View<T> | undefined;
  for await (const update of followRange(on, VIEW, call)) {
    if (update.kind === "current") {
      keys = new ViewKeys(on);
      for (const kv of update.kvs) await keys.put(kv);
    } else
      for (const { kind, kv } of update.events)
        if (kind === "put") await keys.put(kv);
        else keys.delete(kv.key);
    const view = keys.view();
    if (update.kind === "current" && view.epoch < (last?.epoch ?? 0))
      await keys.raiseAbove(last?.epoch ?? 0, call);
    if (last !== undefined && view.epoch <= last.epoch) continue;
    const known = new Set(last?.unreadable.map(({ address }) => address));
    for (const { address, problem } of view.unreadable)
      if (!known.has(address)) warn(on, `left ${address} out of its members`, problem);
    yield (last = view);
  }
}

export function explainView(on: StoredRegistry<unknown>, view: View): RegistryExplanation {
  const healthy = view.members.length;
  const [unhealthy, unreadable] = [view.unhealthy.length, view.unreadable.length];
  const unread = unreadable > 0 && `${unreadable} unreadable`;
  const summary = joinFacts(
    `${healthy} healthy`,
    unhealthy > 0 && `${unhealthy} unhealthy`,
    unread,
  );
  const trouble = joinFacts(healthy === 0 && unhealthy > 0 && "no healthy member", unread);
  const shared = explanationOf("registry", on, summary, trouble);
  return { ...shared, epoch: view.epoch, healthy, unhealthy, unreadable };
}

/** The keys of a view. Each member is parsed once, when its key changes. */
class ViewKeys<T> {
  readonly #on: StoredRegistry<T>;
  readonly #markKey: Bytes;
  readonly #memberPrefix: Bytes;
  readonly #members = new Map<Bytes, { readonly revision: number; readonly info: MemberInfo<T> }>();
  #mark: KeyValue | undefined;

  constructor(on: StoredRegistry<T>) {
    this.#on = on;
    this.#markKey = on.withNamespace(on.key(MARK));
    this.#memberPrefix = on.withNamespace(on.key(MEMBERS));
  }

  async put(kv: KeyValue): Promise<void> {
    if (kv.key === this.#markKey) this.#mark = kv;
    else if (kv.key.startsWith(this.#memberPrefix))
      this.#members.set(kv.key, { revision: kv.modRevision, info: await this.#on.parse(kv) });
  }

  delete(key: Bytes): void {
    if (key === this.#markKey) this.#mark = undefined;
    else this.#members.delete(key);
  }

  /** Gives the view an epoch above `lost`, unless another process has written the mark meanwhile. */
  async raiseAbove(lost: number, { signal }: CallOptions): Promise<void> {
    const [on, key, kv] = [this.#on, this.#markKey, this.#mark];
    if (kv === undefined) return;
    // Other processes may have seen higher epochs. Those are below the time in microseconds.
    const mark = Math.max(
      lost + this.#members.size + 1,
      Math.floor(on.layer.clock.wallMs()) * 1_000,
    );
    const request = {
      kind: "txn",
      compare: [{ key, result: "equal", target: { kind: "mod", value: kv.modRevision } }],
      success: [{ kind: "put", key, value: markRecord.encode({ ...markRecord.decode(kv), mark }) }],
      failure: [],
    } as const;
    const raise = (): Promise<unknown> => on.call(request, { signal });
    // A process that may only read waits for the write of another.
    await retry(on.layer, raise, { canRetry: isTransient, signal }).catch(() => {});
  }

  /** Throws LAYOUT (definite) if the mark is unreadable. */
  view(): View<T> {
    const [members, unhealthy]: [Member<T>[], Member<T>[]] = [[], []];
    const unreadable: UnreadableMember[] = [];
    const mark = this.#mark;
    let epoch = mark === undefined ? 0 : markRecord.decode(mark).mark;
    for (const [, { revision, info }] of [...this.#members].sort(([a], [b]) => (a < b ? -1 : 1))) {
      // A key that is newer than the mark was written by hand. Counting it would lower the epoch.
      if (revision > (mark?.modRevision ?? Infinity)) continue;
      // An operator may have deleted a damaged mark. The members are still alive.
      if (mark !== undefined) epoch--;
      if (info.state === "unreadable")
        unreadable.push({ address: info.address, problem: info.problem });
      else {
        const { state, ...member } = info;
        (state === "healthy" ? members : unhealthy).push(member);
      }
    }
    return { epoch, members, unhealthy, unreadable };
  }
}
