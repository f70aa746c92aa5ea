/**
 * A server's view of the members and the leader. Runs membership commands, or forwards them to the
 * leader. Permissions are checked beforehand, by the server that received the command from the
 * client.
 *
 * Invariants:
 * - I1 The leader runs each command at most once. A command that may have run is not retried.
 * - I2 A new voter starts as a learner. The replica promotes it once it has caught up.
 * - I3 After a removal, enough voters for a quorum must be started and reachable. Otherwise the
 *   removal is refused.
 */
import type { Failure } from "../../../base/errors.ts";
import { SYSTEM } from "../../../contract/auth.ts";
import type { ClusterResponse, ClusterCommand, ClusterMember } from "../../../contract/cluster.ts";
import { OPEN_END, type Reply } from "../../../contract/requests.ts";
import type { Driver } from "../../driver/api.ts";
import type { PeerAddress } from "../../driver/peers.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import type { ClusterReply } from "../../../wire/native/member-commands.ts";
import type { Forwarder } from "../peers/forwarder.ts";
import type { ClusterView } from "./cluster-view.ts";
import {
  checkAdd,
  standaloneError,
  checkPromote,
  checkRemove,
  checkTransfer,
  checkUpdate,
} from "./command-checks.ts";

/** Maximum wait for the leadership transfer at shutdown. */
const HAND_OVER_MS = 1_000;

export interface ClusterParts {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Forwards commands to the leader. Absent on a standalone server. */
  readonly forwarder?: Forwarder | undefined;
  /** Returns whether another member is connected. Absent on a standalone server. */
  readonly isReached?: ((id: number) => boolean) | undefined;
  /** This member's name and URLs, used until the cluster has recorded them. */
  readonly own: Pick<PeerAddress, "name" | "clientUrls" | "peerUrls">;
}

type Done = (reply: ClusterReply) => void;

export class Cluster implements ClusterView {
  readonly #parts: ClusterParts;
  readonly #listeners = new Set<() => void>();
  #isLearner: boolean | undefined;

  constructor(parts: ClusterParts) {
    this.#parts = parts;
    parts.driver.onMemberState(() => this.changed());
  }

