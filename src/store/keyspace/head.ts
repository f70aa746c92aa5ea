/**
 * The head is the committed state (the base) plus the leader's uncommitted changes (the overlay).
 * It evaluates commands and collects their effects for the next log entry (the open entry).
 *
 * Invariants:
 * - I1 A command's effects are added atomically. A command that throws loses only its own effects.
 * - I2 If a command has a caller id and changes something, its reply is logged with its effects. A
 *   retry gets that reply.
 * - I3 The live data of the base, the overlay and the request stays within the quota (`quota.ts`).
 * - I4 A command is authorized against the same state that it is evaluated on.
 * - I5 No command reads or changes keys or leases unless the store is serving (`contract/move.ts`).
 *
 * The replica decides when to finish (seal) an entry, commit it and reply. Deduplication is in
 * `head-callers.ts`.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import { NOBODY, type AuthCommand, type Identity } from "../../contract/auth.ts";
import { KEY_STEPS, STEP_BYTES, STEPS_MAX, withBudget } from "../../contract/budget.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import {
  DEADLINE_PREFIX,
  findProcedure,
  FIRE_DEADLINE,
  fireDeadline,
} from "../../contract/deadline.ts";
import { isServing, movedFailure, needsServing } from "../../contract/move.ts";
import { ProcedureTx, thrownBy, type ReadSource } from "../../contract/procedure-tx.ts";
import { QuotaTx } from "../../contract/quota-tx.ts";
import type { Procedure, ProcedureSet } from "../../contract/procedure.ts";
import type {
  CallerStamp,
  Command,
  KeyValue,
  Reply,
  Response,
  RunRequest,
  TxnRequest,
} from "../../contract/requests.ts";
import { Authority } from "./auth/authority.ts";
import { evaluateAuthCommand } from "./auth/commands.ts";
import { deadlineAccess, userAccess } from "./auth/procedure-access.ts";
import { CALLER_BYTES, LEASE_BYTES, type Base } from "./base.ts";
import type { Change, Effects, MetaChange, Outcome } from "./effects.ts";
import { HeadCallers } from "./head-callers.ts";
import { runGuarded, GuardedReads, HeadReads, runProcedure } from "./run-procedure.ts";
import {
  compact,
  grantLease,
  revokeLease,
  switchAlarm,
  type GrantOptions,
} from "./meta-commands.ts";
import { evaluateMove } from "./move.ts";
import { metaBytes, Overlay, TRANSACTION_BYTES } from "./overlay.ts";
import { isFull, Quota, replyBytesMax, resultBytesMax, type QuotaOptions } from "./quota.ts";
import type { RangeSource } from "../../contract/range.ts";
import { REPLY_BYTES_MAX, replyBytes, shortened } from "./reply-bytes.ts";
import { Scratch } from "./scratch.ts";
import { evaluateDelete, evaluatePut, evaluateTxn, type TransactionScope } from "./transaction.ts";
import { leaseNotFound, validateRequest } from "../../contract/validate.ts";

/** Limit on uncommitted bytes. Further commands wait, or are refused if too many are waiting. */
const OVERLAY_BYTES_MAX: number = 6 << 20;

export interface HeadOptions extends GrantOptions, QuotaOptions {
  readonly procedures: ProcedureSet;
  /**
   * Enables strict mode, which suspends and re-runs procedures at random to detect nondeterminism.
   */
  readonly strict?: Prng | undefined;
}

export interface Evaluation {
  readonly reply: Reply;
  /** Whether the command added anything to the next log entry. */
  readonly wrote: boolean;
  /** Set if the reply came from deduplication and the command was not evaluated. */
  readonly recalled?: boolean | undefined;
  /** The changes about which watches may get a hint before the commit. */
  readonly hinted?: readonly Change[] | undefined;
}

/** A command with its caller, time and identity. */
interface CommandContext {
  readonly command: Command;
  readonly caller: CallerStamp | undefined;
  readonly time: number;
  readonly identity: Identity;
}

