/** Implements `Mesh` on a local member: checks the arguments, and converts payloads to bytes. */
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import {
  requireCallback,
  requireCallOptions,
  requireKnownOptions,
} from "../contract/call-options.ts";
import type { CallOptions } from "../contract/keyspace.ts";
import { invalid, requireInteger } from "../structures/arguments.ts";
import type { ReplicaPlacement } from "../structures/assignment/nodes.ts";
import { hashRing } from "../structures/assignment/ring.ts";
import { hashKey, type Key } from "../structures/hash.ts";
import type { PhiAccrualOptions } from "../structures/membership/phi-accrual.ts";
import {
  decodeJson,
  encodeJson,
  type MeshKey,
  requireDefinition,
  requireKeys,
  requireName,
  requireTags,
} from "./arguments.ts";
import type { Discovery, MeshJoined } from "./discovery.ts";
import { EXPLAIN, explanationCodec, type MeshExplanation } from "./explanation.ts";
import type { LocalMember } from "./local-member.ts";
import type { MeshMember, MeshView } from "./member.ts";
import type {
  Mesh,
  MeshBroadcast,
  MeshLoopOptions,
  MeshRequest,
  MeshRequestContext,
  MeshTopic,
} from "./mesh.ts";
import { HEARTBEAT, type MeshMonitor, monitor } from "./monitor.ts";
import { encode } from "./codec.ts";
import type { DropReason } from "./net/wire.ts";
import { type HasPeers, PEERS } from "./peers.ts";
import { type MeshLeft, resultOfLeave, startReplication } from "./replication.ts";
import { InvalidPayload } from "./requests.ts";
import { subscribe } from "./subscribe.ts";

export const REQUEST_TIMEOUT_MS = 10_000;
const UNREAD_BROADCASTS_MAX = 1_024;

/** The drops that an operator should hear of. They are logged at the counts 1, 10, 100 and so on. */
const WARNINGS: Partial<Record<DropReason, string>> = {
  otherMesh: "from a mesh with another name",
  otherKey: "without one of this member's keys",
  forged: "that are not authentic",
};

export function meshHandle(member: LocalMember, discovery: Discovery): Mesh {
  return Object.defineProperty(new MeshHandle(member, discovery), PEERS, {
    value: member,
  }) as MeshHandle & HasPeers;
}

class MeshHandle implements Omit<Mesh, typeof PEERS> {
  readonly name: string;
  readonly #member: LocalMember;
  readonly #discovery: Discovery;
  #ring: { view: MeshView; placement: ReplicaPlacement } | undefined;
  #left: MeshLeft = { ok: true };