  /** Notifies listeners that the leader or a member's address may have changed. */
  changed(): void {
    this.#parts.forwarder?.leaderChanged();
    for (const listener of this.#listeners) listener();
  }

  get isLeader(): boolean {
    const { id, leader } = this.#parts.driver.memberState();
    return id === leader;
  }

  /** Whether this server can have peers. */
  get isClustered(): boolean {
    return this.#parts.forwarder !== undefined;
  }

  /**
   * Whether this member is a non-voting learner. Every request checks this value, so it is cached
   * for one event-loop turn.
   */
  get isLearner(): boolean {
    if (!this.isClustered) return false;
    if (this.#isLearner !== undefined) return this.#isLearner;
    const { driver, clock } = this.#parts;
    // A member that joins is missing from its own list until it has received its first entries.
    this.#isLearner = this.recordOf(driver.memberState().id)?.learner !== false;
    clock.soon(() => (this.#isLearner = undefined));
    return this.#isLearner;
  }

  members(): readonly ClusterMember[] {
    return this.#addresses().map(({ identity: _identity, ...shown }) => shown);
  }

  /** Returns the cluster's record of a member. */
  recordOf(member: number): PeerAddress | undefined {
    return this.#parts.driver.members().find(({ id }) => id === member);
  }

  leader(): PeerAddress | undefined {
    const { leader } = this.#parts.driver.memberState();
    return this.#addresses().find(({ id }) => id === leader);
  }

  /**
   * Returns the client URLs of all members. A standalone server returns none. Its clients already
   * have a working address, and the address that it would report may be unreachable for them.
   */
  urls(): readonly string[] {
    if (!this.isClustered) return [];
    return this.#addresses().flatMap(({ clientUrls }) => clientUrls);
  }
  leaderUrls(): readonly string[] {
    return this.isClustered ? (this.leader()?.clientUrls ?? []) : [];
  }
  observe(changed: () => void): () => void {
    this.#listeners.add(changed);
    return () => this.#listeners.delete(changed);
  }

  /**
   * Runs a command on the leader, forwarding it if necessary. Fails with the driver's errors, or
   * with CONFIG on a standalone server.
   */
  submitCommand(command: ClusterCommand, done: Done): void {
    const { forwarder } = this.#parts;
    if (this.isLeader || forwarder === undefined) return this.runLocally(command, done);
    forwarder.submitCommand(command, done);
  }

  /** Runs a command on this member. Fails with NOT_LEADER if this member is not the leader. */
  runLocally(command: ClusterCommand, done: Done): void {
    const { driver, entropy, forwarder } = this.#parts;
    const members = this.#addresses();
    const refuse = (failure: Failure): void => done({ ok: false, failure });
    const onReply = this.#replyHandler(done);
    switch (command.kind) {
      case "list":
        return this.#confirmLeadership(onReply);
      case "add": {
        const refused = checkAdd(command.peerUrls, members);
        if (refused !== undefined) return refuse(refused);
        if (forwarder === undefined) return refuse(standaloneError());
        const id = entropy.u32() * 2 ** 20 + (entropy.u32() >>> 12) + 1;
        const { name, peerUrls, learner } = command;
        const member = { id, name, peerUrls, clientUrls: [], identity: "" };
        const add = { kind: "add", member, toVote: !learner } as const;
        return driver.submitMemberCommand(add, (reply) => onReply(reply, id), SYSTEM);
      }
      case "promote": {
        const refused = checkPromote(command.id, members);
        if (refused !== undefined) return refuse(refused);
        return driver.submitMemberCommand(command, onReply, SYSTEM);
      }
      case "update": {
        const refused = checkUpdate(command.id, command.peerUrls, members);
        if (refused !== undefined) return refuse(refused);
        if (forwarder === undefined) return refuse(standaloneError());
        return driver.submitMemberCommand(command, onReply, SYSTEM);
      }
      case "remove": {
        const refused = checkRemove(command.id, members, (id) => this.#isReached(id));
        if (refused !== undefined) return refuse(refused);
        return driver.submitMemberCommand(command, onReply, SYSTEM);
      }
      case "transfer": {
        if (this.isLeader && driver.memberState().id === command.to)
          return this.#confirmLeadership(onReply);
        const refused = checkTransfer(command.to, members);
        if (refused !== undefined) return refuse(refused);
        return driver.submitMemberCommand(command, onReply, SYSTEM);
      }
    }
  }

  /**
   * If this member is the leader, transfers leadership to a reachable voter. Resolves on success,
   * failure or timeout.
   */
  handOver(): Promise<void> {
    const { driver, clock } = this.#parts;
    const { id: own } = driver.memberState();
    const to = driver
      .members()
      .find(({ id, learner }) => id !== own && !learner && this.#isReached(id));
    if (!this.isLeader || to === undefined) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = clock.after(HAND_OVER_MS, resolve);
      const done = (): void => {
        cancel();
        resolve();
      };
      driver.submitMemberCommand({ kind: "transfer", to: to.id }, done, SYSTEM);
    });
  }

  close(): void {
    this.#parts.forwarder?.close();
  }

  #isReached(id: number): boolean {
    const { driver, isReached } = this.#parts;
    return id === driver.memberState().id || isReached?.(id) === true;
  }

  #addresses(): readonly PeerAddress[] {
    const { driver, own } = this.#parts;
    const { id } = driver.memberState();
    return driver.members().map((each) => {
      if (each.id !== id) return each;
      const name = each.name === "" ? own.name : each.name;
      const clientUrls = each.clientUrls.length === 0 ? own.clientUrls : each.clientUrls;
      const peerUrls = each.peerUrls.length === 0 ? own.peerUrls : each.peerUrls;
      return { ...each, name, clientUrls, peerUrls };
    });
  }

  /** Returns a callback that converts the driver's reply and passes it to `done`. */
  #replyHandler(done: Done): (reply: Reply, added?: number) => void {
    return (reply, added = 0) => {
      if (reply.ok) done({ ok: true, answer: this.describe(added) });
      else done({ ok: false, failure: reply.failure });
    };
  }

  /** Returns this member's view of the members, the leader and the term. */
  describe(added = 0): ClusterResponse {
    const { leader, term } = this.#parts.driver.memberState();
    return { members: this.members(), leader, term, added };
  }

  /**
   * Confirms leadership with a linearizable read, so that the reply to the command is not stale.
   */
  #confirmLeadership(onReply: (reply: Reply) => void): void {
    const read = { kind: "range", key: OPEN_END, countOnly: true } as const;
    const { driver } = this.#parts;
    const done = (reply: Reply): void => {
      // A store that a move has closed refuses the read, but only after it has confirmed leadership.
      const isClosed = !reply.ok && reply.failure.code === "MOVED";
      onReply(isClosed ? { ok: true, response: { revision: 0 } } : reply);
    };
    driver.submit(read, undefined, done, SYSTEM);
  }
}