export class Head {
  readonly #base: Base;
  readonly #options: HeadOptions;
  #overlay: Overlay;
  /** Checks permissions against the latest users and roles, including uncommitted changes. */
  #authority: Authority;
  #callers: HeadCallers;
  #quota: Quota;
  /** Called for each deadline that a command sets or deletes. */
  onDeadline: (change: Change) => void = () => {};
  readonly procedureNames: readonly string[];

  constructor(base: Base, options: HeadOptions) {
    this.#base = base;
    this.#options = options;
    this.procedureNames = [...options.procedures.keys(), FIRE_DEADLINE].sort();
    [this.#overlay, this.#authority, this.#callers, this.#quota] = createHeadState(base, options);
  }

  get openCount(): number {
    return this.#overlay.openCount;
  }
  get overlayBytes(): number {
    return this.#overlay.bytes;
  }
  get revision(): number {
    return this.#overlay.revision;
  }

  get isServing(): boolean {
    return isServing(this.#overlay.move);
  }

  /** Visits the keys in [from, end), including uncommitted changes, until `visit` returns false. */
  scan(from: Bytes, end: Bytes, visit: (kv: KeyValue) => boolean): boolean {
    return this.#overlay.layer.scan(from, end, visit);
  }

  get(key: Bytes): KeyValue | undefined {
    return this.#overlay.layer.get(key);
  }

  /** Finishes the log entry being built and returns its transactions, to be logged at `index`. */
  seal(index: number): readonly Effects[] {
    return this.#overlay.seal(index);
  }
  /** Call after the entries up to `index` have been applied to the committed state. */
  committed(index: number): void {
    this.#overlay.committed(index);
  }
  checkScarcity(): boolean {
    return this.#quota.checkScarcity();
  }
  /** Discards all uncommitted effects. Called when leadership is lost. */
  rollback(): void {
    [this.#overlay, this.#authority, this.#callers, this.#quota] = createHeadState(
      this.#base,
      this.#options,
    );
  }

  /** Authorizes `command` for `identity` and evaluates it, with `time` as the current time. */
  evaluate(
    command: Command,
    caller: CallerStamp | undefined,
    time: number,
    identity: Identity = NOBODY,
  ): Evaluation {
    const known =
      caller === undefined ? undefined : this.#callers.recall(command, caller, identity);
    if (known !== undefined) return { reply: known, wrote: false, recalled: true };
    const overloaded = this.#checkOverload();
    if (overloaded !== undefined) {
      const reply: Reply = { ok: false, failure: overloaded };
      if (caller !== undefined) this.#callers.keep(caller, { request: command.kind, reply });
      return { reply, wrote: false };
    }
    const evaluation = this.#evaluateOnce({ command, caller, time, identity });
    // Cache replies that are not logged, so that a delayed duplicate of the command cannot take
    // effect.
    const recorded = evaluation.wrote && evaluation.reply.ok;
    if (caller === undefined || recorded) return evaluation;
    this.#callers.keep(caller, { request: command.kind, reply: evaluation.reply });
    return command.kind !== "callerClose" && this.#callers.needsActivityRecord(caller, time)
      ? this.#record(command, caller, evaluation)
      : evaluation;
  }

  #record(command: Command, caller: CallerStamp, evaluation: Evaluation): Evaluation {
    const { reply } = evaluation;
    // A larger reply might not fit into a log entry.
    if (replyBytes(reply) > REPLY_BYTES_MAX) return evaluation;
    this.propose([replyRecord(caller, command.kind, reply)]);
    this.trim();
    return { reply, wrote: true };
  }

  #evaluateOnce(context: CommandContext): Evaluation {
    const { command, caller, identity } = context;
    const refused =
      validateRequest(command) ??
      this.#authority.authorize(identity, command) ??
      (this.isServing || !needsServing(command) ? undefined : movedFailure(this.#overlay.move));
    if (refused !== undefined)
      return { reply: { ok: false, failure: shortened(refused) }, wrote: false };
    const scratch = new Scratch(this.#overlay.layer, this.#overlay.revision + 1);
    try {
      const outcome = this.#dispatch(context, scratch);
      return this.#finish(command, caller, scratch, outcome);
    } catch (error) {
      const object = command.kind === "run" ? `procedure ${command.procedure}` : command.kind;
      if (!QuorateError.is(error) && command.kind !== "run") throw error;
      const reason = thrownBy(object, error);
      return { reply: { ok: false, failure: shortened(reason) }, wrote: false };
    }
  }

  /** Adds effects that the replica initiates, such as closing idle callers. */
  propose(meta: readonly MetaChange[]): void {
    for (const change of meta) if (change.kind === "callerClosed") this.#callers.forget(change.id);
    this.#add({ revision: 0, changes: [], meta }, undefined);
  }

  #add(effects: Effects, scratch: Scratch | undefined): void {
    let bytes = TRANSACTION_BYTES + (scratch?.bytes ?? 0);
    for (const meta of effects.meta) bytes += metaBytes(meta);
    this.#overlay.add(effects, scratch?.states() ?? [], bytes, scratch?.growth ?? 0);
  }

  /**
   * Revokes an expired lease, one page of keys per call. Returns false if the lease no longer
   * exists. An uncommitted grant of the same id is another lease, and stays.
   */
  expire(id: bigint): boolean {
    const lease = this.#overlay.lease(id);
    if (lease === undefined || this.#overlay.isGranting(id)) return false;
    this.#revoke(id, new Scratch(this.#overlay.layer, this.#overlay.revision + 1));
    return true;
  }

  /** Reports whether the committed lease still exists and is not being revoked. */
  isLive(id: bigint): boolean {
    return this.#overlay.lease(id)?.fenced === false && !this.#overlay.isGranting(id);
  }

  /**
   * Whether uncommitted bytes have reached the limit. The limit leaves room in a log entry for one
   * more command or expiry.
   */
  get full(): boolean {
    return this.#overlay.bytes >= OVERLAY_BYTES_MAX;
  }

  #checkOverload(): Failure | undefined {
    if (!this.full) return undefined;
    return failure("OVERLOADED", {
      object: "log",
      what: `${this.#overlay.bytes} bytes of changes are waiting for the disk`,
      remedy: "Send less at a time, or give the data directory a faster disk.",
    });
  }

  #finish(
    command: Command,
    caller: CallerStamp | undefined,
    scratch: Scratch,
    outcome: Outcome,
  ): Evaluation {
    const { changes } = scratch;
    const meta: MetaChange[] = [...(outcome.meta ?? [])];
    const reply: Reply = { ok: true, response: outcome.response };
    if (changes.length === 0 && meta.length === 0) return { reply, wrote: false };
    let bytes = TRANSACTION_BYTES + scratch.bytes;
    for (const change of meta) bytes += metaBytes(change);
    if (caller !== undefined) {
      const record = replyRecord(caller, command.kind, reply);
      const recordBytes = metaBytes(record);
      if (recordBytes > REPLY_BYTES_MAX) throw replyTooLarge(command);
      bytes += recordBytes;
      meta.push(record);
    }
    const effects = { revision: changes.length > 0 ? scratch.revision : 0, changes, meta };
    const growth = scratch.growth + metaGrowth(command, meta);
    this.#checkQuota(command, scratch, growth, bytes);
    this.#overlay.add(effects, scratch.states(), bytes, growth);
    this.trim();
    for (const change of changes)
      if (change.key.startsWith(DEADLINE_PREFIX)) this.onDeadline(change);
    // A hint tells watches about a change before it commits. Watches are checked against the
    // committed permissions, so send no hint while a change to users or roles is uncommitted.
    const mayHint = command.kind === "run" && this.#overlay.users.state === this.#base.users.state;
    return { reply, wrote: true, hinted: mayHint ? changes : undefined };
  }

  /** Throws QUOTA if the command makes the store grow beyond the share for its purpose. */
  #checkQuota({ kind }: Command, { hasPut }: Scratch, growth: number, bytes: number): void {
    const quota = this.#quota;
    if (hasPut) quota.requireTrimmed();
    // A procedure's transaction has checked each of its steps.
    if (kind === "run") return;
    if (kind === "callerOpen") return quota.requireForCaller(growth);
    const counted = hasPut && quota.countsEveryPut ? bytes : growth;
    if (counted > 0) quota.require(counted, kind === "leaseGrant" ? "locks" : "data");
  }