  constructor(member: LocalMember, discovery: Discovery) {
    this.name = member.mesh;
    this.#member = member;
    this.#discovery = discovery;
    const replication = startReplication(member);
    onAbort(member.signal, () => {
      this.#left = resultOfLeave(replication);
      if (!this.#left.ok) member.warn(this.#left.why);
    });
    member.serve(HEARTBEAT, () => new Uint8Array(0));
    member.serve(EXPLAIN, () => encode(explanationCodec, this.explain()));
    member.wire.onDrop = (reason, count) => {
      if (reason in WARNINGS && /^10*$/.test(String(count)))
        member.warn(`refuses messages ${WARNINGS[reason]} (${count} so far)`);
    };
  }

  get me(): MeshMember {
    return this.#member.me;
  }
  get joined(): MeshJoined {
    return this.#discovery.joined;
  }
  get signal(): AbortSignal {
    return this.#member.signal;
  }

  view(): MeshView {
    return this.#member.view();
  }
  views(options: MeshLoopOptions = {}): AsyncGenerator<MeshView, void> {
    return this.#eachView(options, () => this.view());
  }
  watch(options: MeshLoopOptions = {}): AsyncGenerator<MeshExplanation, void> {
    return this.#eachView(options, () => this.explain());
  }
  setTags(given: MeshMember["tags"]): void {
    const member = this.#open();
    const tags = requireTags(member.object, given);
    member.command((nowMs) => member.swim.setTags(nowMs, tags));
  }

  owner(key: Key): MeshMember {
    return must(this.owners(key, 1)[0], "a view is never empty");
  }
  owners(key: Key, count: number): MeshMember[] {
    // The ring checks these too, but its errors would not name the mesh.
    if (typeof key !== "string") hashKey(this.#member.object, key);
    requireInteger(this.#member.object, "count", count, 1);
    const view = this.view();
    if (this.#ring?.view !== view) {
      const names = view.members.map(({ name }) => name);
      const last = this.#ring?.view.members;
      const isSame =
        last?.length === names.length && last.every(({ name }, at) => name === names[at]);
      this.#ring = { view, placement: (isSame && this.#ring?.placement) || hashRing(names) };
    }
    const names = this.#ring.placement.replicas(key, count);
    return names.map((name) => must(this.#member.member(name), "the ring has the view's names"));
  }

  broadcast<In>(topic: string | MeshTopic<In, unknown>, payload?: In): void {
    const member = this.#open();
    const { name, payload: schema } = requireDefinition(member.object, topic, "payload");
    member.broadcast(`topic ${name}`, encodeJson(member.object, "payload", payload, schema));
  }
  broadcasts<Out>(
    topic: string | MeshTopic<unknown, Out>,
    options: MeshLoopOptions = {},
  ): AsyncGenerator<MeshBroadcast<Out>, void> {
    const member = this.#member;
    const { name, payload: schema } = requireDefinition(member.object, topic, "payload");
    requireKnownOptions(member.object, options, { signal: true });
    const dropped = (): void => member.losses.add("reader");
    const listen = (push: (item: MeshBroadcast<Uint8Array>) => void): (() => void) =>
      member.onBroadcast(`topic ${name}`, (payload, from) => push({ payload, from }));
    const ends = { closing: member.signal, signals: [options.signal] };
    return subscribe(
      { listen, unreadMax: UNREAD_BROADCASTS_MAX, dropped, ...ends },
      async (item) => {
        const decoded = await decodeJson(item.payload, schema);
        if ("value" in decoded) return [{ payload: decoded.value, from: item.from }];
        member.losses.add("schema");
        return [];
      },
    );
  }

  handle<Out, Returned>(
    request: string | MeshRequest<unknown, Out, Returned, unknown>,
    handler: (payload: Out, context: MeshRequestContext) => Returned | Promise<Returned>,
  ): () => void {
    const member = this.#open();
    const { name, payload, result } = requireDefinition(
      member.object,
      request,
      "payload",
      "result",
    );
    requireCallback(member.object, handler, "(payload, { from, signal }) => result");
    return member.serve(`handler ${name}`, async (body, context) => {
      const decoded = await decodeJson(body, payload);
      if ("problem" in decoded) throw new InvalidPayload(decoded.problem);
      context.signal.throwIfAborted();
      return encodeJson(member.object, "result", await handler(decoded.value, context), result);
    });
  }
  async request<In, Result>(
    to: string | MeshMember,
    request: string | MeshRequest<In, unknown, unknown, Result>,
    payload?: In,
    options: CallOptions = {},
  ): Promise<Result> {
    const { object } = this.#member;
    const { name, ...schemas } = requireDefinition(object, request, "payload", "result");
    requireCallOptions(object, options, {});
    const { timeoutMs = REQUEST_TIMEOUT_MS, signal } = options;
    const body = encodeJson(object, "payload", payload, schemas.payload);
    const reply = await this.#member.call(this.#nameOf(to), `handler ${name}`, body, {
      timeoutMs,
      signal,
    });
    const decoded = await decodeJson(reply, schemas.result);
    if ("value" in decoded) return decoded.value;
    const what = `the handler ${name} has run, but its result is invalid: ${decoded.problem}`;
    throw fail("PROTOCOL", { object, what, remedy: "Use the same definition on both members." });
  }
  monitor(to: string | MeshMember, options: PhiAccrualOptions = {}): MeshMonitor {
    return monitor(this.#open(), this.#nameOf(to), options);
  }

  setKeys(given: readonly MeshKey[]): void {
    const { object, wire, connections } = this.#open();
    const keys = requireKeys(object, given);
    if (wire.keyIds.length === 0) {
      const remedy = "Restart all members with the option keys.";
      throw fail("INVALID", { object, what: "was started without keys", remedy });
    }
    wire.setKeys(keys);
    connections.keysChanged();
  }

  explain(): MeshExplanation {
    const { wire, swim, endpoint, connections, services, losses } = this.#member;
    const { name, me, joined } = this;
    const view = this.view();
    const { slowdown } = swim.stats();
    const suspects = view.members.filter(({ state }) => state === "suspect").length;
    const state = joined.ok
      ? `sees ${view.members.length} members, ${suspects} suspect`
      : joined.why;
    return {
      kind: "mesh",
      name,
      layer: "intent",
      summary: [
        `${me.name} ${this.signal.aborted ? "has left" : state}`,
        ...services.overloads(),
      ].join("; "),
      me,
      view,
      transport: endpoint.send === undefined ? "tcp" : "udp",
      keyIds: wire.keyIds.map((id) => id.toString(16).padStart(8, "0")),
      slowdown,
      connections: connections.count,
      ...wire.traffic,
      dropped: { ...wire.dropped },
      lostMessages: losses.total,
    };
  }

  async leave(): Promise<MeshLeft> {
    await this.#member.leave();
    return this.#left;
  }
  [Symbol.asyncDispose](): Promise<void> {
    return this.#member.leave();
  }

  /** Returns the member. Throws CLOSED or LOST if it has ended. */
  #open(): LocalMember {
    this.signal.throwIfAborted();
    return this.#member;
  }
  #nameOf(member: string | MeshMember): string {
    const { object } = this.#member;
    // A `Mesh` has a name too, but it is that of the mesh.
    if (PEERS in Object(member))
      throw invalid(
        object,
        "the member",
        member,
        "a name, or a member such as m.me, and not a mesh",
      );
    return requireName(object, "the member", (member as MeshMember | null)?.name ?? member);
  }
  #eachView<T>(options: MeshLoopOptions, read: () => T): AsyncGenerator<T, void> {
    requireKnownOptions(this.#member.object, options, { signal: true });
    const listen = (push: (view: MeshView) => void): (() => void) => {
      push(this.view());
      return this.#member.onView(push);
    };
    const ends = { closing: this.signal, signals: [options.signal] };
    return subscribe({ listen, unreadMax: 1, ...ends }, () => [read()]);
  }
}