  /** Trims the stored replies and the history if they no longer fit beside the data. */
  trim(): void {
    const replies = this.#callers.trims();
    if (replies.length > 0) this.propose(replies);
    const revision = this.#quota.trimTarget();
    if (revision !== undefined) this.propose([{ kind: "compacted", revision }]);
  }

  #scope(scratch: Scratch): TransactionScope {
    return {
      before: this.#overlay.layer,
      scratch,
      revision: this.#overlay.revision,
      compactRevision: this.#overlay.compactRevision,
      resultBytesMax: resultBytesMax(this.#options),
      leaseAccepts: (id) => this.#overlay.lease(id)?.fenced === false,
      at: (revision) => this.#at(revision),
    };
  }

  /** Returns the state at a past revision, which may still be uncommitted. */
  #at(revision: number): RangeSource {
    return revision > this.#base.revision ? this.#overlay.at(revision) : this.#base.at(revision);
  }

  #dispatch({ command, identity, time }: CommandContext, scratch: Scratch): Outcome {
    switch (command.kind) {
      case "put":
        return { response: evaluatePut(this.#scope(scratch), command) };
      case "deleteRange":
        return { response: evaluateDelete(this.#scope(scratch), command) };
      case "txn":
        return { response: this.#txn(command, scratch) };
      case "run":
        return { response: this.#run(command, scratch, time, identity) };
      case "leaseGrant":
        return grantLease(this.#overlay, command, this.#options);
      case "leaseRevoke":
        return revokeLease(this.#overlay, command.id, scratch);
      case "callerOpen":
        return this.#meta(this.#callers.open(command.id, identity));
      case "callerClose":
        return this.#meta(this.#callers.close(command.id, identity));
      case "compact":
        return compact(this.#overlay, command);
      case "alarm":
        return switchAlarm(this.#overlay, command, isFull(this.#base, this.#options));
      case "auth":
        return this.#auth(command.order);
      case "move":
        return evaluateMove({ base: this.#base, overlay: this.#overlay, scratch }, command.step);
      default:
        // A caller in plain JavaScript can send an unknown command kind. That must not stop the
        // replica.
        throw fail("INVALID", {
          object: "request",
          what: `has the unknown kind ${String((command as { readonly kind: unknown }).kind)}`,
          remedy: "Use a kind that the Keyspace contract defines.",
        });
    }
  }

  /** A transaction may scan the whole store once, for example to count or list it. */
  #txn(command: TxnRequest, scratch: Scratch): Response {
    const { liveKeys, historyLength, bytes } = this.#base.versions;
    const stepsMax = STEPS_MAX + KEY_STEPS * (liveKeys + historyLength) + bytes / STEP_BYTES;
    return withBudget("txn", () => evaluateTxn(this.#scope(scratch), command), stepsMax);
  }

  #auth(command: AuthCommand): Outcome {
    const { users, revision } = this.#overlay;
    const meta = evaluateAuthCommand(users, command);
    const last = meta.at(-1);
    const authRevision = last?.kind === "authSet" ? last.revision : users.state.revision;
    return { response: { revision, authRevision }, meta };
  }

  #meta(meta: readonly MetaChange[]): Outcome {
    return { response: { revision: this.#overlay.revision }, meta };
  }

  /** Returns the procedure called `name`. Throws if it is unknown or `identity` may not call it. */
  #procedure(name: string, identity: Identity, reads: GuardedReads): Procedure<never, unknown> {
    const { procedures } = this.#options;
    const procedure = findProcedure(procedures, name);
    if ((name === FIRE_DEADLINE || procedure?.isDeadline === true) && identity.kind !== "system") {
      throw fail("PERMISSION_DENIED", {
        object: `procedure ${name}`,
        what: "runs only when a deadline passes, and cannot be called by a client",
        remedy: "Use the methods of the primitive.",
      });
    }
    if (name === FIRE_DEADLINE) {
      return fireDeadline(procedures, (key, record) => {
        reads.access = deadlineAccess(key, record, {
          users: this.#overlay.users,
          leaseKeys: (id) => this.#overlay.leaseKeys(id),
        });
      });
    }
    if (procedure !== undefined) return procedure;
    throw fail("PROCEDURE_UNKNOWN", {
      object: `procedure ${name}`,
      what: `did not run, because the server's release has no procedure ${name}`,
      remedy:
        "Upgrade the server first, then its clients. A client may be one release older than the server, but not newer.",
    });
  }

  #run(command: RunRequest, scratch: Scratch, time: number, identity: Identity): Response {
    const source = new HeadReads(scratch, this.#overlay.tokenBase);
    const reads = new GuardedReads(source, userAccess(this.#authority, identity));
    const procedure = this.#procedure(command.procedure, identity, reads);
    const { strict } = this.#options;
    const quota = this.#quota;
    const begin = (from: ReadSource): ProcedureTx =>
      quota.hasAmpleRoom
        ? new ProcedureTx(from, procedure, time)
        : new QuotaTx(from, procedure, time, quota.roomFor(scratch));
    const run = runGuarded(reads, () => runProcedure(procedure, command, reads, begin, strict));
    for (const write of run.writes) {
      if (write.kind === "delete") scratch.delete(write.key);
      else this.#putFor(scratch, write.key, write.value, write.lease);
    }
    const revision = scratch.changes.length > 0 ? scratch.revision : this.#overlay.revision;
    return {
      revision,
      result: encodeResult(run.result, revision, command.procedure, REPLY_BYTES_MAX),
    };
  }

  #putFor(scratch: Scratch, key: Bytes, value: Bytes, lease: bigint): void {
    if (lease !== 0n && this.#overlay.lease(lease)?.fenced !== false)
      throw new QuorateError(leaseNotFound(lease));
    scratch.put(key, value, lease);
  }

  #revoke(id: bigint, scratch: Scratch): void {
    const { meta } = revokeLease(this.#overlay, id, scratch);
    const revision = scratch.changes.length > 0 ? scratch.revision : 0;
    const effects = { revision, changes: scratch.changes, meta: meta ?? [] };
    this.#add(effects, scratch);
  }
}

/**
 * Creates an empty layer for uncommitted changes on top of `base`. Also creates a permission
 * checker, a command deduplicator and a quota, which all read that layer.
 */
function createHeadState(
  base: Base,
  options: QuotaOptions,
): [Overlay, Authority, HeadCallers, Quota] {
  const overlay = new Overlay(base);
  const authority = new Authority(overlay.users, (id) => overlay.leaseKeys(id));
  return [
    overlay,
    authority,
    new HeadCallers(base, overlay, authority, replyBytesMax(options)),
    new Quota(base, overlay, options),
  ];
}

/** Returns the bytes of quota that the command takes for anything but keys. */
function metaGrowth(command: Command, meta: readonly MetaChange[]): number {
  if (command.kind === "leaseGrant") return LEASE_BYTES;
  if (command.kind === "callerOpen") return CALLER_BYTES;
  if (command.kind === "move" && command.step.kind === "load")
    return meta.reduce((sum, change) => sum + metaBytes(change), 0);
  if (command.kind !== "auth" || !/^(add|grant)/.test(command.order.kind)) return 0;
  return meta.reduce((sum, change) => sum + metaBytes(change), 0);
}

function replyRecord(caller: CallerStamp, request: Command["kind"], reply: Reply): MetaChange {
  const { id, sequence, firstUnacked } = caller;
  return { kind: "replied", id, sequence, firstUnacked, request, reply };
}

function replyTooLarge(command: Command): QuorateError {
  return fail("TOO_LARGE", {
    object: command.kind === "run" ? `procedure ${command.procedure}` : command.kind,
    what: `would have a reply of more than ${REPLY_BYTES_MAX} bytes, which is too large to store for a retry; it wrote nothing`,
    remedy: "Change less at a time, or omit previous values and other reads.",
  });
}
